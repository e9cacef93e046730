//! The web dashboard, which shows the member in this process and asks the child process for its own.

use std::io;
use std::net::{SocketAddr, TcpListener};

use kafka_troupe::ConsumerHandle;
use kafka_troupe::web::{Dashboard, Peers, router};
use tokio::sync::oneshot;

/// Only a dashboard with a token shows the handlers' errors. The demo's records are made up, so its token
/// need not be secret.
const TOKEN: &str = "demo";

/// Serves the dashboard on a free port until the demo exits.
pub struct DashboardServer {
    listener: TcpListener,
    address: SocketAddr,
    /// The URL of the other member's dashboard.
    peer: Option<String>,
    /// Dropping it ends the server.
    serving: oneshot::Sender<()>,
}

impl DashboardServer {
    pub fn start(member: ConsumerHandle, peer: Option<String>) -> io::Result<Self> {
        Self::on_port(0, member, peer)
    }

    pub fn of_child(member: ConsumerHandle, port: u16) -> io::Result<Self> {
        Self::on_port(port, member, None)
    }

    fn on_port(port: u16, member: ConsumerHandle, peer: Option<String>) -> io::Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", port))?;
        listener.set_nonblocking(true)?;

        let serving = serve(&listener, member, peer.as_deref())?;
        Ok(Self { address: listener.local_addr()?, listener, peer, serving })
    }

    /// The page's address, with the login.
    pub fn url(&self) -> String {
        format!("http://demo:{TOKEN}@{}/", self.address)
    }

    /// Shows another member at the same address.
    pub fn follow(&mut self, member: ConsumerHandle) -> io::Result<()> {
        self.serving = serve(&self.listener, member, self.peer.as_deref())?;
        Ok(())
    }
}

fn serve(
    listener: &TcpListener,
    member: ConsumerHandle,
    peer: Option<&str>,
) -> io::Result<oneshot::Sender<()>> {
    let mut dashboard = Dashboard::new([member]).with_token(TOKEN)?;
    if let Some(peer) = peer {
        dashboard = dashboard.with_peers(Peers::list([peer]))?;
    }

    let routes: axum::Router = router("", &dashboard);
    let listener = tokio::net::TcpListener::from_std(listener.try_clone()?)?;

    let (serving, dropped) = oneshot::channel();
    let server = axum::serve(listener, routes).with_graceful_shutdown(async {
        let _ = dropped.await;
    });

    actix::spawn(server.into_future());
    Ok(serving)
}
