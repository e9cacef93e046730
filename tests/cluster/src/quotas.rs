//! Client quotas, for brokers from 2.6 on.

use crate::{Client, ClusterError, connection::Api, wire::Writer};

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
        let mut body = Writer::default();
        body.len(1); // entities
        body.len(1); // parts of its name
        body.string("client-id");
        body.string(client_id);
        body.len(1); // changes
        body.string(key);
        body.f64(rate.unwrap_or_default().into());
        body.i8(rate.is_none().into()); // remove
        body.i8(0); // not only a validation
        self.alter(Api::ALTER_CLIENT_QUOTAS, client_id, &body.0)
    }
}
