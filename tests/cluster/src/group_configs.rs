//! The settings of a group, for brokers from 4.0 on.

use crate::{
    Client, ClusterError,
    connection::{Api, Connection},
    poll::{Look, until},
    wire::{Reader, Writer},
};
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
        let mut body = naming(group);
        body.len(settings.len());
        for (key, value) in settings {
            body.string(key);
            body.i8(0); // set
            body.string(value);
        }
        body.i8(0); // not only a validation
        self.alter(Api::INCREMENTAL_ALTER_CONFIGS, group, &body.0)?;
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

/// The start of a request whose only resource is the group.
fn naming(group: &str) -> Writer {
    let mut body = Writer::default();
    body.len(1);
    body.i8(GROUP);
    body.string(group);
    body
}

/// All keys and values of the group, as one broker knows them.
fn describe(address: &str, group: &str) -> io::Result<Vec<(String, String)>> {
    let mut body = naming(group);
    body.i32(-1); // all keys
    body.i8(0); // no synonyms
    let response = Connection::open(address)?.call(Api::DESCRIBE_CONFIGS, &body.0)?;
    let mut response = Reader(&response);
    response.i32()?; // throttle time
    response.i32()?; // one result
    let (code, message) = (response.i16()?, response.string()?);
    if code != 0 {
        return Err(io::Error::other(format!("error code {code} {message}")));
    }
    response.i8()?; // resource type
    response.string()?; // group
    response.vec(|entry| {
        let setting = (entry.string()?, entry.string()?);
        entry.i8()?; // read-only
        entry.i8()?; // source
        entry.i8()?; // sensitive
        entry.i32()?; // no synonyms
        Ok(setting)
    })
}
