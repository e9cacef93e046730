//! Servers on the loopback interface that answer one request on each connection.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, channel};
use std::thread;

/// The credentials that a [`Server::proxy`] may demand, as in a URL.
pub const PROXY_USER: &str = "me:hunter%402";
const PROXY_TOKEN: &str = "Basic bWU6aHVudGVyQDI=";

/// A valid response for a [`Server`], with a status such as `200 OK`.
pub fn response(status: &str, body: &str) -> String {
    format!("{status}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

/// A request that a [`Server`] has received.
#[derive(Clone, Debug)]
pub struct Received {
    pub method: String,
    pub target: String,
    /// The request line and the headers, as they were sent.
    pub head: String,
    pub body: String,
}

impl Received {
    fn read(client: &mut dyn Read) -> io::Result<Self> {
        // a larger read could take bytes that a proxy must forward
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            let mut byte = [0];
            client.read_exact(&mut byte)?;
            head.push(byte[0].into());
        }

        let mut headers = [httparse::EMPTY_HEADER; 64];
        let mut parsed = httparse::Request::new(&mut headers);
        parsed.parse(head.as_bytes()).expect("an HTTP request");
        let method = parsed.method.expect("a method").to_owned();
        let target = parsed.path.expect("a target").to_owned();

        let length = parsed.headers.iter().find(|header| header.name.eq_ignore_ascii_case("content-length"));
        let length =
            length.map_or(0, |header| String::from_utf8_lossy(header.value).parse().expect("a length"));
        let mut body = String::new();
        client.take(length).read_to_string(&mut body)?;

        Ok(Self { method, target, head, body })
    }
}

/// A server that runs until the process ends.
///
/// A response is a text that begins with its status, such as `"404 x\r\n\r\nbody"`. It is sent unchecked.
pub struct Server {
    pub address: SocketAddr,
    received: Receiver<Received>,
}

impl Server {
    /// Gives each response once, in order.
    pub fn scripted(responses: &[&str]) -> Self {
        let mut responses = Vec::from_iter(responses.iter().map(ToString::to_string)).into_iter();
        Self::responding(move |_| responses.next().expect("no response is left"))
    }

    /// Computes the response to each request.
    pub fn responding(respond: impl FnMut(&Received) -> String + Send + 'static) -> Self {
        Self::responding_over(|socket| socket, respond)
    }

    /// Like [`Self::responding`], through a layer such as TLS that `wrap` puts around each connection.
    pub fn responding_over<S: Read + Write>(
        wrap: impl Fn(TcpStream) -> S + Send + 'static,
        mut respond: impl FnMut(&Received) -> String + Send + 'static,
    ) -> Self {
        Self::start(wrap, move |request, mut client| send(&mut client, &respond(request)))
    }

    /// A proxy that reaches only ports of the loopback interface.
    pub fn proxy(needs_login: bool) -> Self {
        let serve = move |request: &Received, mut client: TcpStream| {
            if needs_login && !request.head.contains(PROXY_TOKEN) {
                return send(&mut client, &response("407 Who", ""));
            }
            forward(request, client)
        };
        Self::start(|socket| socket, serve)
    }

    fn start<S: Read>(
        wrap: impl Fn(TcpStream) -> S + Send + 'static,
        mut serve: impl FnMut(&Received, S) -> io::Result<()> + Send + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let (log, received) = channel();

        thread::spawn(move || {
            // a client may disconnect early, such as one that distrusts a certificate or refuses a large body
            for mut client in listener.incoming().flatten().map(wrap) {
                let Ok(request) = Received::read(&mut client) else { continue };
                _ = log.send(request.clone());
                _ = serve(&request, client);
            }
        });
        Self { address, received }
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The URL with credentials, which are `name:password`.
    pub fn url_as(&self, user: &str) -> String {
        format!("http://{user}@{}", self.address)
    }

    /// Takes the requests that have arrived so far.
    pub fn received(&self) -> Vec<Received> {
        self.received.try_iter().collect()
    }

    /// Like [`Self::received`], with only the method and the target of each, such as `GET /status`.
    pub fn requests(&self) -> Vec<String> {
        self.received().iter().map(|request| format!("{} {}", request.method, request.target)).collect()
    }
}

fn send(client: &mut dyn Write, response: &str) -> io::Result<()> {
    client.write_all(format!("HTTP/1.1 {response}").as_bytes())
}

/// Connects a proxy's client to the server that its request names.
fn forward(request: &Received, mut client: TcpStream) -> io::Result<()> {
    let authority = request.target.trim_start_matches("http://").split('/').next().unwrap();
    assert!(authority.starts_with("127.0.0.1:"), "a request to {authority}");
    let mut server = TcpStream::connect(authority)?;

    if request.method == "CONNECT" {
        send(&mut client, "200 OK\r\n\r\n")?;
    } else {
        let head = request.head.replacen(&format!("http://{authority}"), "", 1);
        server.write_all((head + &request.body).as_bytes())?;
    }

    for (mut from, mut to) in [(client.try_clone()?, server.try_clone()?), (server, client)] {
        thread::spawn(move || io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Write)));
    }
    Ok(())
}
