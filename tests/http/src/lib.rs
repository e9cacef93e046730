//! The HTTP client and the scripted server of the tests.
//!
//! Both use plain blocking sockets, because tests send requests to paused processes, and responses that are
//! invalid on purpose. The client panics if an exchange fails.

mod client;
mod server;

pub use client::{Exchange, Request, Response, get};
pub use server::{PROXY_USER, Received, Server, response};
