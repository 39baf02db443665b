//! Limits the processor time of units with the quota of their control groups.
use super::systemd::{self, DropIn, Unit};
use super::{await_until, ids};
use splitbrain_core::Proof;
use splitbrain_core::impairment::CpuLimit;
use std::time::Duration;

pub(super) fn check_support() -> Result<String, String> {
    let controllers = std::fs::read_to_string("/sys/fs/cgroup/cgroup.controllers").unwrap_or_default();
    match controllers.split_whitespace().any(|name| name == "cpu") {
        true => Ok("supported".into()),
        false => Err("the control groups of this machine lack the controller cpu: remove the fault".into()),
    }
}

/// Sets or removes the limit of each unit.
pub(super) fn limit(units: &[Unit], limit: Option<CpuLimit>) -> Result<(), String> {
    let Some(CpuLimit { percent, period }) = limit else {
        return DropIn::remove(&[DropIn::CpuQuota], units);
    };
    let text = format!(
        "[Service]\nCPUQuota={percent}%\nCPUQuotaPeriodSec={}us\n",
        period.0 / 1000
    );
    units.iter().try_for_each(|unit| DropIn::CpuQuota.write(unit, &text))?;
    systemd::reload()
}

/// Waits until the kernel has the quota. systemd may lengthen a period, so only the share counts.
pub(super) fn verify(units: &[Unit], limit: Option<CpuLimit>, timeout: Duration) -> Result<String, String> {
    let share = |unit: &Unit| {
        let text = unit.group_file("cpu.max");
        let (time, period) = text.trim().split_once(' ')?;
        Some((time.parse::<f64>().ok()? * 100.0 / period.parse::<f64>().ok()?).round())
    };
    let percent = limit.map(|limit| f64::from(limit.percent));
    let running: Vec<_> = units.iter().filter(|unit| unit.main.is_some()).cloned().collect();
    let is_limited = |unit: &Unit| share(unit) == percent || unit.processes().is_empty();
    match running.first() {
        None => Ok(Proof::PROCESS_ALREADY_DEAD.into()),
        Some(first) if await_until(timeout, || running.iter().all(is_limited)) => {
            let quota = first.group_file("cpu.max").trim().replace(' ', " us in ");
            Ok(format!("{} may run for {quota} us", ids(&running)))
        }
        Some(_) => Err(format!("the kernel lacks the CPU quota of {}", ids(&running))),
    }
}
