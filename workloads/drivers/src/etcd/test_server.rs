//! A server for tests that reacts to each request in the same way.
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// Reaction of a test server to a request.
pub(crate) enum Reaction {
    Reply(&'static str),
    Wait,
    Close,
}

/// Starts a test server and returns its URL.
pub(crate) async fn server(reaction: Reaction) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let mut kept = Vec::new();
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut buffer = [0; 4096];
            assert_ne!(stream.read(&mut buffer).await.unwrap(), 0);
            match reaction {
                Reaction::Reply(body) => {
                    let head = format!(
                        "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
                        body.len()
                    );
                    stream.write_all((head + body).as_bytes()).await.unwrap();
                }
                Reaction::Wait => kept.push(stream),
                Reaction::Close => drop(stream),
            }
        }
    });
    format!("http://{address}")
}
