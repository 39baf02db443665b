//! Connection to the docker engine.
//!
//! The variable `DOCKER_HOST` can contain the path of the socket, for example `unix:///run/user/1000/docker.sock` for a
//! rootless engine. The default path of the socket is `/var/run/docker.sock`. To use an engine on another machine,
//! forward its socket with SSH. Docker contexts are ignored.
//!
//! Requests follow the [Engine API](https://docs.docker.com/reference/api/engine/). Each request has its own
//! connection, and blocks its thread.
use super::http::{self, Connection, Response};
use anyhow::{Context, Result, anyhow, bail};
use serde_json::{Value, json};
use std::io::{self, BufRead, ErrorKind, Read};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

const DEFAULT_SOCKET: &str = "/var/run/docker.sock";
/// Minor number of the preferred API version. The major number is 1.
const PREFERRED_VERSION: u32 = 47;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time to pull or build an image. The build may download packages over a slow connection.
const BUILD_TIMEOUT: Duration = Duration::from_secs(600);
const JSON: &str = "Content-Type: application/json";
const TAR: &str = "Content-Type: application/x-tar";

/// Query parameters of a URL, as pairs of name and value that are not yet URL-encoded.
type Query<'a> = &'a [(&'a str, &'a str)];

/// Error response of the engine.
#[derive(Debug, thiserror::Error)]
#[error("{}", explain(message))]
struct Refusal {
    status: u16,
    message: String,
}

/// Client of the Docker Engine API. In all methods, the argument `request` is an HTTP method and a path, for example
/// `GET /networks`.
pub(super) struct Engine {
    socket: String,
    /// Minor number of the API version, for example 47 for 1.47. `None` until the version is negotiated.
    version: Option<u32>,
}

impl Engine {
    /// Connects to the engine and negotiates the API version.
    pub fn connect() -> Result<Engine> {
        let socket = socket_path(std::env::var("DOCKER_HOST").ok().as_deref())?;
        open_socket(&socket)?;
        let mut engine = Engine { socket, version: None };
        let response = engine.send("GET /version", &[], &[], &[], CONNECT_TIMEOUT);
        let version = response.and_then(read_json).and_then(|versions| negotiate(&versions));
        let failed = format!(
            "failed to negotiate an API version with the docker engine at {}",
            engine.socket
        );
        engine.version = Some(version.context(failed)?);
        Ok(engine)
    }

    /// Describes the engine: its socket and API version.
    pub fn describe_connection(&self) -> String {
        format!(
            "{} with API version 1.{}",
            self.socket,
            self.version.unwrap_or_default()
        )
    }

    /// Sends a request without a body. Returns `null` for an empty response.
    pub fn request_json(&self, request: &str, query: Query) -> Result<Value> {
        read_json(self.send(request, query, &[], &[], REQUEST_TIMEOUT)?)
    }

    /// Like [`Engine::request_json`], but returns `None` if the container, network, image or file does not exist.
    pub fn request_json_if_exists(&self, request: &str, query: Query) -> Result<Option<Value>> {
        match self.request_json(request, query) {
            Err(error) if status_of(&error) == Some(404) => Ok(None),
            result => result.map(Some),
        }
    }

    /// Lists the containers, networks or images that have the given label. `label` has the form `NAME` or `NAME=VALUE`.
    /// If `all` is true, the list includes stopped containers and intermediate images.
    pub fn list_resources_by_label(&self, request: &str, label: &str, all: bool) -> Result<Vec<Value>> {
        let filters = json!({ "label": [label] }).to_string();
        let query = [("filters", filters.as_str()), ("all", &all.to_string())];
        let failed = || format!("failed to list the resources of the docker engine ({request})");
        match self.request_json(request, &query).with_context(failed)? {
            Value::Array(resources) => Ok(resources),
            _ => bail!("{}: the response is not a list", failed()),
        }
    }

    /// Creates a container or a network, and returns its id.
    pub fn create_resource(&self, request: &str, query: Query, spec: &Value) -> Result<String> {
        id_of(&read_json(self.send(
            request,
            query,
            &[JSON],
            spec.to_string().as_bytes(),
            REQUEST_TIMEOUT,
        )?)?)
    }

    /// Extracts a tar archive in a folder of a container.
    pub fn upload(&self, container: &str, folder: &str, tar: &[u8]) -> Result<()> {
        let request = format!("PUT /containers/{container}/archive");
        self.send(&request, &[("path", folder)], &[TAR], tar, REQUEST_TIMEOUT)
            .map(drop)
    }

    /// Connects to the standard streams of a container.
    pub fn attach(&self, container: &str) -> Result<Response> {
        let request = format!("POST /containers/{container}/attach");
        let query = ["stream", "stdin", "stdout", "stderr"].map(|name| (name, "true"));
        let mut streams = self.send(
            &request,
            &query,
            &["Connection: Upgrade", "Upgrade: tcp"],
            &[],
            REQUEST_TIMEOUT,
        )?;
        streams.get_mut().deadline = None;
        Ok(streams)
    }

    /// Pulls or builds an image. `tar` is the build context, and `output` receives the output of the build.
    pub fn create_image(&self, request: &str, query: Query, tar: &[u8], output: &mut dyn FnMut(&str)) -> Result<()> {
        for line in self.send(request, query, &[TAR], tar, BUILD_TIMEOUT)?.lines() {
            let step = parse_json(&line.map_err(explain_io)?)?;
            if let Some(message) = step["errorDetail"]["message"].as_str().or(step["error"].as_str()) {
                bail!(explain(message));
            }
            output(step["stream"].as_str().unwrap_or_default());
        }
        Ok(())
    }

    fn send(&self, request: &str, query: Query, headers: &[&str], body: &[u8], timeout: Duration) -> Result<Response> {
        let prefix = self.version.map(|minor| format!("/v1.{minor}")).unwrap_or_default();
        let query = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(query)
            .finish();
        let request = format!("{}?{query}", request.replacen(' ', &format!(" {prefix}"), 1));
        let (socket, deadline) = (open_socket(&self.socket)?.into(), Some(Instant::now() + timeout));
        let sent = http::send(Connection { socket, deadline }, &request, headers, body);
        let (status, mut response) = sent.map_err(explain_io)?;
        if status < 300 {
            return Ok(response);
        }
        let mut text = String::new();
        // If the engine has not read the whole request, the connection is reset after the message.
        let _ = response.read_to_string(&mut text);
        let message = parse_json(&text).unwrap_or_default()["message"]
            .as_str()
            .map(String::from);
        let message = message.unwrap_or_else(|| format!("HTTP status {status} {text}"));
        Err(Refusal { status, message }.into())
    }
}

/// Returns the supported API version that is closest to [`PREFERRED_VERSION`].
fn negotiate(versions: &Value) -> Result<u32> {
    let minor = |field: &str| versions[field].as_str()?.strip_prefix("1.")?.parse::<u32>().ok();
    let newest = minor("ApiVersion").context("the response contains no API version")?;
    Ok(newest.min(PREFERRED_VERSION).max(minor("MinAPIVersion").unwrap_or(0)))
}

fn read_json(response: Response) -> Result<Value> {
    parse_json(&io::read_to_string(response).map_err(explain_io)?)
}

fn parse_json(text: &str) -> Result<Value> {
    match text.trim() {
        "" => Ok(Value::Null),
        text => text.parse().context("the docker engine sent invalid JSON"),
    }
}

/// Returns the id of a container, network or image. The id is safe to use in a URL.
pub(super) fn id_of(resource: &Value) -> Result<String> {
    let is_valid = |id: &&str| !id.is_empty() && id.chars().all(|c| c.is_ascii_alphanumeric() || c == ':');
    let id = resource["Id"].as_str().filter(is_valid);
    Ok(id
        .context("the response of the docker engine contains no valid id")?
        .into())
}

/// Extracts the socket path from the value of `DOCKER_HOST`. Returns the default path if the value is unset or empty.
fn socket_path(docker_host: Option<&str>) -> Result<String> {
    match docker_host.filter(|value| !value.is_empty()) {
        None => Ok(DEFAULT_SOCKET.to_string()),
        Some(value) => match value.strip_prefix("unix://") {
            Some(path) if path.starts_with('/') => Ok(path.to_string()),
            _ => bail!(
                "DOCKER_HOST is {value}, but only unix:// sockets are supported: unset it, or forward the socket of \
                 that machine (`ssh -L /tmp/docker.sock:/var/run/docker.sock MACHINE`) and set \
                 DOCKER_HOST=unix:///tmp/docker.sock"
            ),
        },
    }
}

fn open_socket(socket: &str) -> Result<UnixStream> {
    UnixStream::connect(socket).map_err(|error| match error.kind() {
        ErrorKind::NotFound => anyhow!(
            "no docker engine at {socket}: install it (`apt-get install docker.io`), or set DOCKER_HOST=unix://PATH"
        ),
        ErrorKind::PermissionDenied => anyhow!(
            "permission denied for the docker engine at {socket}: add this user to the group docker (`usermod -aG \
             docker USER`) and log in again, or run as root"
        ),
        ErrorKind::ConnectionRefused => anyhow!(
            "the docker engine at {socket} is not running: start it (`systemctl start docker` or `service docker \
             start`)"
        ),
        _ => anyhow!("failed to connect to the docker engine at {socket}: {error}"),
    })
}

fn status_of(error: &anyhow::Error) -> Option<u16> {
    error.downcast_ref::<Refusal>().map(|refusal| refusal.status)
}

/// Whether the engine has reported a conflict: the name is in use, or the same operation is already running.
pub(super) fn is_conflict(error: &anyhow::Error) -> bool {
    status_of(error) == Some(409)
}

/// Returns an error message of the engine. For a common error, appends advice on how to fix the problem.
fn explain(message: &str) -> String {
    match remedy(message) {
        Some(remedy) => format!("{}: {remedy}", message.trim()),
        None => message.trim().to_string(),
    }
}

fn explain_io(error: io::Error) -> anyhow::Error {
    let problem = match error.kind() {
        ErrorKind::WouldBlock => "the docker engine did not complete the request in time".to_string(),
        _ => format!("the connection to the docker engine failed ({error})"),
    };
    anyhow!("{problem}: check its load and log (`docker info`)")
}

/// Returns advice for a frequent error of the engine.
fn remedy(message: &str) -> Option<&'static str> {
    const REMEDIES: [(&str, &str); 5] = [
        (
            "no space left on device",
            "the engine's disk is full: free space (`docker system df` shows the usage)",
        ),
        (
            "non-overlapping ipv4 address pool",
            "the engine has no free address range: remove unused networks (`docker network ls`; `splitbrain heal` \
             removes those of splitbrain)",
        ),
        (
            "bind source path does not exist",
            "the source of a mount must be a folder on the machine of the docker engine: correct --mount, or `mounts` \
             in the plan",
        ),
        (
            "operation not permitted",
            "the engine lacks a permission that containers need: run it as root",
        ),
        (
            "exec format error",
            "the image is for another CPU architecture: use an image for this machine",
        ),
    ];
    let message = message.to_lowercase();
    let found = REMEDIES.iter().find(|(part, _)| message.contains(part));
    found.map(|(_, remedy)| *remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_unix_sockets_only() {
        assert_eq!(socket_path(None).unwrap(), DEFAULT_SOCKET);
        assert_eq!(socket_path(Some("")).unwrap(), DEFAULT_SOCKET);
        assert_eq!(socket_path(Some("unix:///tmp/d.sock")).unwrap(), "/tmp/d.sock");
        for invalid in ["tcp://10.0.0.1:2375", "ssh://root@host", "unix://relative"] {
            let error = socket_path(Some(invalid)).unwrap_err().to_string();
            assert!(
                error.contains(invalid) && error.contains("DOCKER_HOST=unix://"),
                "{error}"
            );
        }
    }

    #[test]
    fn names_the_remedy_for_an_unreachable_engine() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("docker.sock");
        let error = || open_socket(path.to_str().unwrap()).unwrap_err().to_string();
        assert!(error().contains("no docker engine at"), "{}", error());
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        assert!(error().contains("is not running: start it"), "{}", error());
    }

    #[test]
    fn selects_a_version_that_the_engine_supports() {
        for (oldest, newest, selected) in [("1.12", "1.41", 41), ("1.44", "1.52", 47), ("1.50", "1.60", 50)] {
            let versions = json!({ "MinAPIVersion": oldest, "ApiVersion": newest });
            assert_eq!(negotiate(&versions).unwrap(), selected);
        }
        assert!(negotiate(&Value::Null).is_err());
    }

    #[test]
    fn adds_remedies_to_known_errors() {
        assert!(explain("write /x: no space left on device").contains("docker system df"));
        assert!(
            explain("could not find an available, non-overlapping IPv4 address pool among the defaults")
                .contains("heal")
        );
        assert_eq!(explain("something new"), "something new");
    }
}
