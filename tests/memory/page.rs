//! Uses the dashboard's routes as a browser and a scraper do.

use axum::Router;
use axum::body::{Body, BodyDataStream};
use futures_util::StreamExt as _;
use http::Request;
use tokio::task::JoinHandle;
use tower_service::Service as _;

/// A page that follows the dashboard's events until it is dropped.
pub struct Page(JoinHandle<()>);

impl Page {
    pub async fn open(routes: &Router) -> Self {
        let mut events = get(routes, "/events").await;
        let picture = events.next().await;
        assert!(picture.is_some(), "the page has got no picture");

        Self(actix::spawn(events.for_each(async |_event| {})))
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Requests a path, which must succeed.
pub async fn get(routes: &Router, path: &str) -> BodyDataStream {
    let request = Request::get(path).body(Body::empty()).unwrap();
    let response = routes.clone().call(request).await.unwrap();
    assert!(response.status().is_success(), "{path}: {}", response.status());

    response.into_body().into_data_stream()
}
