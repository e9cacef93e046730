//! ACLs of unauthenticated clients, for brokers that have an authorizer but neither TLS nor SASL.

use crate::{
    Client, ClusterError,
    client::not_yet,
    connection::{Api, Connection, Verdict, only, text},
    poll::{Look, until},
    secure::Resource,
};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest};
use std::io;

const ANONYMOUS: &str = "User:ANONYMOUS";
const ANY_HOST: &str = "*";
/// The permission type.
const ALLOW: i8 = 3;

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
        let (kind, name) = match resource {
            Resource::Topic(name) => (2, name),
            Resource::Group(name) => (3, name),
            Resource::Cluster => (4, "kafka-cluster"),
            Resource::TransactionalId(name) => (5, name),
        };
        if allowed { self.create_acl(kind, name, operation) } else { self.delete_acl(kind, name, operation) }
    }

    fn create_acl(&self, kind: i8, name: &str, operation: Operation) -> Result<(), ClusterError> {
        let acl = AclCreation::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_principal(text(ANONYMOUS))
            .with_host(text(ANY_HOST))
            .with_operation(operation as i8)
            .with_permission_type(ALLOW);
        let request = CreateAclsRequest::default().with_creations(vec![acl]);

        self.alter(Api::CREATE_ACLS, name, |api, mut broker| {
            let result = only(broker.call(api, &request)?.results)?;
            Ok(Verdict::new(result.error_code, result.error_message))
        })
    }

    fn delete_acl(&self, kind: i8, name: &str, operation: Operation) -> Result<(), ClusterError> {
        let acl = DeleteAclsFilter::default()
            .with_resource_type_filter(kind)
            .with_resource_name_filter(Some(text(name)))
            .with_principal_filter(Some(text(ANONYMOUS)))
            .with_host_filter(Some(text(ANY_HOST)))
            .with_operation(operation as i8)
            .with_permission_type(ALLOW);
        let request = DeleteAclsRequest::default().with_filters(vec![acl]);

        self.alter(Api::DELETE_ACLS, name, |api, mut broker| {
            let result = only(broker.call(api, &request)?.filter_results)?;
            Ok(Verdict::new(result.error_code, result.error_message))
        })
    }

    /// Lets `send` ask any broker for a change that may be repeated.
    pub(crate) fn alter(
        &self,
        api: Api,
        name: &str,
        send: impl Fn(Api, Connection) -> io::Result<Verdict>,
    ) -> Result<(), ClusterError> {
        until(&format!("{} for {name}", api.name), || match send(api, self.any()?) {
            Ok(Verdict { code: 0, .. }) => Ok(Look::Done(())),
            Ok(Verdict { code, message }) => not_yet(api, name, code, message),
            Err(error) => Ok(Look::NotYet(error.to_string())),
        })
    }
}
