//! The web dashboard, which shows the whole group as the member in this process sees it.

use std::io;
use std::net::{SocketAddr, TcpListener};

use actix_web::dev::ServerHandle;
use actix_web::{App, HttpServer};
use kafka_troupe::ConsumerHandle;
use kafka_troupe::web::{Dashboard, scope};

/// Serves the dashboard on a free port until the demo exits.
pub struct DashboardServer {
    listener: TcpListener,
    address: SocketAddr,
    server: ServerHandle,
}

impl DashboardServer {
    pub fn start(member: ConsumerHandle) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        Ok(Self { address: listener.local_addr()?, server: serve(&listener, member)?, listener })
    }

    pub fn url(&self) -> String {
        format!("http://{}/", self.address)
    }

    /// Shows another member at the same address.
    pub async fn follow(&mut self, member: ConsumerHandle) -> io::Result<()> {
        self.server.stop(false).await;
        self.server = serve(&self.listener, member)?;
        Ok(())
    }
}

fn serve(listener: &TcpListener, member: ConsumerHandle) -> io::Result<ServerHandle> {
    let dashboard = Dashboard::new([member]);
    let app = move || App::new().service(scope("", &dashboard));
    // Ctrl-C ends the whole demo
    let server = HttpServer::new(app).workers(1).disable_signals().listen(listener.try_clone()?)?.run();
    let handle = server.handle();
    actix::spawn(server);
    Ok(handle)
}
