//! The web dashboard, which shows the whole group as the member in this process sees it.

use std::io;
use std::net::{SocketAddr, TcpListener};

use kafka_troupe::ConsumerHandle;
use kafka_troupe::web::{Dashboard, router};
use tokio::sync::oneshot;

/// Serves the dashboard on a free port until the demo exits.
pub struct DashboardServer {
    listener: TcpListener,
    address: SocketAddr,
    /// Dropping it ends the server.
    serving: oneshot::Sender<()>,
}

impl DashboardServer {
    pub fn start(member: ConsumerHandle) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        listener.set_nonblocking(true)?;
        Ok(Self { address: listener.local_addr()?, serving: serve(&listener, member)?, listener })
    }

    pub fn url(&self) -> String {
        format!("http://{}/", self.address)
    }

    /// Shows another member at the same address.
    pub fn follow(&mut self, member: ConsumerHandle) -> io::Result<()> {
        self.serving = serve(&self.listener, member)?;
        Ok(())
    }
}

fn serve(listener: &TcpListener, member: ConsumerHandle) -> io::Result<oneshot::Sender<()>> {
    let routes: axum::Router = router("", &Dashboard::new([member]));
    let server = axum::serve(tokio::net::TcpListener::from_std(listener.try_clone()?)?, routes);
    let (serving, ended) = oneshot::channel();
    actix::spawn(server.with_graceful_shutdown(async { ended.await.unwrap_or_default() }).into_future());
    Ok(serving)
}
