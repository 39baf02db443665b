//! TCP connections, and the tasks that drive them.
use crate::connection::Failure;
use crate::url::Host;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use splitbrain_core::clients::OperationGroup;
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

/// The kernel repeats a lost SYN only after a second, which would add to each measured outage.
const SYN_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

pub(crate) type Stream = Box<dyn Duplex>;
/// The local and the remote address of a connection.
pub(crate) type Ends = (IpAddr, IpAddr);

pub(crate) async fn connect(host: &Host) -> Result<(Stream, Ends), Failure> {
    let failed = |error: io::Error| {
        Failure::NotDone(format!(
            "{} to {}:{}: {error}",
            OperationGroup::NO_CONNECTION,
            host.name,
            host.port
        ))
    };
    let addresses = match host.ip {
        Some(ip) => vec![(ip, host.port).into()],
        None => tokio::net::lookup_host((host.name.as_str(), host.port))
            .await
            .map_err(failed)?
            .collect::<Vec<_>>(),
    };
    let mut attempts = FuturesUnordered::new();
    let stream = loop {
        attempts.push(TcpStream::connect(&addresses[..]));
        if let Ok(Some(result)) = tokio::time::timeout(SYN_INTERVAL, attempts.next()).await {
            break result.map_err(failed)?;
        }
    };
    stream.set_nodelay(true)?;
    let ends = (stream.local_addr()?.ip(), stream.peer_addr()?.ip());
    Ok((Box::new(stream), ends))
}

/// The task that drives the socket of a driver. Dropping it closes the socket, even if a reply is outstanding.
#[derive(Debug)]
pub(crate) struct SocketTask(JoinHandle<()>);

impl SocketTask {
    pub fn spawn(task: impl Future + Send + 'static) -> SocketTask {
        SocketTask(tokio::spawn(async move { drop(task.await) }))
    }

    pub fn is_running(&self) -> bool {
        !self.0.is_finished()
    }
}

impl Drop for SocketTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}
