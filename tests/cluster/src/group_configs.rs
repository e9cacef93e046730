//! The settings of a group, for brokers from 4.0 on.

use crate::{
    Client, ClusterError,
    connection::{Api, Connection, Verdict, only, text},
    poll::{Look, until},
};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use std::io;

/// The resource type.
const GROUP: i8 = 32;

impl Client {
    /// Changes settings of a group, such as `share.auto.offset.reset`, and waits until every live broker reports them.
    /// The group need not exist.
    ///
    /// # Errors
    /// [`ClusterError::Kafka`] if a setting is refused; [`ClusterError::TimedOut`] if they do not apply within a minute.
    pub fn set_group_config(&self, group: &str, settings: &[(&str, &str)]) -> Result<(), ClusterError> {
        let set =
            |&(key, value)| AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
        let resource = AlterConfigsResource::default()
            .with_resource_type(GROUP)
            .with_resource_name(text(group))
            .with_configs(settings.iter().map(set).collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);

        self.alter(Api::INCREMENTAL_ALTER_CONFIGS, group, |api, mut broker| {
            let result = only(broker.call(api, &request)?.responses)?;
            Ok(Verdict::new(result.error_code, result.error_message))
        })?;

        let are_in = |reported: &[(String, String)]| {
            settings.iter().all(|&(key, value)| reported.contains(&(key.to_owned(), value.to_owned())))
        };
        until(&format!("the new settings of group {group}"), || {
            for (id, address) in self.brokers()? {
                match describe(&address, group) {
                    Ok(reported) if are_in(&reported) => {}
                    other => return Ok(Look::NotYet(format!("broker {id} reports {other:?}"))),
                }
            }
            Ok(Look::Done(()))
        })
    }
}

/// All keys and values of the group, as one broker knows them.
fn describe(address: &str, group: &str) -> io::Result<Vec<(String, String)>> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(GROUP)
        .with_resource_name(text(group))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);

    let result = only(Connection::open(address)?.call(Api::DESCRIBE_CONFIGS, &request)?.results)?;
    if result.error_code != 0 {
        return Err(io::Error::other(format!("error code {} {:?}", result.error_code, result.error_message)));
    }

    let settings = result.configs.into_iter();
    Ok(settings.map(|it| (it.name.to_string(), it.value.unwrap_or_default().to_string())).collect())
}
