//! Prepares the stand-in of a run, and warns of hosts that can reach real services.
use crate::error::Error;
use splitbrain_core::Plan;
use splitbrain_core::deploy::SYSTEM_NAME;
use splitbrain_core::environment::Isolation;
use splitbrain_core::plan::Placement;
use splitbrain_host::network::stand_in::Settings;

fn failure(why: impl std::fmt::Display) -> Error {
    Error::harness_error(format!("failed to prepare the stand-in for outside services: {why}"))
}

/// Returns the settings of the stand-in with a new authority, if the plan has outside names.
pub(super) fn settings(plan: &Plan) -> Result<Option<Settings>, Error> {
    let deploy = &plan.deploy;
    let names = plan.deploy.outside_names();
    if names.is_empty() {
        return Ok(None);
    }
    let mut settings = Settings::new(names, &deploy.answers).map_err(failure)?;
    // `init` adds a stand-in by itself, and must also work on a kernel that allows none.
    settings.is_optional = deploy.is_discovery() && names == ["*.*"];
    Ok(Some(settings))
}

/// Warns if the user's program runs in a network that the run does not control.
pub(super) fn warn_of_open_network(plan: &Plan) {
    let is_controlled = match plan.placement() {
        Placement::Sandbox | Placement::Containers | Placement::ComposeProject => true,
        Placement::Pods => plan.hosts.isolation == Isolation::On,
        _ => false,
    };
    if plan.system == SYSTEM_NAME && !is_controlled {
        let text = "the hosts keep their network, so a fault can make the program repeat a call to a real service";
        splitbrain_remote::note_once(text.into());
    }
}
