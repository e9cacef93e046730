//! The series of handlers and of lag.

mod handlers;
mod lag;
