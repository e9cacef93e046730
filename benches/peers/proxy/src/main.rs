//! Puts brokers at a distance: `bench-proxy MILLISECONDS:MBIT_PER_SECOND:PORT:BROKER_PORT...`, all on 127.0.0.1.
//!
//! Every request is held for the whole round trip. Requests that are pipelined wait concurrently, as on a network.
//! Responses are spliced without a copy, and all connections share the bandwidth, unless that is 0. TCP's windows are
//! not those of a real distance.
//! The proxy prints a line when it listens, and exits when its standard input closes.

use std::error::Error;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::{LazyLock, Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use rustix::pipe::{SpliceFlags, fcntl_setpipe_size, splice};

/// The largest pipe that Linux grants by default.
const PIPE: usize = 1 << 20;
/// How late a sleep may end without wasting bandwidth.
const SLACK: Duration = Duration::from_millis(2);

/// When the limited link has carried all bytes so far.
static FREE_AT: LazyLock<Mutex<Instant>> = LazyLock::new(|| Instant::now().into());

fn main() -> Result<(), Box<dyn Error>> {
    for route in std::env::args().skip(1) {
        let numbers: Vec<u16> = route.split(':').map(str::parse).collect::<Result<_, _>>()?;
        let [millis, mbit, port, broker] = numbers[..] else {
            return Err("expected MILLISECONDS:MBIT_PER_SECOND:PORT:BROKER_PORT".into());
        };
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
        let delay = Duration::from_millis(millis.into());
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                thread::spawn(move || serve(&client, broker, delay, mbit));
            }
        });
    }
    println!("listening");
    io::copy(&mut io::stdin(), &mut io::sink())?;
    Ok(())
}

/// Forwards in both directions until either side closes its connection.
fn serve(mut client: &TcpStream, broker: u16, delay: Duration, mbit: u16) -> io::Result<()> {
    let mut broker = &TcpStream::connect((Ipv4Addr::LOCALHOST, broker))?;
    client.set_nodelay(true)?;
    broker.set_nodelay(true)?;
    let (hold, held) = mpsc::channel::<(Instant, Vec<u8>)>();
    thread::scope(|scope| {
        scope.spawn(move || {
            let mut buffer = vec![0; 64 << 10];
            while let Ok(count @ 1..) = client.read(&mut buffer) {
                let _ = hold.send((Instant::now() + delay, buffer[..count].to_vec()));
            }
        });
        scope.spawn(move || {
            let _ = held.iter().try_for_each(|(due, bytes)| {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                broker.write_all(&bytes)
            });
            let _ = broker.shutdown(Shutdown::Both);
        });
        let ended = respond(broker, client, mbit);
        let _ = client.shutdown(Shutdown::Both);
        ended
    })
}

fn respond(broker: &TcpStream, client: &TcpStream, mbit: u16) -> io::Result<()> {
    let (output, input) = io::pipe()?;
    if let Err(error) = fcntl_setpipe_size(&input, PIPE) {
        eprintln!("proxy: a small pipe may limit the rate: {error}");
    }
    let piece = if mbit == 0 { PIPE } else { 64 << 10 };
    while let mut left @ 1.. = splice(broker, None, &input, None, piece, SpliceFlags::MOVE)? {
        if let Some(nanos) = (left as u64 * 8000).checked_div(mbit.into()) {
            let mut free_at = FREE_AT.lock().unwrap();
            *free_at = (*free_at).max(Instant::now() - SLACK) + Duration::from_nanos(nanos);
            thread::sleep(free_at.saturating_duration_since(Instant::now()));
        }
        while left > 0 {
            left -= splice(&output, None, client, None, left, SpliceFlags::MOVE)?;
        }
    }
    Ok(())
}
