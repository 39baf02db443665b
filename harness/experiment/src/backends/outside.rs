//! Prepares the stand-in of a run, and warns of hosts that can reach real services.
use crate::error::Error;
use splitbrain_core::deploy::SYSTEM_NAME;
use splitbrain_core::plan::Placement;
use splitbrain_core::{HostRole, HostSpec, Name, Plan, ProcessSpec};
use splitbrain_host::backend::{HostBackend, HostFile};
use splitbrain_host::network::stand_in::{Settings, Trust, variables};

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
    settings.is_optional = deploy.judged_signal().is_some_and(|signal| signal.survey) && names == ["*.*"];
    Ok(Some(settings))
}

/// Warns if the user's program runs in a network that the run does not control.
pub(super) fn warn_of_open_network(plan: &Plan) {
    use Placement::{ComposeProject, Containers, Sandbox};
    if plan.system == SYSTEM_NAME && !matches!(plan.placement(), Sandbox | Containers | ComposeProject) {
        let text = "the hosts keep their network, so a fault can make the program repeat a call to a real service";
        splitbrain_fleet::note_once(text.into());
    }
}

/// Makes the user's programs trust a new stand-in. Returns its settings and its hosts. The copy of a compose project
/// has started its own.
pub(super) fn prepare(
    plan: &Plan,
    hosts: &[HostSpec],
    backend: &dyn HostBackend,
    processes: &mut [ProcessSpec],
) -> Result<Option<(Settings, Vec<Name>)>, Error> {
    if plan.placement() == Placement::ComposeProject {
        return Ok(None);
    }
    let Some(settings) = settings(plan)? else {
        return Ok(None);
    };
    let is_own = |role| role == HostRole::Candidate || (role == HostRole::Server && plan.deploy.server.is_some());
    let hosts: Vec<_> = hosts
        .iter()
        .filter(|host| is_own(host.role))
        .map(|host| host.name)
        .collect();
    for (name, content) in Trust::OnlyRun.files(&settings).map_err(failure)? {
        let file = HostFile {
            name,
            content,
            executable: false,
        };
        hosts
            .iter()
            .try_for_each(|host| backend.write_file(*host, &file))
            .map_err(failure)?;
    }
    for process in processes.iter_mut().filter(|process| hosts.contains(&process.host)) {
        let folder = backend.cluster_layout().host_locations[&process.host]
            .dir
            .to_string_lossy();
        let own = |name: &str| {
            process
                .env
                .iter()
                .rfind(|variable| variable.0 == name)
                .map(|variable| variable.1.clone())
        };
        let added = variables(&folder, own);
        process
            .env
            .retain(|own| added.iter().all(|variable| variable.0 != own.0));
        process.env.extend(added);
    }
    Ok(Some((settings, hosts)))
}
