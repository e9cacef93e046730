//! Refuses brokers of another Kafka cluster. An address can start to lead elsewhere at any time, so every
//! connection is checked before it carries a fetch, a commit or a dead letter.

use std::sync::{Arc, Mutex};

use kafka_troupe_proto::kafka::metadata::{MetadataRequest, MetadataResponse};

use super::{BrokerConnection, ConnectionError, ConnectionProblem};
use crate::base::sync::lock;

/// The first version of Metadata that reports the cluster id (Kafka 0.10.1).
const WITH_CLUSTER_ID: i16 = 2;

/// The id of the cluster that brokers must belong to, once it is known. Clones share the value.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExpectedCluster(Arc<Mutex<Option<Arc<str>>>>);

impl ExpectedCluster {
    pub(crate) fn set(&self, id: Arc<str>) {
        *lock(&self.0) = Some(id);
    }

    pub(crate) fn get(&self) -> Option<Arc<str>> {
        lock(&self.0).clone()
    }
}

impl BrokerConnection {
    /// Requests the broker's cluster id and checks it. Does nothing if no id is expected yet, if the broker
    /// is too old to report one, or if it has already reported the expected id on this connection.
    pub(super) async fn verify_cluster(&mut self) -> Result<(), ConnectionError> {
        let reports_id = self.versions.choose_for::<MetadataRequest>() >= Some(WITH_CLUSTER_ID);
        let needs_check = reports_id
            && self.options.cluster.get().is_some_and(|expected| Some(expected) != self.cluster_id);

        if needs_check {
            let response = self.call(&MetadataRequest { topics: Some(Vec::new()) }).await?;
            self.check_cluster(&response)?;
        }
        Ok(())
    }

    /// Fails if `response` names another cluster than the expected one.
    pub(crate) fn check_cluster(&mut self, response: &MetadataResponse) -> Result<(), ConnectionError> {
        self.cluster_id.clone_from(&response.cluster_id);

        match self.options.cluster.get().zip(response.cluster_id.clone()) {
            Some((expected, found)) if expected != found => {
                self.record_outcome(Err(ConnectionProblem::OtherCluster { expected, found }))
            }
            _ => Ok(()),
        }
    }
}
