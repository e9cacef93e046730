//! Mounts the routes in axum.

use axum::extract::OriginalUri;
use axum::routing::{get, post};
use axum::{Router, body};
use http::HeaderMap;

use super::Dashboard;
use super::response::Body;
use super::routes::{self, Mounted, Request};

/// Builds the routes for axum under `path`, such as `/troupe`, or `""` for the server's root. Add them to
/// your own router with [`Router::merge`]. That router answers other paths and methods, without the
/// dashboard's access control.
///
/// The router also works under [`Router::nest`]. If `path` is then empty, axum does not route the prefix with
/// a trailing slash, so the prefix redirects to `index.html` below it.
pub fn router<S: Clone + Send + Sync + 'static>(path: &str, dashboard: &Dashboard) -> Router<S> {
    mount(path, routes::all(path, dashboard), dashboard)
}

/// Builds only `/livez`, `/readyz` and `/healthz` for axum under `path`. They need no token and report no
/// names or reasons.
pub fn probe_router<S: Clone + Send + Sync + 'static>(path: &str, dashboard: &Dashboard) -> Router<S> {
    mount(path, routes::probes(), &dashboard.without_details())
}

fn mount<S>(path: &str, routes: Vec<Mounted>, dashboard: &Dashboard) -> Router<S>
where
    S: Clone + Send + Sync + 'static,
{
    let absolute_path = format!("/{}", path.trim_start_matches('/'));
    let prefix = absolute_path.trim_end_matches('/');
    let mut router = Router::new();

    for Mounted { subpath, route } in routes {
        let is_post = route.is_post();
        let dashboard = dashboard.clone();

        let respond = move |OriginalUri(uri): OriginalUri, headers: HeaderMap| async move {
            let mut request = Request::default();
            *request.uri_mut() = uri;
            *request.headers_mut() = headers;

            route.respond(dashboard, request).await.map(to_axum)
        };

        let handler = if is_post { post(respond) } else { get(respond) };
        router = router.route(&format!("{prefix}{subpath}"), handler);
    }

    router
}

fn to_axum(body: Body) -> body::Body {
    match body {
        Body::Whole(bytes) => body::Body::from(bytes),
        Body::Stream(stream) => body::Body::from_stream(stream),
    }
}
