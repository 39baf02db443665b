//! HTTP/1.0 and HTTP/1.1. The server answers in order, and the status decides the outcome.

use crate::compression::Compression;
use crate::cursor::{MAX_HEAD, decimal, find, first_line};
use crate::decoder::{Access, Decoder, Ledger, MALFORMED, MAX_MESSAGE, Result, lists};
use crate::etcd::{Call, Message, Method};
use crate::event::{Direction, Outcome, Unreadable};
use crate::line::{Line, MAX_LINE, name};
use httparse::{EMPTY_HEADER, Header, Status};
use serde_json::Value;
use splitbrain_core::added::WriteChange;
use std::collections::VecDeque;

const MAX_HEADERS: usize = 128;
/// Length up to which the body of a successful answer is read, because it may be a refusal.
const MAX_REFUSAL: u64 = 1024;
/// The headers, the parameters and the fields of a body with which a write states a condition.
const CONDITION_HEADERS: [&str; 3] = ["if-match", "if-none-match", "if-unmodified-since"];
const CONDITION_PARAMETERS: &str = "acquire release cas prevExist prevValue prevIndex ifGenerationMatch if_seq_no";
const CONDITION_FIELDS: [&[u8]; 2] = [b"\"resourceVersion\"", b"\"ConditionExpression\""];
/// The services at the gateway of etcd. Each of their calls is a `POST`, whatever it does.
const ETCD_SERVICES: &str = "kv lease lock election watch maintenance";

/// The place in the messages of one direction.
#[derive(Clone, Copy, Default, PartialEq)]
enum Place {
    #[default]
    Head,
    Body(u64),
    ChunkSize,
    Chunk(u64),
    ChunkEnd,
    Trailers,
}

impl Place {
    /// The start of the body, if the headers say how it ends.
    fn after(headers: &[Header]) -> Result<Option<Self>> {
        match (header(headers, "transfer-encoding"), header(headers, "content-length")) {
            (Some(coding), _) if coding.eq_ignore_ascii_case(b"chunked") => Ok(Some(Self::ChunkSize)),
            (Some(_), _) => Err(Unreadable::Compressed),
            (None, Some(length)) => Ok(Some(Self::body(decimal(length).ok_or(MALFORMED)?))),
            (None, None) => Ok(None),
        }
    }

    fn body(length: u64) -> Self {
        if length == 0 { Self::Head } else { Self::Body(length) }
    }

    /// Reads a piece of a body. Returns its length, and the content in it.
    fn advance<'a>(&mut self, bytes: &'a [u8]) -> Result<(usize, &'a [u8])> {
        if let Self::Body(left) | Self::Chunk(left) = *self {
            let length = left.min(bytes.len() as u64);
            *self = match (*self, left - length) {
                (Self::Body(_), left) => Self::body(left),
                (_, 0) => Self::ChunkEnd,
                (_, left) => Self::Chunk(left),
            };
            return Ok((length as usize, &bytes[..length as usize]));
        }
        let Some(line) = first_line(bytes)? else {
            return Ok((0, &[]));
        };
        *self = match (*self, line.trim_ascii(), httparse::parse_chunk_size(line)) {
            (Self::ChunkSize, _, Ok(Status::Complete((_, 0)))) | (Self::Trailers, [_, ..], _) => Self::Trailers,
            (Self::ChunkSize, _, Ok(Status::Complete((_, size)))) => Self::Chunk(size),
            (Self::ChunkEnd, [], _) => Self::ChunkSize,
            (Self::Trailers, [], _) => Self::Head,
            _ => return Err(MALFORMED),
        };
        Ok((line.len(), &[]))
    }
}

/// What is special about the answer to a request.
#[derive(Clone, Copy, PartialEq)]
enum Answer {
    Ordinary,
    WithoutBody,
    /// A refusal also has the status 200, as in GraphQL.
    Undecided,
}

enum Expected {
    Status(u64, Answer),
    Etcd(Call),
}

/// A request whose body is arriving.
struct Upload {
    access: Access,
    answer: Answer,
    etcd: Option<Method>,
    kind: String,
    line: Line,
    compression: Option<Compression>,
    body: Vec<u8>,
}

#[derive(Default)]
pub struct Http {
    client: Place,
    server: Place,
    upload: Option<Upload>,
    /// Each unanswered request.
    expected: VecDeque<Expected>,
}

impl Decoder for Http {
    fn read(&mut self, direction: Direction, bytes: &[u8], ledger: &mut Ledger) -> Result<usize> {
        let length = match direction {
            Direction::ToClient if self.server == Place::Head => return self.answer(bytes, ledger),
            Direction::ToClient => return Ok(self.server.advance(bytes)?.0),
            Direction::ToServer if self.client == Place::Head => self.request(bytes)?,
            Direction::ToServer => self.request_body(bytes)?,
        };
        if let Some(upload) = self.upload.take_if(|_| self.client == Place::Head) {
            self.send(upload, ledger)?;
        }
        Ok(length)
    }

    fn held(&self) -> usize {
        let upload = self
            .upload
            .iter()
            .map(|upload| upload.line.held() + upload.body.capacity());
        // A transaction of etcd that only reads has no open request.
        upload.sum::<usize>() + self.expected.len() * size_of::<Expected>()
    }
}

impl Http {
    fn request(&mut self, bytes: &[u8]) -> Result<usize> {
        let mut headers = [EMPTY_HEADER; MAX_HEADERS];
        let mut request = httparse::Request::new(&mut headers);
        let Some(length) = head_length(request.parse(bytes), bytes)? else {
            return Ok(0);
        };
        let method = request.method.filter(|method| *method != "CONNECT").ok_or(MALFORMED)?;
        let mut path = request.path.unwrap_or_default();
        // A request to a proxy has the whole URL.
        if let Some(url) = path.strip_prefix("http://") {
            path = &url[url.find(['/', '?']).unwrap_or(url.len())..];
        }
        let mut kind = format!(
            "{} {}",
            name(method.as_bytes()),
            name(header(request.headers, "host").unwrap_or_default())
        );
        let compression = match header(request.headers, "content-encoding")
            .map(<[u8]>::to_ascii_lowercase)
            .as_deref()
        {
            Some(b"gzip") => Some(Compression::Gzip),
            Some(b"deflate") => Some(Compression::Zlib),
            Some(b"zstd") => Some(Compression::Zstd),
            Some(b"snappy") => Some(Compression::Snappy),
            Some(b"br" | b"compress") => return Err(Unreadable::Compressed),
            _ => None,
        };
        self.client = Place::after(request.headers)?.unwrap_or_default();
        let answer = match path.split('?').next().unwrap_or_default() {
            _ if method == "HEAD" => Answer::WithoutBody,
            path if path.ends_with("/kv/txn") || path.ends_with("/graphql") => Answer::Undecided,
            _ => Answer::Ordinary,
        };
        let line = Line::of(format!("{kind}{path}"));
        let has = |key: &str| header(request.headers, key).is_some_and(|value| !value.is_empty());
        let is_keyed = has("idempotency-key") || has("x-idempotency-key");
        if is_keyed {
            kind.push_str(" (idempotency key)");
        }
        self.upload = Some(Upload {
            access: access(method, path, request.headers, is_keyed),
            answer,
            etcd: Method::at(path),
            kind,
            line,
            compression,
            body: Vec::new(),
        });
        Ok(length)
    }

    fn request_body(&mut self, bytes: &[u8]) -> Result<usize> {
        let (length, content) = self.client.advance(bytes)?;
        match &mut self.upload {
            Some(Upload {
                compression: None,
                body,
                ..
            }) => body.extend(content.iter().take(MAX_LINE - body.len())),
            Some(Upload { body, .. }) if body.len() + content.len() > MAX_MESSAGE => return Err(Unreadable::Limit),
            Some(Upload { body, .. }) => body.extend_from_slice(content),
            None => {}
        }
        Ok(length)
    }

    fn send(&mut self, mut upload: Upload, ledger: &mut Ledger) -> Result<()> {
        if let Some(method) = upload.etcd
            && let Ok(request) = serde_json::from_slice(&upload.body)
        {
            let call = Call::send(method, Message::Json(&request), ledger)?;
            self.expected.push_back(Expected::Etcd(call));
            return Ok(());
        } else if !upload.body.is_empty() {
            upload.line.push(" ");
            let body = match upload.compression {
                Some(compression) => compression.expand(&upload.body)?,
                None => upload.body,
            };
            if let Access::Write(Some(change)) = &mut upload.access
                && CONDITION_FIELDS.iter().any(|field| find(&body, field).is_some())
            {
                *change = with_condition(*change);
            }
            upload.line.push(body);
        }
        self.expected.push_back(Expected::Status(
            ledger.send(upload.line, upload.kind, upload.access)?,
            upload.answer,
        ));
        Ok(())
    }

    fn answer(&mut self, bytes: &[u8], ledger: &mut Ledger) -> Result<usize> {
        let mut headers = [EMPTY_HEADER; MAX_HEADERS];
        let mut response = httparse::Response::new(&mut headers);
        let Some(length) = head_length(response.parse(bytes), bytes)? else {
            return Ok(0);
        };
        let status = match response.code {
            None | Some(101) => return Err(MALFORMED),
            Some(100..200) => return Ok(length),
            Some(status) => status,
        };
        let place = match (status, self.expected.front()) {
            (204 | 304, _) | (_, Some(Expected::Status(_, Answer::WithoutBody))) => Place::Head,
            _ => Place::after(response.headers)?.unwrap_or(Place::Body(u64::MAX)),
        };
        let short = match (status, place) {
            (200..=299, Place::Body(size @ ..=MAX_REFUSAL)) => size as usize,
            _ => 0,
        };
        let Some(body) = bytes.get(length..length + short) else {
            return Ok(0);
        };
        let mut outcome = match status {
            // Consul refuses a conditional write in this way.
            200..=299 if body.trim_ascii() == b"false" => Outcome::Fail,
            _ if header(response.headers, "idempotent-replayed") == Some(b"true") => Outcome::Info,
            200..=206 if !may_refuse(body) => Outcome::Ok,
            301 | 304 | 307 | 308 | 400..=407 | 409..=498 | 501 => Outcome::Fail,
            _ => Outcome::Info,
        };
        // The server has answered before the end of the body.
        if let Some(upload) = self.upload.take_if(|_| self.expected.is_empty()) {
            self.send(
                Upload {
                    body: Vec::new(),
                    ..upload
                },
                ledger,
            )?;
            outcome = if outcome == Outcome::Ok { Outcome::Info } else { outcome };
        }
        match self.expected.pop_front() {
            Some(Expected::Status(id, Answer::Undecided)) if outcome == Outcome::Ok => ledger.settle(id, Outcome::Info),
            Some(Expected::Status(id, _)) => ledger.settle(id, outcome),
            Some(Expected::Etcd(call)) => {
                let response = serde_json::from_slice(body).unwrap_or_default();
                call.settle((status == 200).then_some(Message::Json(&response)), ledger);
            }
            // The server closes an idle connection.
            None if status == 408 => {}
            None => return Err(MALFORMED),
        }
        self.server = place;
        Ok(length)
    }
}

fn access(method: &str, path: &str, headers: &[Header], is_keyed: bool) -> Access {
    let (path, query) = path.split_once('?').unwrap_or((path, ""));
    let service = path.strip_prefix("/v3/").and_then(|rest| rest.split('/').next());
    let change = match method {
        "GET" | "HEAD" | "OPTIONS" | "TRACE" => return Access::Read,
        "POST" if service.is_some_and(|service| lists(ETCD_SERVICES, service)) => return Access::Write(None),
        "POST" if !is_keyed => WriteChange::Addition,
        "POST" | "PUT" | "PATCH" => WriteChange::Overwrite,
        "DELETE" => WriteChange::Conditional,
        _ => return Access::Write(None),
    };
    let mut parameters = query.split('&').filter_map(|pair| pair.split_once('='));
    let has_condition = CONDITION_HEADERS.iter().any(|name| header(headers, name).is_some())
        || parameters.any(|(name, _)| lists(CONDITION_PARAMETERS, name));
    Access::Write(Some(if has_condition { with_condition(change) } else { change }))
}

fn with_condition(change: WriteChange) -> WriteChange {
    match change.adds() {
        true => WriteChange::ConditionalAddition,
        false => WriteChange::Conditional,
    }
}

/// Returns `true` for a body such as `{"ok": false}`, with which services refuse a write despite their status.
fn may_refuse(body: &[u8]) -> bool {
    let is_refusal = |word: &str| {
        let words = "conflict denied duplicate error errors fail failed ignored refused rejected skipped stale";
        lists(words, &word.to_ascii_lowercase())
    };
    let Ok(Value::Object(fields)) = serde_json::from_slice(body) else {
        return str::from_utf8(body).is_ok_and(|text| text.split([' ', ':', '\r', '\n']).take(1).any(is_refusal));
    };
    fields.iter().any(|(key, value)| match value {
        Value::Bool(false) => lists(
            "accepted applied created ok succeeded success",
            &key.to_ascii_lowercase(),
        ),
        Value::Bool(true) => is_refusal(key),
        Value::String(text) if lists("result status", key) => is_refusal(text),
        Value::String(text) => is_refusal(key) && !text.is_empty(),
        Value::Array(items) => is_refusal(key) && !items.is_empty(),
        Value::Object(items) => is_refusal(key) && !items.is_empty(),
        Value::Null | Value::Number(_) => false,
    })
}

fn header<'a>(headers: &[Header<'a>], name: &str) -> Option<&'a [u8]> {
    headers
        .iter()
        .find(|header| header.name.eq_ignore_ascii_case(name))
        .map(|header| header.value)
}

fn head_length(parsed: httparse::Result<usize>, bytes: &[u8]) -> Result<Option<usize>> {
    match parsed {
        Ok(Status::Complete(length @ ..=MAX_HEAD)) => Ok(Some(length)),
        Ok(Status::Partial) if bytes.len() < MAX_HEAD => Ok(None),
        Ok(_) | Err(httparse::Error::TooManyHeaders) => Err(Unreadable::Limit),
        Err(_) => Err(MALFORMED),
    }
}
