//! Finds the master of a slot in a Redis Cluster.
//!
//! As the libraries of applications do, a client learns all nodes from the first one that answers. The loss of the host
//! in the URL is therefore no outage.
use super::Session;
use crate::connection::Failure;
use crate::url::{Host, Url};
use redis::{Cmd, Value, cmd};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

/// What one client knows of a cluster.
pub(super) struct Cluster {
    url: Url,
    /// All nodes. The first one has been tried least recently.
    nodes: RefCell<VecDeque<Host>>,
    /// Node that the last `MOVED` has named.
    owner: Cell<Option<Host>>,
}

impl Cluster {
    pub fn new(url: Url) -> Cluster {
        Cluster {
            nodes: RefCell::new(url.hosts.iter().cloned().collect()),
            owner: Cell::new(None),
            url,
        }
    }

    /// Returns the number of attempts in which each node, and then the owner of the slot, is tried.
    pub fn choices(&self) -> usize {
        self.nodes.borrow().len() + 1
    }

    /// Connects to the owner of the slot if a node has named it, and else to the next node.
    pub async fn open(self: &Rc<Self>) -> Result<(Session, Route), Failure> {
        let node = self.owner.take().unwrap_or_else(|| self.nodes.borrow()[0].clone());
        self.nodes.borrow_mut().retain(|known| *known != node);
        self.nodes.borrow_mut().push_back(node.clone());
        let session = Session::logged_in(&node, &self.url).await?;
        // An account without the right to this command gets an error, which lists no node.
        let slots = session.send(cmd("CLUSTER").arg("SLOTS")).await?;
        let mut nodes = self.nodes.borrow_mut();
        for listed in nodes_in(&slots, &node) {
            if !nodes.contains(&listed) {
                nodes.push_front(listed);
            }
        }
        let route = Route {
            cluster: self.clone(),
            node,
            importer: None,
        };
        Ok((session, route))
    }
}

/// Returns the masters and replicas in a reply to `CLUSTER SLOTS`, which has `[FIRST, LAST, [HOST, PORT, ...], ...]`
/// for each range of slots.
fn nodes_in(slots: &Value, sender: &Host) -> Vec<Host> {
    fn items(value: &Value) -> &[Value] {
        value.as_sequence().unwrap_or_default()
    }
    let node = |entry| match items(entry) {
        [Value::BulkString(name), Value::Int(port), ..] => {
            endpoint(&format!("{}:{port}", String::from_utf8_lossy(name)), sender)
        }
        [Value::Nil, Value::Int(port), ..] => endpoint(&format!(":{port}"), sender),
        _ => None,
    };
    items(slots).iter().flat_map(items).filter_map(node).collect()
}

/// Parses `HOST:PORT`. Without a host, it is a port on the host of the sender.
fn endpoint(text: &str, sender: &Host) -> Option<Host> {
    match text.strip_prefix(':').and_then(|port| port.parse().ok()) {
        Some(port) => Some(Host { port, ..sender.clone() }),
        None => Host::parse(text, 6379),
    }
}

/// The redirections of one connection.
pub(super) struct Route {
    cluster: Rc<Cluster>,
    node: Host,
    /// Connection to the node to which the slot migrates.
    importer: Option<(Host, Session)>,
}

impl Route {
    /// Returns the result of a command that the node has refused. `MOVED` applies to the next connection. `ASK` applies
    /// to this command alone, because the other key of the run may not have migrated yet.
    pub async fn follow(&mut self, refusal: String, command: &Cmd) -> Result<Vec<String>, Failure> {
        match refusal.split(' ').collect::<Vec<_>>()[..] {
            ["MOVED", _, address] => self.cluster.owner.set(endpoint(address, &self.node)),
            ["ASK", _, address] => {
                if let Some(importer) = endpoint(address, &self.node) {
                    let session = self.ask(importer).await;
                    let session = session.map_err(|why| Failure::NotDone(format!("{refusal}: {why}")))?;
                    return session.request(command).await;
                }
            }
            _ => {}
        }
        Err(Failure::NotDone(refusal))
    }

    /// Returns a connection on which `importer` accepts the next command.
    async fn ask(&mut self, importer: Host) -> Result<&Session, Failure> {
        let session = match self.importer.take() {
            Some((known, session)) if known == importer => session,
            _ => Session::logged_in(&importer, &self.cluster.url).await?,
        };
        session.request(&cmd("ASKING")).await?;
        Ok(&self.importer.insert((importer, session)).1)
    }
}
