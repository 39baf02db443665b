//! Common part of the pages without a script.
use crate::text::show_hidden_chars;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use maud::{Markup, PreEscaped, html};
use sha2::{Digest, Sha256};

/// Creates the head of a page. Its content security policy allows only the style sheet `style`.
pub(crate) fn head(title: &str, style: &str) -> Markup {
    let hash = STANDARD.encode(Sha256::digest(style.as_bytes()));
    let policy =
        format!("default-src 'none'; style-src 'sha256-{hash}'; img-src data:; base-uri 'none'; form-action 'none'");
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
