//! ACLs of unauthenticated clients, for brokers that have an authorizer but neither TLS nor SASL.

use crate::{
    Client, ClusterError,
    client::not_yet,
    connection::Api,
    poll::{Look, until},
    secure::Resource,
    wire::{Reader, Writer},
};

/// What an ACL allows.
#[derive(Clone, Copy, Debug)]
pub enum Operation {
    /// Fetching, joining and committing.
    Read = 3,
    /// Producing.
    Write = 4,
    /// Creating the topic.
    Create = 5,
    /// Deleting the topic.
    Delete = 6,
    /// Adding partitions.
    Alter = 7,
    /// Reading metadata and committed offsets.
    Describe = 8,
    /// Reading the configuration.
    DescribeConfigs = 10,
}

impl Client {
    /// Creates or deletes an ACL that allows anonymous clients an operation. Brokers apply it shortly afterwards.
    ///
    /// # Errors
    /// [`ClusterError::Kafka`] without an authorizer; [`ClusterError::TimedOut`] if no broker responds for a minute.
    pub fn set_acl(
        &self,
        resource: Resource<'_>,
        operation: Operation,
        allowed: bool,
    ) -> Result<(), ClusterError> {
        let api = if allowed { Api::CREATE_ACLS } else { Api::DELETE_ACLS };
        let (kind, name) = match resource {
            Resource::Topic(name) => (2, name),
            Resource::Group(name) => (3, name),
            Resource::Cluster => (4, "kafka-cluster"),
            Resource::TransactionalId(name) => (5, name),
        };
        let mut body = Writer::default();
        body.len(1);
        body.i8(kind);
        body.string(name);
        body.i8(3); // a literal name
        body.string("User:ANONYMOUS");
        body.string("*"); // any host
        body.i8(operation as i8);
        body.i8(3); // allow
        self.alter(api, name, &body.0)
    }

    /// Sends any broker a change that may be repeated, and whose response has one result.
    pub(crate) fn alter(&self, api: Api, name: &str, body: &[u8]) -> Result<(), ClusterError> {
        until(&format!("{} for {name}", api.name), || {
            let result = self.any()?.call(api, body).and_then(|response| {
                let mut response = Reader(&response);
                response.i32()?; // throttle time
                response.i32()?; // one result
                Ok((response.i16()?, response.string()?))
            });
            match result {
                Ok((0, _)) => Ok(Look::Done(())),
                Ok((code, message)) => not_yet(api, name, code, message),
                Err(error) => Ok(Look::NotYet(error.to_string())),
            }
        })
    }
}
