//! The table that selects connections or requests, as files have it.
use super::{Answer, ConnectionFault, ConnectionMode, FailingRequests, WhichConnection};
use crate::{Name, is_default};
use serde::{Deserialize, Serialize};

/// Selects TCP connections between a host and other hosts of the run, and says how they fail.
#[derive(Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Connection"))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub(super) struct ConnectionKeys {
    /// `reset`, `blackhole`, `drop-reply` or `hold`; see [connection faults](faults.md#connections). Default:
    /// `"reset"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<ConnectionMode>,
    /// Host at the other end. Default: any host of the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    peer: Option<Name>,
    /// Port of either end; with `answer`, of the service. Default: any port.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(extend("minimum" = 1)))]
    port: Option<u16>,
    /// `oldest`, `newest`, `random` or `all` of the matching connections. Default: `"oldest"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    which: Option<WhichConnection>,
    /// `requests`, instead of `mode` and `which`: [requests of the target fail](faults.md#connections) with
    /// `"429"`, `"500"`, `"503"` or `"read-only"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    answer: Option<Answer>,
    /// With an HTTP status: methods of the requests that fail, separated by commas. Default: all methods.
    #[serde(skip_serializing_if = "Option::is_none")]
    method: Option<String>,
    /// With an HTTP status: path of the requests that fail, in which `*` matches any text. Default: all paths.
    #[serde(skip_serializing_if = "Option::is_none")]
    path: Option<String>,
    /// With an HTTP status: whether HTTPS requests fail even without the key of the server; the client must accept any
    /// certificate.
    #[serde(skip_serializing_if = "is_default")]
    tls: bool,
}

impl TryFrom<ConnectionKeys> for ConnectionFault {
    type Error = &'static str;

    fn try_from(keys: ConnectionKeys) -> Result<ConnectionFault, &'static str> {
        let is_http = keys.answer.and_then(Answer::http_status).is_some();
        let is_method = |text: &String| {
            text.split(',')
                .all(|method| method.trim().chars().all(char::is_alphabetic))
        };
        if keys.port == Some(0) {
            return Err("invalid connection.port 0: expected 1 to 65535");
        } else if !is_http && (keys.method.is_some() || keys.path.is_some() || keys.tls) {
            return Err("method, path and tls select HTTP requests: set answer to \"429\", \"500\" or \"503\"");
        } else if keys.answer.is_some() && (keys.mode.is_some() || keys.which.is_some()) {
            return Err("answer replaces mode and which: remove them");
        } else if keys.path.as_ref().is_some_and(|path| !path.starts_with(['/', '*'])) {
            return Err("invalid connection.path: expected for example \"/v1/kv/*\"");
        } else if keys
            .method
            .as_ref()
            .is_some_and(|method| method.is_empty() || !is_method(method))
        {
            return Err("invalid connection.method: expected for example \"PUT,PATCH\"");
        }
        let requests = keys.answer.map(|answer| FailingRequests {
            answer,
            peer: keys.peer,
            port: keys.port,
            method: keys.method,
            path: keys.path,
            tls: keys.tls,
        });
        Ok(ConnectionFault {
            mode: keys.mode.unwrap_or_default(),
            peer: keys.peer,
            port: keys.port,
            which: keys.which.unwrap_or_default(),
            requests: requests.map(Box::new),
        })
    }
}

impl From<ConnectionFault> for ConnectionKeys {
    fn from(fault: ConnectionFault) -> ConnectionKeys {
        match fault.failing_requests().cloned() {
            Some(requests) => ConnectionKeys {
                peer: requests.peer,
                port: requests.port,
                answer: Some(requests.answer),
                method: requests.method,
                path: requests.path,
                tls: requests.tls,
                ..ConnectionKeys::default()
            },
            None => ConnectionKeys {
                mode: Some(fault.mode),
                peer: fault.peer,
                port: fault.port,
                which: Some(fault.which),
                ..ConnectionKeys::default()
            },
        }
    }
}

#[cfg(feature = "schema")]
impl schemars::JsonSchema for ConnectionFault {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        ConnectionKeys::schema_name()
    }

    fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
        ConnectionKeys::json_schema(generator)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failing_requests_survive_a_round_trip_and_are_shown_as_written() {
        let json = r#"{"peer":"s1","port":8500,"answer":"429","method":"PUT","path":"/v1/*"}"#;
        let fault: ConnectionFault = serde_json::from_str(json).unwrap();
        assert_eq!(serde_json::to_string(&fault).unwrap(), json);
        let text = "PUT requests for /v1/* to s1 on port 8500 get the status 429";
        assert_eq!(fault.to_string(), text);
        assert_eq!(serde_json::from_str::<ConnectionFault>(json).unwrap(), fault);
        let plain: ConnectionFault = serde_json::from_str(r#"{"peer":"r0"}"#).unwrap();
        assert_eq!(plain.failing_requests(), None);
    }

    #[test]
    fn keys_that_do_not_fit_together_are_refused() {
        for (json, expected) in [
            (r#"{"answer":"read-only","path":"/a"}"#, "select HTTP requests"),
            (r#"{"method":"PUT"}"#, "select HTTP requests"),
            (r#"{"answer":"503","mode":"hold"}"#, "replaces mode"),
            (r#"{"answer":"503","path":"v1"}"#, "invalid connection.path"),
            (r#"{"answer":"503","method":"PUT|GET"}"#, "invalid connection.method"),
            (r#"{"answer":"404"}"#, "expected one of `429`"),
            (r#"{"peer":"r0","port":0}"#, "1 to 65535"),
        ] {
            let error = serde_json::from_str::<ConnectionFault>(json).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
