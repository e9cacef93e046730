//! Client quotas, for brokers from 2.6 on.

use crate::connection::{Api, Verdict, only, text};
use crate::{Client, ClusterError};
use kafka_protocol::messages::AlterClientQuotasRequest;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};

impl Client {
    /// Limits the bytes per second that each broker accepts from a client id, or with `None` removes the limit.
    ///
    /// Brokers apply it shortly afterwards. They average over 10 to 11 s, so an idle client may first send the bytes of
    /// 10 s at once.
    ///
    /// # Errors
    /// [`ClusterError::Kafka`] if the rate is refused; [`ClusterError::TimedOut`] if no broker responds for a minute.
    pub fn set_produce_quota(&self, client_id: &str, rate: Option<u32>) -> Result<(), ClusterError> {
        self.set_quota(client_id, "producer_byte_rate", rate)
    }

    /// As [`Client::set_produce_quota`], for the bytes per second that each broker sends to a client id.
    ///
    /// # Errors
    /// Those of [`Client::set_produce_quota`].
    pub fn set_fetch_quota(&self, client_id: &str, rate: Option<u32>) -> Result<(), ClusterError> {
        self.set_quota(client_id, "consumer_byte_rate", rate)
    }

    fn set_quota(&self, client_id: &str, key: &str, rate: Option<u32>) -> Result<(), ClusterError> {
        let client =
            EntityData::default().with_entity_type(text("client-id")).with_entity_name(Some(text(client_id)));
        let change = OpData::default()
            .with_key(text(key))
            .with_value(rate.unwrap_or_default().into())
            .with_remove(rate.is_none());
        let entry = EntryData::default().with_entity(vec![client]).with_ops(vec![change]);
        let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);

        self.alter(Api::ALTER_CLIENT_QUOTAS, client_id, |api, mut broker| {
            let result = only(broker.call(api, &request)?.entries)?;
            Ok(Verdict::new(result.error_code, result.error_message))
        })
    }
}
