//! Client for one redis server.
//!
//! The client never repeats a command. After a timeout, the client closes the connection, as most redis clients do. The
//! next command opens a new connection.
//!
//! Caveat: if a command times out, the server may execute it after later commands. Such a late command cannot release a
//! newer lock, because each lock has a unique value.
use super::resp::{Command, Value, read_reply};
use splitbrain_core::Outcome;
use std::cell::RefCell;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

/// First command on each connection. Any reply shows that the server runs.
const HANDSHAKE: &[u8] = b"PING\r\n";

/// Reason why a command has no successful reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    /// The command was not sent, because the connection failed.
    #[error("{0}")]
    NotSent(String),
    /// The server replied with an error, so the command had no effect. A failed Lua script has no effect either,
    /// because our scripts change data only in their last step.
    #[error("{0}")]
    Refused(String),
    /// The command was sent, and its effect is unknown.
    #[error("{0}")]
    Lost(String),
}

impl CallError {
    /// Returns the outcome of an operation that ended with this error.
    pub(crate) fn outcome(&self) -> Outcome {
        match self {
            CallError::NotSent(why) | CallError::Refused(why) => Outcome::Fail(why.clone()),
            CallError::Lost(why) => Outcome::Info(why.clone()),
        }
    }
}

/// Command, and the channel for its reply.
type Call = (Command, oneshot::Sender<Value>);

/// Client of one redis server, for use on one thread.
pub(crate) struct Connection {
    address: SocketAddr,
    within: Duration,
    open: RefCell<Option<mpsc::UnboundedSender<Call>>>,
}

impl Connection {
    /// Creates a client for the server at `address`. `within` is the timeout of one request, including the time to
    /// connect.
    pub(crate) fn new(address: SocketAddr, within: Duration) -> Connection {
        Connection {
            address,
            within,
            open: RefCell::default(),
        }
    }

    /// Sends `command` once and waits for its reply.
    pub(crate) async fn request(&self, command: &Command) -> Result<Value, CallError> {
        let deadline = Instant::now() + self.within;
        let known = self.open.borrow().clone();
        let connection = match known {
            Some(connection) => connection,
            None => self.connect(deadline).await?,
        };
        let (sender, reply) = oneshot::channel();
        // If the connection is closed, `reply` returns an error.
        let _ = connection.send((command.clone(), sender));
        let answer = match timeout_at(deadline, reply).await {
            Ok(Ok(Value::Error(why))) => Err(CallError::Refused(why)),
            Ok(Ok(value)) => Ok(value),
            Ok(Err(_)) => Err(CallError::Lost(format!(
                "{} closed the connection or sent an invalid reply",
                self.address
            ))),
            Err(_) => Err(CallError::Lost(format!(
                "no reply from {address} in time",
                address = self.address
            ))),
        };
        if let Err(CallError::Lost(_)) = &answer {
            self.open.take();
        }
        answer
    }

    async fn connect(&self, deadline: Instant) -> Result<mpsc::UnboundedSender<Call>, CallError> {
        let not_sent =
            |why: String| CallError::NotSent(format!("failed to connect to {address}: {why}", address = self.address));
        // The kernel also accepts connections for a paused server, which would execute all commands after the pause.
        let handshake = async {
            let mut stream = TcpStream::connect(self.address).await?;
            stream.write_all(HANDSHAKE).await?;
            read_reply(&mut BufReader::new(&mut stream)).await.map(|_| stream)
        };
        match timeout_at(deadline, handshake).await {
            Ok(Ok(stream)) => {
                let (connection, calls) = mpsc::unbounded_channel();
                tokio::spawn(pipeline(stream, calls));
                *self.open.borrow_mut() = Some(connection.clone());
                Ok(connection)
            }
            Ok(Err(error)) => Err(not_sent(error.to_string())),
            Err(_) => Err(not_sent("timed out".to_string())),
        }
    }
}

/// Sends each command without waiting for earlier replies. Closes the connection after an error, or when `calls` has no
/// senders.
async fn pipeline(mut stream: TcpStream, mut calls: mpsc::UnboundedReceiver<Call>) -> Option<()> {
    let (reader, mut writer) = stream.split();
    let (sent, mut unanswered) = mpsc::unbounded_channel();
    let send = async {
        loop {
            let call = calls.recv().await?;
            writer.write_all(call.0.0.as_bytes()).await.ok()?;
            sent.send(call).ok()?;
        }
    };
    let receive = async {
        let mut reader = BufReader::new(reader);
        loop {
            let value = read_reply(&mut reader).await.ok()?;
            let (_, reply): Call = unanswered.recv().await?;
            // The caller may have stopped waiting.
            let _ = reply.send(value);
        }
    };
    tokio::select! {
        end = send => end,
        end = receive => end,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::rc::Rc;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    #[test]
    fn a_command_with_an_unknown_effect_does_not_fail() {
        assert!(matches!(CallError::Lost("x".into()).outcome(), Outcome::Info(_)));
        assert!(matches!(CallError::Refused("x".into()).outcome(), Outcome::Fail(_)));
        assert!(matches!(CallError::NotSent("x".into()).outcome(), Outcome::Fail(_)));
    }

    /// Sends commands to a test server that replies with the elements of `answers`. Returns the results of the
    /// commands, and the number of connections that the client opened.
    async fn results_of(answers: &'static [&'static str]) -> (Vec<Result<Value, CallError>>, usize) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connection = Connection::new(listener.local_addr().unwrap(), Duration::from_millis(300));
        let connections = Rc::new(std::cell::Cell::new(0));
        let count = connections.clone();
        let serve = async move {
            let mut answers = answers.iter();
            loop {
                let (mut socket, _) = listener.accept().await.unwrap();
                count.set(count.get() + 1);
                let mut buffer = [0; 4096];
                while let Ok(n @ 1..) = socket.read(&mut buffer).await {
                    if buffer[..n] == *HANDSHAKE {
                        socket.write_all(b"+PONG\r\n").await.unwrap();
                    } else if buffer[..n] == *b"*1\r\n$4\r\nPING\r\n" {
                        match *answers.next().unwrap() {
                            "close" => break,
                            answer => socket.write_all(answer.as_bytes()).await.unwrap(),
                        }
                    }
                }
            }
        };
        let requests = async {
            let mut all = Vec::new();
            for _ in answers {
                all.push(connection.request(&Command::new(&["PING"])).await);
            }
            all
        };
        let all = tokio::select! {
            all = requests => all,
            never = serve => never,
        };
        (all, connections.get())
    }

    fn block_on<F: Future>(future: F) -> F::Output {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.unwrap().block_on(future)
    }

    #[test]
    fn a_timeout_closes_the_connection_and_no_command_is_repeated() {
        let (all, connections) = block_on(results_of(&[
            "+OK\r\n",
            "-LOADING wait\r\n",
            "",
            "+OK\r\n",
            "close",
            "+OK\r\n",
        ]));
        let [fine, refused, silent, again, closed, last] = &all[..] else {
            panic!("{all:?}")
        };
        assert_eq!(
            (fine, again, last),
            (&Ok(Value::Okay), &Ok(Value::Okay), &Ok(Value::Okay))
        );
        assert!(matches!(refused, Err(CallError::Refused(_))), "{refused:?}");
        assert!(matches!(silent, Err(CallError::Lost(_))), "{silent:?}");
        assert!(matches!(closed, Err(CallError::Lost(_))), "{closed:?}");
        // The client opens a new connection after a timeout and after a closed connection. After an error reply, the
        // client uses the same connection again.
        assert_eq!(connections, 3);
    }

    #[tokio::test]
    async fn the_reply_to_a_cancelled_command_is_skipped() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let ((connection, calls), (sender, reply)) = (mpsc::unbounded_channel(), oneshot::channel());
        tokio::spawn(pipeline(stream, calls));
        connection.send((Command("a".into()), oneshot::channel().0)).unwrap();
        connection.send((Command("b".into()), sender)).unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        server.read_exact(&mut [0; 2]).await.unwrap();
        server.write_all(b":1\r\n:2\r\n").await.unwrap();
        assert_eq!(reply.await, Ok(Value::Int(2)));
    }

    #[tokio::test]
    async fn no_command_is_sent_to_a_paused_server() {
        let paused = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connection = Connection::new(paused.local_addr().unwrap(), Duration::from_millis(100));
        let result = connection.request(&Command::new(&["INFO"])).await;
        assert!(matches!(result, Err(CallError::NotSent(_))), "{result:?}");
    }

    #[test]
    fn without_a_listener_the_command_is_not_sent() {
        let error = block_on(async {
            let free = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
            let connection = Connection::new(free, Duration::from_secs(5));
            connection.request(&Command::new(&["PING"])).await.unwrap_err()
        });
        assert!(matches!(error, CallError::NotSent(_)), "{error:?}");
    }
}
