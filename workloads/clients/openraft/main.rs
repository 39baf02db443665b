//! A member that replicates a register with openraft. Each request uses its own TCP connection.
#[path = "../protocol/rust/candidate.rs"]
mod candidate;
mod storage;

use openraft::error::{InstallSnapshotError, RPCError, RaftError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::*;
use openraft::{BasicNode, Config, RaftNetwork, RaftNetworkFactory, ServerState, SnapshotPolicy};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{self, Cursor};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

openraft::declare_raft_types!(pub Types: D = candidate::Command, R = u64);

type Reply<T, E = RaftError<u64>> = Result<T, RPCError<u64, BasicNode, E>>;

#[derive(Serialize, Deserialize)]
enum Request {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<u64>),
}

fn main() {
    let (id, addresses) = candidate::members(include_str!("Cargo.lock"));
    let timeout = candidate::election_timeout();
    let config = Config {
        election_timeout_min: timeout,
        election_timeout_max: 2 * timeout,
        // This interval is also the timeout of a request that appends entries.
        heartbeat_interval: timeout / 3,
        snapshot_policy: SnapshotPolicy::Never,
        ..Config::default()
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let raft = runtime.block_on(async {
        let config = Arc::new(config.validate().unwrap());
        let log = storage::Log::open();
        let raft = Raft::new(id, config, Peer::default(), log, storage::Register::default());
        let raft = raft.await.unwrap();
        let listener = TcpListener::bind(addresses[id as usize - 1]).await.unwrap();
        if !raft.is_initialized().await.unwrap() {
            let members: BTreeMap<u64, BasicNode> = (1..).zip(addresses.iter().map(BasicNode::new)).collect();
            raft.initialize(members).await.unwrap();
        }
        tokio::spawn(accept(listener, raft.clone()));
        raft
    });
    let handle = runtime.handle().clone();
    let metrics = raft.metrics();
    std::thread::spawn(move || runtime.block_on(report_leadership(metrics)));
    candidate::serve(|command| {
        let write = async { tokio::time::timeout(Duration::from_secs(1), raft.client_write(command)).await };
        let written = handle.block_on(write).map_err(|error| error.to_string())?;
        written.map(|reply| reply.data).map_err(|error| error.to_string())
    })
}

/// One value of the metrics contains both the state and the vote.
async fn report_leadership(mut metrics: tokio::sync::watch::Receiver<openraft::RaftMetrics<u64, BasicNode>>) {
    while metrics.changed().await.is_ok() {
        let now = metrics.borrow_and_update();
        let leads =
            now.state == ServerState::Leader && now.vote.committed && now.vote.leader_id.voted_for == Some(now.id);
        candidate::set_leadership(leads.then_some(now.vote.leader_id.term));
    }
    panic!("openraft has stopped: {:?}", metrics.borrow().running_state);
}

async fn accept(listener: TcpListener, raft: Raft<Types>) {
    loop {
        let (mut stream, _) = listener.accept().await.unwrap();
        let raft = raft.clone();
        tokio::spawn(async move {
            let reply = match receive(&mut stream).await? {
                Request::Append(request) => serde_json::to_vec(&raft.append_entries(request).await.unwrap()),
                Request::Vote(request) => serde_json::to_vec(&raft.vote(request).await.unwrap()),
            };
            stream.write_all(&reply?).await
        });
    }
}

async fn receive<T: DeserializeOwned>(stream: &mut TcpStream) -> io::Result<T> {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await?;
    Ok(serde_json::from_slice(&bytes)?)
}

/// Address of another member.
#[derive(Default)]
struct Peer(String);

impl Peer {
    async fn call<T: DeserializeOwned>(&self, request: Request) -> Reply<T> {
        let reply = async {
            let mut stream = TcpStream::connect(&self.0).await?;
            stream.write_all(&serde_json::to_vec(&request)?).await?;
            stream.shutdown().await?;
            receive(&mut stream).await
        };
        reply.await.map_err(|error| Unreachable::new(&error).into())
    }
}

impl RaftNetworkFactory<Types> for Peer {
    type Network = Peer;

    async fn new_client(&mut self, _: u64, node: &BasicNode) -> Peer {
        Peer(node.addr.clone())
    }
}

impl RaftNetwork<Types> for Peer {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Reply<AppendEntriesResponse<u64>> {
        self.call(Request::Append(request)).await
    }

    async fn vote(&mut self, request: VoteRequest<u64>, _: RPCOption) -> Reply<VoteResponse<u64>> {
        self.call(Request::Vote(request)).await
    }

    async fn install_snapshot(
        &mut self,
        _: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Reply<InstallSnapshotResponse<u64>, RaftError<u64, InstallSnapshotError>> {
        unreachable!("snapshots are disabled")
    }
}
