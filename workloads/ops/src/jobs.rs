//! Workload `jobs`. Leaders run jobs in order, and each job must run exactly once.
//!
//! The workload submits each job to *every* host that believes that it leads. If all hosts reject the job, the workload
//! submits it again. If the outcome is unknown (`info`), the workload does not submit the job again, because the job
//! could run twice. The workload submits the next job when all operations of the previous job have completed.
//!
//! Jobs are numbered in ascending order. A leader can detect a duplicate job by comparing its number with that of the
//! last job.
use crate::source::{OperationSource, Slot, gap_of};
use splitbrain_core::seed::Rng;
use splitbrain_core::{Body, Event, Kind, Nanos, Op, Plan};

pub(crate) struct Jobs {
    gap: Nanos,
    job: u64,
    pending_offers: u64,
    is_settled: bool,
}

impl Jobs {
    pub(crate) fn new(plan: &Plan) -> Jobs {
        Jobs {
            gap: gap_of(plan),
            job: 1,
            pending_offers: 0,
            is_settled: false,
        }
    }
}

impl OperationSource for Jobs {
    fn mean_interval(&self, slot: &Slot) -> Option<Nanos> {
        (slot.is_working_phase() && slot.leads() && !self.is_settled).then_some(self.gap)
    }

    fn choose_op(&mut self, _: &Slot, _: &mut Rng) -> Op {
        Op::Run { job: self.job }
    }

    fn notify(&mut self, event: &Event) {
        let Body::Run { .. } = event.body else { return };
        if event.kind == Kind::Invoke {
            self.pending_offers += 1;
            return;
        }
        self.pending_offers -= 1;
        self.is_settled |= event.kind != Kind::Fail || event.error.as_deref() == Some("already-ran");
        if self.is_settled && self.pending_offers == 0 {
            self.is_settled = false;
            self.job += 1;
        }
    }
}
