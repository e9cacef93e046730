//! Mounts the routes in actix-web.

use actix_web::body::BoxBody;
use actix_web::dev::ServiceRequest;
use actix_web::http::StatusCode;
use actix_web::middleware::{DefaultHeaders, Next, from_fn};
use actix_web::{HttpRequest, HttpResponse, Scope, guard, web};
use http::HeaderValue;
use http::header::{ACCEPT, AUTHORIZATION, HOST, ORIGIN};

use super::Dashboard;
use super::access::{REQUESTED_WITH, SEC_FETCH_SITE};
use super::peers::PASSED_ON;
use super::response::{Body, HEADERS, Response};
use super::routes::{self, Mounted, Request};

/// Builds the routes for actix-web under `path`, such as `/troupe`, or `""` for the server's root.
pub fn scope(path: &str, dashboard: &Dashboard) -> Scope {
    // Other paths in the scope reach the app's default service, behind the same access control.
    let access = dashboard.access.clone();
    let admit = move |request: ServiceRequest, next: Next<BoxBody>| {
        let refusal = access.refusal(&from_actix(request.request()));
        async move {
            match refusal {
                Some(refusal) => Ok(request.into_response(to_actix(refusal))),
                None => next.call(request).await,
            }
        }
    };

    let mut headers = DefaultHeaders::new();
    for (name, value) in HEADERS {
        headers = headers.add((name.as_str(), value));
    }

    let other_paths = web::scope("").wrap(from_fn(admit)).wrap(headers);
    mount(path, routes::all(path, dashboard), dashboard).service(other_paths)
}

/// Builds only `/livez`, `/readyz` and `/healthz` for actix-web under `path`. They need no token and report
/// no names or reasons.
pub fn probe_scope(path: &str, dashboard: &Dashboard) -> Scope {
    mount(path, routes::probes(), &dashboard.without_details())
}

fn mount(path: &str, routes: Vec<Mounted>, dashboard: &Dashboard) -> Scope {
    let mut scope = web::scope(path.trim_end_matches('/'));

    for Mounted { subpath, route } in routes {
        // Some probes use HEAD.
        let methods = if route.is_post() {
            guard::Any(guard::Post())
        } else {
            guard::Any(guard::Get()).or(guard::Head())
        };

        let dashboard = dashboard.clone();
        let respond = move |request: HttpRequest| {
            let response = route.clone().respond(dashboard.clone(), from_actix(&request));
            async { to_actix(response.await) }
        };

        scope = scope.route(&subpath, web::route().guard(methods).to(respond));
    }

    scope
}

/// Copies what the routes read. actix-web has the types of an older `http` crate.
pub(super) fn from_actix(request: &HttpRequest) -> Request {
    let mut copy = Request::default();
    *copy.uri_mut() = request.uri().to_string().parse().unwrap_or_default();

    for name in [ACCEPT, AUTHORIZATION, HOST, ORIGIN, SEC_FETCH_SITE, PASSED_ON, REQUESTED_WITH] {
        let values = request.headers().get_all(name.as_str());
        for value in values.filter_map(|value| HeaderValue::from_bytes(value.as_bytes()).ok()) {
            copy.headers_mut().append(&name, value);
        }
    }

    copy
}

pub(super) fn to_actix(response: Response) -> HttpResponse {
    let (head, body) = response.into_parts();
    let status = StatusCode::from_u16(head.status.as_u16()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);

    let mut response = HttpResponse::build(status);
    for (name, value) in &head.headers {
        response.append_header((name.as_str(), value.as_bytes()));
    }

    match body {
        Body::Whole(bytes) => response.body(bytes),
        Body::Stream(stream) => response.streaming(stream),
    }
}
