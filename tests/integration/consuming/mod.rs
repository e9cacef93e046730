//! The application's side: handlers, streams, subscriptions and shutdown.

mod filters;
mod handlers;
mod shutdown;
mod streams;
