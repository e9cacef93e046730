//! HTTP servers on the loopback interface: one with scripted responses, and a proxy.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, channel};
use std::thread;

/// The credentials that a [`Server::proxy`] may demand, as in a URL.
pub const PROXY_USER: &str = "me:hunter%402";
const PROXY_TOKEN: &str = "Basic bWU6aHVudGVyQDI=";

pub struct Server {
    pub port: u16,
    requests: Receiver<String>,
}

impl Server {
    /// Gives each response once. A response begins with its status.
    pub fn scripted(responses: Vec<String>) -> Self {
        let mut responses = responses.into_iter();
        Self::start(move |head, mut client| {
            let length = head.lines().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
            client.read_exact(&mut vec![0; length.unwrap_or(0)])?;
            write!(client, "HTTP/1.1 {}", responses.next().expect("no response is left"))
        })
    }

    /// A proxy that reaches only ports of the loopback interface.
    pub fn proxy(needs_login: bool) -> Self {
        Self::start(move |head, mut client| {
            if needs_login && !head.contains(PROXY_TOKEN) {
                return client.write_all(b"HTTP/1.1 407 Who\r\ncontent-length: 0\r\n\r\n");
            }
            let target = head.split(' ').nth(1).unwrap().trim_start_matches("http://");
            let port = target.strip_prefix("127.0.0.1:").unwrap().split('/').next().unwrap();
            let mut server = TcpStream::connect(("127.0.0.1", port.parse().unwrap()))?;
            if head.starts_with("CONNECT") {
                client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
            } else {
                server.write_all(head.replacen(&format!("http://127.0.0.1:{port}"), "", 1).as_bytes())?;
            }
            for (mut from, mut to) in [(client.try_clone()?, server.try_clone()?), (server, client)] {
                thread::spawn(move || io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Write)));
            }
            Ok(())
        })
    }

    fn start(mut serve: impl FnMut(&str, TcpStream) -> io::Result<()> + Send + 'static) -> Self {
        let (listener, (log, requests)) = (TcpListener::bind("127.0.0.1:0").unwrap(), channel());
        let port = listener.local_addr().unwrap().port();
        let mut accept = move |mut client: TcpStream| {
            let (mut head, mut byte) = (String::new(), [0]);
            while !head.ends_with("\r\n\r\n") {
                client.read_exact(&mut byte)?;
                head.push(byte[0].into());
            }
            _ = log.send(head.split(" HTTP/").next().unwrap().to_owned());
            serve(&head, client)
        };
        // a client may disconnect early
        thread::spawn(move || listener.incoming().for_each(|client| drop(client.and_then(&mut accept))));
        Self { port, requests }
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    pub fn url_as(&self, user: &str) -> String {
        format!("http://{user}@127.0.0.1:{}", self.port)
    }

    /// The method and the target of each request since the last call.
    pub fn requests(&self) -> Vec<String> {
        self.requests.try_iter().collect()
    }
}
