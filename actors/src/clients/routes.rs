//! Opens TCP connections to host names that have several addresses, some of which may drop packets.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;

use kafka_troupe_proto::collections::{OrderedMap, SharedSort};
use tokio::net::{TcpStream, lookup_host};

use crate::base::retry::{SHORT_WAIT, first_success};
use crate::base::sync::lock;

/// The address of each host name that accepted the last connection.
#[derive(Debug, Default)]
pub(crate) struct Routes(Mutex<OrderedMap<String, IpAddr>>);

impl Routes {
    /// Connects to the first address of `host` that accepts, beginning with the last one that did.
    pub(crate) async fn connect(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let addresses = lookup_host((host, port)).await?.collect();
        self.connect_any(host, addresses).await
    }

    async fn connect_any(&self, host: &str, mut addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
        let last_accepted = lock(&self.0).get(host).copied();
        addresses.shared_sort_by_key(|address| Some(address.ip()) != last_accepted);

        let attempt = |address: SocketAddr| async move {
            TcpStream::connect(address).await.map(|stream| (address, stream))
        };
        let connected = first_success(addresses, SHORT_WAIT, attempt).await;
        let (address, stream) =
            connected.map_err(|mut errors| errors.pop().unwrap_or(io::ErrorKind::NotFound.into()))?;

        stream.set_nodelay(true)?;
        lock(&self.0).insert(host.to_owned(), address.ip());
        Ok(stream)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    /// On Linux, a listener whose accept queue is full drops further packets, like a host that is switched off.
    #[tokio::test]
    async fn addresses_that_drop_packets_do_not_hide_one_that_works() {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind(([127, 0, 0, 2], 0).into()).expect("a free port");
        let full = socket.listen(0).expect("a listener");
        let silent = full.local_addr().expect("its address");
        let _queued = TcpStream::connect(silent).await.expect("room for one");
        let working = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let (working, routes) = (working.local_addr().expect("its address"), Routes::default());
        let connected =
            routes.connect_any("kafka", vec![silent, silent, working]).await.expect("a connection");
        assert_eq!(connected.peer_addr().ok(), Some(working));
        // the next connection begins with the address that worked, even if another one would accept it now
        full.accept().await.expect("the queued connection");
        let connected = routes.connect_any("kafka", vec![silent, working]).await.expect("a connection");
        assert_eq!(connected.peer_addr().ok(), Some(working));
    }
}
