//! Encodes commands and decodes replies of [RESP2](https://redis.io/docs/latest/develop/reference/protocol-spec/).
//!
//! Caveat: nested arrays and strings with invalid UTF-8 are errors. The commands that this crate sends never produce
//! such replies.
use std::io;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt};

/// Maximum size of one reply, in bytes.
const MAX_REPLY: u64 = 64 << 20;

type Reader<'a> = &'a mut (dyn AsyncBufRead + Unpin + Send);

/// Reply of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    Okay,
    Nil,
    Int(i64),
    Text(String),
    Array(Vec<Value>),
    Error(String),
}

impl Value {
    /// Parses an array of decimal strings.
    pub(super) fn numbers(&self) -> Option<Vec<u64>> {
        let Value::Array(elements) = self else { return None };
        elements.iter().map(|element| element.text()?.parse().ok()).collect()
    }

    pub(super) fn text(&self) -> Option<String> {
        match self {
            Value::Text(text) => Some(text.clone()),
            _ => None,
        }
    }
}

/// Encoded command.
#[derive(Clone)]
pub(crate) struct Command(pub(super) String);

impl Command {
    pub(super) fn new(words: &[&str]) -> Command {
        let strings = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len()));
        Command(format!("*{}\r\n{}", words.len(), String::from_iter(strings)))
    }
}

/// Reads one reply. After an error, the connection must be closed.
pub(super) async fn read_reply(reader: Reader<'_>) -> io::Result<Value> {
    let reader = &mut reader.take(MAX_REPLY);
    let line = read_line(reader).await?;
    let Some(Ok(count)) = line.strip_prefix('*').map(str::parse::<u32>) else {
        return read_scalar(&line, reader).await;
    };
    let mut elements = Vec::new();
    for _ in 0..count {
        elements.push(read_scalar(&read_line(reader).await?, reader).await?);
    }
    Ok(Value::Array(elements))
}

async fn read_scalar(line: &str, reader: Reader<'_>) -> io::Result<Value> {
    Ok(match line.split_at_checked(1) {
        Some(("+", "OK")) => Value::Okay,
        Some(("+", text)) => Value::Text(text.into()),
        Some(("-", text)) => Value::Error(text.into()),
        Some((":", number)) => Value::Int(number.parse().map_err(|_| invalid())?),
        Some(("$" | "*", "-1")) => Value::Nil,
        Some(("$", length)) => {
            let (length, mut text) = (length.parse().map_err(|_| invalid())?, String::new());
            reader.take(length).read_to_string(&mut text).await?;
            if !read_line(reader).await?.is_empty() {
                return Err(invalid());
            }
            Value::Text(text)
        }
        _ => return Err(invalid()),
    })
}

async fn read_line(reader: Reader<'_>) -> io::Result<String> {
    let mut line = String::new();
    reader.read_line(&mut line).await?;
    line.strip_suffix("\r\n").map(String::from).ok_or_else(invalid)
}

fn invalid() -> io::Error {
    io::Error::other("the reply is incomplete or invalid")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_complete_and_valid_replies_are_decoded() {
        let reply = b"*4\r\n:-7\r\n$-1\r\n+OK\r\n$4\r\na\r\nb\r\n";
        let elements = vec![Value::Int(-7), Value::Nil, Value::Okay, Value::Text("a\r\nb".into())];
        assert_eq!(read_reply(&mut &reply[..]).await.unwrap(), Value::Array(elements));
        let invalid = ["$1\r\nab\r\n", "*1\r\n*0\r\n", "$99999999999999\r\n", "\u{e4}\r\n"].map(str::as_bytes);
        for mut bytes in (0..reply.len()).map(|length| &reply[..length]).chain(invalid) {
            assert!(read_reply(&mut bytes).await.is_err());
        }
    }
}
