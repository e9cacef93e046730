//! TLS, SASL and ACLs against real servers. Kafka's Java consumer judges whether a client file should work.

mod acls;
mod broker_groups;
#[cfg(feature = "kerberos")]
mod kerberos;
mod oauth;
mod observe;
mod principals;
mod recipes;
mod sasl;
mod secrets;
mod support;
mod tls;
mod tools;
