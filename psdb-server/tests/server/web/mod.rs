//! Proves what HTTP promises, with requests that are written byte by byte.
//!
//! **See also:** `scripts/check-openapi`, and `tests/console` for the browser and the examples.

mod anonymous;
mod conditions;
mod documents;
mod feeds;
mod guards;
mod search;
mod standards;
mod streams;

use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::support::processes::{BINARY, Process};

const JSON: &str = "Content-Type: application/json";

/// A node, as one user reaches it.
struct Web {
    address: String,
    token: Option<String>,
}

#[derive(Debug)]
struct Answer {
    status: u16,
    head: String,
    body: String,
    /// Whether a chunked body has its end.
    is_whole: bool,
}

/// Starts a cluster without users, and with the database `films`.
async fn start(options: &[&str]) -> (Web, (Process, tempfile::TempDir)) {
    let directory = tempfile::tempdir().expect("a directory for the test");
    let words = "dev --listen 127.0.0.1:0 --shards 2 --workers 1 --masters 1".split(' ');
    let command = [BINARY].into_iter().chain(words).chain(options.iter().copied());
    let mut process =
        Process::new(command.map(str::to_owned).collect(), directory.path().join("log"));
    process.start().await;
    let web = Web { address: process.address("clients"), token: None };
    assert_eq!(web.json("PUT DB", "").await.status, 201);
    (web, (process, directory))
}

impl Web {
    /// Sends the head of a request. `DB` in its line is the database `films`.
    async fn begin(&self, line: &str, headers: &[&str], length: usize) -> TcpStream {
        let version = if line.contains(" HTTP/") { "" } else { " HTTP/1.1" };
        let mut lines = vec![line.replace("DB", "/v1/databases/films") + version];
        if !headers.iter().any(|header| header.starts_with("Host:")) {
            lines.push(format!("Host: {}", self.address));
        }
        lines.extend(self.token.iter().map(|token| format!("Authorization: Bearer {token}")));
        lines.extend(headers.iter().map(|header| (*header).to_owned()));
        lines.push(format!("Connection: close\r\nContent-Length: {length}\r\n\r\n"));

        let mut stream = TcpStream::connect(&self.address).await.expect("the node listens");
        stream.write_all(lines.join("\r\n").as_bytes()).await.expect("it takes the head");
        stream
    }

    async fn send(&self, line: &str, headers: &[&str], body: impl AsRef<[u8]>) -> Answer {
        let mut stream = self.begin(line, headers, body.as_ref().len()).await;
        stream.write_all(body.as_ref()).await.expect("it takes the body, also a refused one");
        Answer::read(stream).await
    }

    async fn json(&self, line: &str, body: &str) -> Answer {
        self.send(line, &[JSON], body).await
    }

    async fn count(&self) -> u64 {
        self.json("POST DB/count", "").await.last()["count"].as_u64().expect("a count")
    }
}

impl Answer {
    async fn read(mut stream: TcpStream) -> Answer {
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes).await.expect("the answer arrives");
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let (head, mut rest) = text.split_once("\r\n\r\n").expect("it has a head");
        let status = head[9..12].parse().expect("it has a status");
        let mut answer = Answer { status, head: head.into(), body: rest.into(), is_whole: true };

        if answer.header("transfer-encoding").is_some() {
            (answer.body, answer.is_whole) = (String::new(), rest.ends_with("\r\n0\r\n\r\n"));
            while let Some((length, chunk)) = rest.split_once("\r\n") {
                let length = usize::from_str_radix(length, 16).expect("a chunk has a length");
                answer.body += chunk.get(..length).unwrap_or(chunk);
                rest = chunk.get(length + 2..).unwrap_or_default();
            }
        }
        answer
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    /// The last line, which is the whole of most answers.
    fn last(&self) -> Value {
        serde_json::from_str(self.body.lines().last().expect("a line")).expect("it is JSON")
    }

    /// The status, and the reason of the error if there is one.
    fn end(&self) -> String {
        let last = self.last();
        let reason = last["error"]["reason"].as_str().unwrap_or_default();
        format!("{} {reason}", self.status).trim_end().to_owned()
    }
}
