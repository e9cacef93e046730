//! TLS, SASL and ACLs against real servers. Kafka's Java consumer judges whether a client file should work.

mod cluster;
mod support;
mod tls;
