//! Lets the runs of a series copy the first data folder of a database, which takes far less time than its installer.
//!
//! The harness mounts one folder into all runs. Without it, the installer always runs.

/// The folder, as the hosts see it.
pub const FOLDER: &str = "/run/splitbrain-templates";

/// Returns shell code that creates the folder `data` for the server `$0`, by a copy or by the command `install`.
pub(crate) fn creating(data: &str, install: &str) -> String {
    format!(
        r#"template={FOLDER}/$(echo "$0" | tr / _)
    rm -rf {data} && if [ -d "$template" ]; then cp -a "$template" {data}; else
        {install} && if draft=$(mktemp -d "$template.XXXXXX" 2>/dev/null); then
            cp -a {data} "$draft/data" && mv -T "$draft/data" "$template" 2>/dev/null
            rm -rf "$draft"
        fi
    fi"#
    )
}
