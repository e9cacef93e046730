//! A client that opens one connection for each request.

use std::fmt::{self, Display};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use httparse::Status;

/// How long a server may stay silent.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// Sends a GET request to `address`, which is `host:port`, and waits for the response.
pub fn get(address: &str, path: &str) -> Response {
    Request::new("GET", address, path).send().response()
}

/// A request that has not been sent. It is displayed as it is sent.
pub struct Request {
    address: String,
    head: String,
    body: String,
    keeps_alive: bool,
}

impl Request {
    /// A request without a body to `address`, which is `host:port`.
    pub fn new(method: &str, address: &str, path: &str) -> Self {
        let head = format!("{method} {path} HTTP/1.1\r\nhost: {address}\r\n");
        Self { address: address.to_owned(), head, body: String::new(), keeps_alive: false }
    }

    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.head += &format!("{name}: {value}\r\n");
        self
    }

    pub fn body(mut self, body: &str) -> Self {
        self.body = body.to_owned();
        self.header("content-length", &body.len().to_string())
    }

    /// Does not ask the server to close the connection after its response, as a browser would not.
    pub fn keep_alive(mut self) -> Self {
        self.keeps_alive = true;
        self
    }

    /// Writes the request, and returns without waiting for the server.
    pub fn send(self) -> Exchange {
        let mut socket = TcpStream::connect(&self.address).expect("the server listens");
        socket.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
        socket.write_all(self.to_string().as_bytes()).expect("the server takes the request");

        Exchange { socket, received: Vec::new() }
    }
}

impl Display for Request {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let connection = if self.keeps_alive { "keep-alive" } else { "close" };
        write!(formatter, "{}connection: {connection}\r\n\r\n{}", self.head, self.body)
    }
}

/// A request that has been sent.
pub struct Exchange {
    socket: TcpStream,
    received: Vec<u8>,
}

impl Exchange {
    /// Reads until the response contains `text`, such as an event of an endless stream.
    pub fn wait_for(&mut self, text: &str) {
        let mut buffer = [0; 4096];

        while !String::from_utf8_lossy(&self.received).contains(text) {
            let count = self.socket.read(&mut buffer).expect("the server responds");
            assert_ne!(count, 0, "no {text:?} in {}", String::from_utf8_lossy(&self.received));
            self.received.extend(&buffer[..count]);
        }
    }

    /// Reads until the server closes the connection.
    pub fn response(mut self) -> Response {
        self.socket.read_to_end(&mut self.received).expect("the server ends its response");
        Response::parse(&self.received)
    }
}

#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub body: String,
    /// Whether the body came in chunks, which have then ended with the final, empty one.
    pub is_chunked: bool,
}

impl Response {
    /// Parses all that a server has sent.
    pub fn parse(bytes: &[u8]) -> Self {
        let mut headers = [httparse::EMPTY_HEADER; 64];
        let mut head = httparse::Response::new(&mut headers);
        let Ok(Status::Complete(head_length)) = head.parse(bytes) else {
            panic!("not an HTTP response: {:?}", String::from_utf8_lossy(bytes));
        };

        let is_chunked =
            head.headers.iter().any(|header| header.name.eq_ignore_ascii_case("transfer-encoding"));
        let rest = &bytes[head_length..];
        let body = if is_chunked { join_chunks(rest) } else { rest.to_vec() };

        Self { status: head.code.unwrap(), body: String::from_utf8(body).expect("a text"), is_chunked }
    }
}

impl Display for Response {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "HTTP {}: {}", self.status, self.body)
    }
}

fn join_chunks(mut rest: &[u8]) -> Vec<u8> {
    let mut body = Vec::new();

    loop {
        let Ok(Status::Complete((start, size))) = httparse::parse_chunk_size(rest) else {
            panic!("no final chunk after {:?}", String::from_utf8_lossy(&body));
        };
        let (chunk, after) = rest[start..].split_at_checked(size as usize).expect("a whole chunk");
        rest = after.strip_prefix(b"\r\n").expect("the end of a chunk");

        if chunk.is_empty() {
            return body;
        }
        body.extend(chunk);
    }
}
