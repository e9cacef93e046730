//! The web dashboard, which shows the whole group as member `a` sees it.

use std::io;

use actix_web::{App, HttpServer};
use kafka_troupe::ConsumerHandle;
use kafka_troupe::web::{Dashboard, scope};

/// Serves the dashboard on a free port until the demo exits, and returns its URL.
pub fn serve(a: ConsumerHandle) -> io::Result<String> {
    let dashboard = Dashboard::new([a]);
    let app = move || App::new().service(scope("", &dashboard));
    // Ctrl-C ends the whole demo
    let server = HttpServer::new(app).workers(1).disable_signals().bind(("127.0.0.1", 0))?;
    let address = server
        .addrs()
        .first()
        .copied()
        .ok_or_else(|| io::Error::other("the dashboard could not bind a port"))?;
    actix::spawn(server.run());
    Ok(format!("http://{address}/"))
}
