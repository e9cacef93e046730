//! The HTTP load: one client for each customer, which asks for its total again and again.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use troupe_cluster::PATIENCE;
use troupe_http::{Request, Response};

use crate::orders::{CUSTOMERS, customer};
use crate::service::TOKEN;

/// A client's pause after each response. Without it, the clients would take both cores.
const PAUSE: Duration = Duration::from_millis(10);

/// Like [`troupe_http::get`], but sends the dashboard's token, and returns an error if the server has ended.
pub fn get(address: &str, path: &str) -> io::Result<Response> {
    let request = Request::new("GET", address, path).header("authorization", &format!("Bearer {TOKEN}"));

    let mut socket = TcpStream::connect(address)?;
    socket.set_read_timeout(Some(PATIENCE))?;
    socket.write_all(request.to_string().as_bytes())?;

    let mut received = Vec::new();
    match socket.read_to_end(&mut received)? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(Response::parse(&received)),
    }
}

/// How requests have ended.
#[derive(Default)]
pub struct Requests {
    /// Those with the status 200.
    pub answered: u32,
    /// Those with another status.
    pub refused: u32,
    /// Those without a response. The first one ends its client.
    pub broken: u32,
    /// The longest wait for a response.
    pub slowest: Duration,
}

impl Requests {
    pub fn failed(&self) -> u32 {
        self.refused + self.broken
    }

    fn plus(self, other: Self) -> Self {
        Self {
            answered: self.answered + other.answered,
            refused: self.refused + other.refused,
            broken: self.broken + other.broken,
            slowest: self.slowest.max(other.slowest),
        }
    }
}

pub struct Clients {
    is_over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Requests>>,
}

impl Clients {
    pub fn start(address: &str) -> Self {
        let is_over = Arc::<AtomicBool>::default();
        let start = |number| {
            let (address, is_over) = (address.to_owned(), Arc::clone(&is_over));
            thread::spawn(move || ask_repeatedly(&address, &customer(number), &is_over))
        };

        Self { threads: (0..CUSTOMERS).map(start).collect(), is_over }
    }

    /// Waits for the open requests, and returns how all have ended.
    pub fn stop(self) -> Requests {
        self.is_over.store(true, Relaxed);

        let of_clients = self.threads.into_iter().map(|thread| thread.join().expect("a client has panicked"));
        of_clients.fold(Requests::default(), Requests::plus)
    }
}

fn ask_repeatedly(address: &str, customer: &str, is_over: &AtomicBool) -> Requests {
    let path = format!("/totals/{customer}");
    let mut requests = Requests::default();

    while !is_over.load(Relaxed) {
        let began = Instant::now();
        match get(address, &path) {
            Ok(Response { status: 200, .. }) => requests.answered += 1,
            Ok(_) => requests.refused += 1,
            Err(_) => return Requests { broken: 1, ..requests },
        }

        requests.slowest = requests.slowest.max(began.elapsed());
        thread::sleep(PAUSE);
    }
    requests
}
