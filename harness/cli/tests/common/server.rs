//! Starts `splitbrain serve`, and sends HTTP requests without normalizing their paths.
use crate::common::Bench;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Child;

pub struct Server {
    pub child: Child,
    pub address: String,
}

impl Server {
    pub fn start(bench: &Bench) -> Server {
        let mut child = bench.command("serve --listen 127.0.0.1:0").spawn().unwrap();
        let mut line = String::new();
        BufReader::new(child.stdout.take().unwrap())
            .read_line(&mut line)
            .unwrap();
        let address = line.split('/').nth(2).unwrap_or_default().to_string();
        Server { child, address }
    }

    /// Returns the head and the body of the response. `request` contains the method and the path.
    pub fn send(&self, request: &str, host: &str) -> (String, Vec<u8>) {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        write!(stream, "{request} HTTP/1.0\r\nHost: {host}\r\n\r\n").unwrap();
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes).unwrap();
        let end = bytes.windows(4).position(|part| part == b"\r\n\r\n").unwrap();
        (
            String::from_utf8_lossy(&bytes[..end]).into_owned(),
            bytes.split_off(end + 4),
        )
    }

    /// Asserts the status code, and returns the head and the body as one text.
    #[track_caller]
    pub fn get(&self, path: &str, status: u16) -> String {
        let (head, body) = self.send(&format!("GET {path}"), &self.address);
        assert!(head.contains(&format!("HTTP/1.0 {status} ")), "{path}: {head}");
        head + &String::from_utf8_lossy(&body)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
