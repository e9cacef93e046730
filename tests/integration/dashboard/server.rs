//! Serves a dashboard as an application would.

use std::net::TcpListener;

use actix_web::dev::{ServerHandle, Service};
use actix_web::http::Uri;
use actix_web::http::header::{AUTHORIZATION, HeaderValue};
use actix_web::{App, HttpServer};
use kafka_troupe::web::{Dashboard, scope};

use crate::dashboard::fixture::Fixture;

/// What a reverse proxy strips from paths before this server sees them.
pub const STRIPPED: &str = "/behind/a/proxy";

pub struct Server {
    pub port: u16,
    pub dashboard: Dashboard,
    handle: ServerHandle,
}

impl Server {
    /// Starts on `port`, or on a free one. The dashboard gets a token, so that it shows every error. The
    /// server adds that token to the requests, as a proxy with a login of its own would.
    pub fn start(dashboard: Dashboard, port: Option<u16>) -> Self {
        let login = HeaderValue::from_static("Bearer of-the-proxy");
        Self::listen(dashboard.with_token("of-the-proxy").unwrap(), port, Some(login))
    }

    /// Serves a dashboard with only the access that the test has given it.
    pub fn without_login(dashboard: Dashboard) -> Self {
        Self::listen(dashboard, None, None)
    }

    /// `login` is added to each request that has no `Authorization`.
    pub fn listen(dashboard: Dashboard, port: Option<u16>, login: Option<HeaderValue>) -> Self {
        let port = port.unwrap_or_else(|| troupe_cluster::free_port().unwrap());
        let listener = TcpListener::bind(("127.0.0.1", port)).unwrap();
        let shown = dashboard.clone();
        let app = move || {
            let login = login.clone();
            let strip = move |mut request: actix_web::dev::ServiceRequest, service: &_| {
                if let Some(login) = &login
                    && !request.headers().contains_key(AUTHORIZATION)
                {
                    request.headers_mut().insert(AUTHORIZATION, login.clone());
                }

                let path = request.uri().to_string();
                if let Some(rest) = path.strip_prefix(STRIPPED) {
                    let uri: Uri = rest.parse().unwrap();
                    request.match_info_mut().get_mut().update(&uri);
                    request.head_mut().uri = uri;
                }
                Service::call(service, request)
            };
            App::new().wrap_fn(strip).service(scope("/ops/troupe", &shown))
        };
        let server = HttpServer::new(app).workers(1).disable_signals().listen(listener).unwrap().run();
        let handle = server.handle();
        actix::spawn(server);
        Self { port, dashboard, handle }
    }

    pub fn url(&self, path: &str) -> String {
        format!("http://127.0.0.1:{}{path}", self.port)
    }

    pub fn page(&self) -> String {
        self.url("/ops/troupe/")
    }

    pub async fn stop(self) {
        self.dashboard.close();
        self.handle.stop(true).await;
    }
}

pub fn serve(systems: impl IntoIterator<Item = Fixture>) -> Server {
    Server::start(Dashboard::new(systems.into_iter().map(Fixture::source)), None)
}
