//! The application's side: handlers, streams, subscriptions, listeners and shutdown.

mod delays;
mod filters;
mod handlers;
mod kinds;
mod listener;
mod modes;
mod own_actors;
mod runtimes;
mod shared_actor;
mod shutdown;
mod streams;
mod supervised_actor;
