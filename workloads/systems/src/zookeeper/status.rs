//! Reads the mode and the state hash of ZooKeeper servers with four-letter commands.
//!
//! ZooKeeper 3.6 and later store a hash of the data tree after every 128th transaction. To get a current hash, the
//! client first commits up to 128 transactions that change no data.
use anyhow::{Context, Result};
use splitbrain_core::Name;
use splitbrain_frame::replicas::ReplicaDigests;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use zookeeper_client::Client;

/// Maximum length of a reply in bytes.
const MAX_REPLY: u64 = 64 * 1024;
/// Number of transactions between two stored hashes (`DataTree.DIGEST_LOG_INTERVAL`).
const HASH_INTERVAL: usize = 128;
/// Transactions that are sent at once. A slow server answers a larger burst so late that the client disconnects.
const BATCH: usize = 16;
const TIMEOUT: Duration = Duration::from_millis(1500);
/// Time for a session and all its transactions. The hashes also count if they arrive after the operation's timeout.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the mode of the server, for example `leader`. Returns `None` if the server does not accept clients.
pub(super) async fn mode(server: SocketAddr) -> Result<Option<String>> {
    let reply = request(server, "srvr")
        .await
        .with_context(|| format!("failed to request the status of {server}"))?;
    Ok(reply
        .lines()
        .find_map(|line| line.strip_prefix("Mode: "))
        .map(str::to_string))
}

/// Reads from each server the newest hash of the data tree, and the zxid at which the hash was computed.
pub(super) async fn read_states(servers: Vec<(Name, SocketAddr)>) -> ReplicaDigests {
    let addresses = Vec::from_iter(servers.iter().map(|(_, address)| *address));
    if let Err(error) = within(COMMIT_TIMEOUT, create_hash(&addresses)).await {
        return vec![(servers[0].0, Err(error))];
    }
    let mut states = Vec::new();
    for (name, address) in servers {
        states.push((name, within(TIMEOUT, newest_hash(address)).await));
    }
    states
}

/// Commits a transaction that changes no data.
pub(super) async fn commit_empty(client: Client) -> Result<()> {
    let mut transaction = client.new_multi_writer();
    transaction.add_check_version("/", -1)?;
    transaction.commit().await?;
    Ok(())
}

async fn within<T>(limit: Duration, request: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(limit, request).await?
}

/// Commits until a server has a new hash. Requests that overlap thus share the work.
async fn create_hash(servers: &[SocketAddr]) -> Result<()> {
    let before = last_hashed_zxid(servers).await;
    let client = Client::connect(&Vec::from_iter(servers.iter().map(SocketAddr::to_string)).join(",")).await?;
    for _ in 0..HASH_INTERVAL / BATCH {
        let mut commits = JoinSet::new();
        for _ in 0..BATCH {
            commits.spawn_local(commit_empty(client.clone()));
        }
        commits.join_all().await.into_iter().collect::<Result<()>>()?;
        if before.is_some() && last_hashed_zxid(&servers[..1]).await > before {
            break;
        }
    }
    Ok(())
}

/// Returns the highest zxid for which a server has a hash, or 0. Returns `None` unless all servers answer.
async fn last_hashed_zxid(servers: &[SocketAddr]) -> Option<u64> {
    let mut last = 0;
    for server in servers {
        let reply = timeout(TIMEOUT, request(*server, "hash")).await.ok()?.ok()?;
        if !reply.trim().is_empty() {
            last = last.max(parse_newest_hash(&reply).ok()?.0);
        }
    }
    Some(last)
}

async fn newest_hash(server: SocketAddr) -> Result<(u64, u64)> {
    parse_newest_hash(&request(server, "hash").await?)
}

fn parse_newest_hash(reply: &str) -> Result<(u64, u64)> {
    let last = reply.lines().last().unwrap_or_default();
    let (zxid, hash) = last
        .split_once(": ")
        .with_context(|| format!("the reply contains no hash: {last}"))?;
    Ok((u64::from_str_radix(zxid, 16)?, hash.parse::<i64>()? as u64))
}

async fn request(server: SocketAddr, command: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(server).await?;
    stream.write_all(command.as_bytes()).await?;
    let mut reply = Vec::new();
    stream.take(MAX_REPLY).read_to_end(&mut reply).await?;
    Ok(String::from_utf8_lossy(&reply).into_owned())
}
