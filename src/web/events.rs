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
    let mut events =
        response(StatusCode::OK, "text/event-stream", Body::Stream(Box::pin(stream_of(dashboard.clone()))));
    // nginx would buffer the events
    events.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    events
}

enum Next {
    Picture,
    Changes(broadcast::Receiver<Bytes>),
    End,
}

/// Sends the full state, then changes. A page that falls behind gets the full state again.
fn stream_of(dashboard: Dashboard) -> impl Stream<Item = Result<Bytes, Infallible>> {
    // an open stream would delay the server's graceful stop
    let ended = Box::pin(async { Signals::already_handled().next().await });
    stream::unfold((dashboard, ended, Next::Picture), |(dashboard, mut ended, next)| async move {
        let (event, next) = tokio::select! {
            _ = &mut ended => (None, Next::End),
            it = step(&dashboard, next) => it,
        };
        event.map(|event| (Ok(event), (dashboard, ended, next)))
    })
}

async fn step(dashboard: &Dashboard, next: Next) -> (Option<Bytes>, Next) {
    match next {
        Next::Picture => picture(dashboard).await,
        Next::Changes(mut changes) => match changes.recv().await {
            Ok(change) => (Some(change), Next::Changes(changes)),
            Err(RecvError::Lagged(_)) => picture(dashboard).await,
            Err(RecvError::Closed) => (None, Next::End),
        },
        Next::End => (None, Next::End),
    }
}

async fn picture(dashboard: &Dashboard) -> (Option<Bytes>, Next) {
    let follow = Follow { peers: dashboard.peer_client() };
    // sending fails if the actor's arbiter has stopped
    let Ok(following) = dashboard.history.send(follow).await else { return (None, Next::End) };
    let mut event = Bytes::from_static(RETRY.as_bytes()).to_vec();
    event.extend_from_slice(&following.picture);
    match following.changes {
        Some(changes) => (Some(event.into()), Next::Changes(changes)),
        None => {
            event.extend_from_slice(b"event: ended\ndata: {}\n\n");
            (Some(event.into()), Next::End)
        }
    }
}
