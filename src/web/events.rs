//! `/events`: server-sent events, one connection for each open page.

use std::convert::Infallible;

use bytes::Bytes;
use futures_util::stream::{self, Stream};
use http::{HeaderValue, StatusCode};
use kafka_troupe_actors::Signals;
use tokio::sync::broadcast::{self, error::RecvError};

use super::Dashboard;
use super::history::Follow;
use super::response::{Body, Response, response};

/// The browser's reconnection delay.
const RETRY: &str = "retry: 2000\n\n";

pub(super) fn events(dashboard: &Dashboard) -> Response {
    let body = Body::Stream(Box::pin(stream_of(dashboard.clone())));
    let mut events = response(StatusCode::OK, "text/event-stream", body);

    // Otherwise nginx would buffer the events.
    events.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    events
}

/// What a page gets next.
enum Next {
    Picture,
    Changes(broadcast::Receiver<Bytes>),
    End,
}

/// An event for a page, and what follows it.
struct Step {
    event: Bytes,
    next: Next,
}

/// Sends the full state, then changes. A page that falls behind gets the full state again.
fn stream_of(dashboard: Dashboard) -> impl Stream<Item = Result<Bytes, Infallible>> {
    // A shutdown signal of the process ends the stream, because an open stream would delay the server's
    // graceful stop.
    let signal = Box::pin(async { Signals::already_handled().next().await });

    stream::unfold((dashboard, signal, Next::Picture), |(dashboard, mut signal, next)| async move {
        let Step { event, next } = tokio::select! {
            _ = &mut signal => return None,
            step = take_step(&dashboard, next) => step?,
        };
        Some((Ok(event), (dashboard, signal, next)))
    })
}

/// `None` ends the stream.
async fn take_step(dashboard: &Dashboard, next: Next) -> Option<Step> {
    match next {
        Next::Picture => picture(dashboard).await,
        Next::Changes(mut changes) => match changes.recv().await {
            Ok(event) => Some(Step { event, next: Next::Changes(changes) }),
            Err(RecvError::Lagged(_)) => picture(dashboard).await,
            Err(RecvError::Closed) => None,
        },
        Next::End => None,
    }
}

/// The step that sends the full state. `None` if the history actor has stopped.
async fn picture(dashboard: &Dashboard) -> Option<Step> {
    let following = loop {
        let follow = Follow { peers: dashboard.peer_client() };
        let mut following = dashboard.history().send(follow).await.ok()?;

        // A process that was frozen would report the health from before that.
        match &mut following.changes {
            Some(changes) if following.is_outdated => _ = changes.recv().await,
            _ => break following,
        }
    };

    let mut event = RETRY.as_bytes().to_vec();
    event.extend_from_slice(&following.picture);

    let next = match following.changes {
        Some(changes) => Next::Changes(changes),
        None => {
            event.extend_from_slice(b"event: ended\ndata: {}\n\n");
            Next::End
        }
    };
    Some(Step { event: event.into(), next })
}
