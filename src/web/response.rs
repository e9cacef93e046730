//! The responses of the routes, in types that belong to no server.

use std::convert::Infallible;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderName, HeaderValue, StatusCode};
use serde::Serialize;

/// Forbids external resources, inline code, form submission and framing by other origins.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src \
                      'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'self'";

/// The headers of every response.
pub(super) const HEADERS: [(HeaderName, &str); 4] = [
    (CONTENT_SECURITY_POLICY, POLICY),
    (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (REFERRER_POLICY, "no-referrer"),
    (CACHE_CONTROL, "no-store"),
];

pub(super) const JSON: &str = "application/json";

pub(super) type Response = http::Response<Body>;

pub(super) enum Body {
    Whole(Bytes),
    Stream(BoxStream<'static, Result<Bytes, Infallible>>),
}

/// A response with the headers that every route sends.
pub(super) fn response(status: StatusCode, kind: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;

    let headers = [(CONTENT_TYPE, kind)].into_iter().chain(HEADERS);
    response.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

pub(super) fn ok(kind: &'static str, body: impl Into<Bytes>) -> Response {
    response(StatusCode::OK, kind, Body::Whole(body.into()))
}

pub(super) fn json(status: StatusCode, value: &impl Serialize) -> Response {
    match serde_json::to_vec(value) {
        Ok(body) => response(status, JSON, Body::Whole(body.into())),
        Err(why) => error(StatusCode::INTERNAL_SERVER_ERROR, &why.to_string()),
    }
}

pub(super) fn error(status: StatusCode, why: &str) -> Response {
    let body = serde_json::json!({ "error": why }).to_string();
    response(status, JSON, Body::Whole(body.into()))
}
