//! Creates the `<head>` element of each HTML page, including the content security policy.
use crate::text::show_hidden_chars;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use maud::{Markup, PreEscaped, html};
use sha2::{Digest, Sha256};

/// Colours and layout that all pages share.
pub const PAGE_STYLE: &str = include_str!("../assets/page.css");

/// Returns a content security policy that allows only the given style sheet and script. `form_action` is the value of
/// the `form-action` directive: `'none'` or `'self'`.
pub fn content_security_policy(style: &str, script: Option<&str>, form_action: &str) -> String {
    let scripts = script.map_or(String::new(), |script| format!(" script-src {};", hash_source(script)));
    let style = hash_source(style);
    format!("default-src 'none'; style-src {style};{scripts} img-src data:; base-uri 'none'; form-action {form_action}")
}

/// Creates the `<head>` element for a page that contains no forms. The content security policy allows only the given
/// style sheet and script.
pub(crate) fn head(title: &str, style: &str, script: Option<&str>) -> Markup {
    head_with_csp(title, style, &content_security_policy(style, script, "'none'"))
}

/// Creates the `<head>` element of a page, with the given content security policy.
pub fn head_with_csp(title: &str, style: &str, policy: &str) -> Markup {
    html! {
        head {
            meta charset="utf-8";
            meta http-equiv="Content-Security-Policy" content=(policy);
            meta name="viewport" content="width=device-width, initial-scale=1";
            meta name="color-scheme" content="light dark";
            meta name="referrer" content="no-referrer";
            title { (show_hidden_chars(title)) " – splitbrain" }
            link rel="icon" href="data:,";
            style { (PreEscaped(style)) }
        }
    }
}

/// Returns the hash of an inline script or style sheet as `'sha256-...'`, for use in a content security policy.
pub(crate) fn hash_source(text: &str) -> String {
    format!("'sha256-{}'", STANDARD.encode(Sha256::digest(text.as_bytes())))
}
