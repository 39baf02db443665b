//! Warns of the secrets that a written plan contains.
use splitbrain_core::secrets::{SECRET_PLACEHOLDER, plan_secrets_mut};
use splitbrain_experiment::plan_file::parse;

/// Returns `true` if `text` has a URL with a password.
fn has_password(text: &str) -> bool {
    text.split("://").skip(1).any(|rest| {
        let login = rest.split(['/', ' ', '\n']).next().and_then(|it| it.rsplit_once('@'));
        let password = login.and_then(|(login, _)| login.split_once(':'));
        password.is_some_and(|(_, it)| !it.is_empty() && !it.starts_with(['{', '$', '<']))
    })
}

/// Names the secrets in the plan `text`, and says how to keep them out of git.
pub(super) fn warning(file: &str, text: &str) -> Option<String> {
    let mut plan = parse(text).ok()?;
    let written = plan_secrets_mut(&mut plan).filter(|(_, value)| !value.is_empty() && *value != SECRET_PLACEHOLDER);
    let names = Vec::from_iter(written.map(|(name, _)| name.as_str())).join(", ");
    let of_variables = (!names.is_empty()).then(|| {
        format!(
            "warning: {file} contains the value of {names}. To keep it out of git, write \"{SECRET_PLACEHOLDER}\" in \
             its place, and set the variable of that name when you run the plan."
        )
    });
    let of_urls = has_password(text).then(|| {
        format!("warning: {file} contains a URL with a password. To keep it out of git, add the file to .gitignore.")
    });
    of_variables
        .into_iter()
        .chain(of_urls)
        .reduce(|first, second| format!("{first}\n{second}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_written_secret_gets_a_warning() {
        let of = |env: &str| {
            warning(
                "plan.toml",
                &format!("deploy.candidate = {{ command = 'a', env = {{ {env} }} }}"),
            )
        };
        assert!(of("API_KEY = 'madeup'").is_some_and(|it| it.contains("API_KEY") && !it.contains("madeup")));
        assert!(of("DB = 'postgres://app:madeup@s1/shop'").is_some_and(|it| it.contains(".gitignore")));
        assert_eq!(of("API_KEY = '<secret>', DB = 'postgres://app@s1:5432/shop'"), None);
    }
}
