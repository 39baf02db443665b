//! The line of a mail that a server has received.

use crate::line::Line;
use mail_parser::MessageParser;

/// Returns `KIND to RECIPIENTS SUBJECT TEXT`, with the subject and the first text of `message` decoded.
pub fn mail_line(kind: &str, recipients: &[String], message: &[u8]) -> String {
    let mut line = Line::of(format!("{kind} to {} ", recipients.join(",")));
    let parsed = MessageParser::default().parse(message);
    let parts = parsed.as_ref().map(|mail| (mail.subject(), mail.body_text(0)));
    match parts {
        None | Some((None, None)) => line.push(message.trim_ascii()),
        Some((subject, text)) => {
            line.push(subject.unwrap_or_default());
            line.push(" ");
            line.push(text.unwrap_or_default().trim());
        }
    }
    line.finish()
}
