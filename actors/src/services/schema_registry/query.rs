//! Asks a registry for the schema of a record.

use kafka_troupe_proto::producer::is_topic_name;
use serde_json::Value;

use super::Part;
use crate::clients::schema_registry::{Problem, RegistryClient, escaped};
use crate::data::record::Record;
use crate::data::record::decoder::schema_id::SchemaId;

/// What identifies a schema in a registry.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Query {
    pub(super) id: SchemaId,
    /// A number is unique only in its context, which the registry finds by the subject. A GUID needs none.
    subject: Option<String>,
    /// The id is a GUID in a prefix. Any junk that starts with a byte 1 looks like that, so the first denial
    /// makes the record undecodable.
    pub(super) is_doubtful: bool,
}

impl Query {
    pub(super) fn new(id: SchemaId, topic: &str, part: Part, is_in_prefix: bool) -> Self {
        match id {
            SchemaId::Number(_) => Self { id, subject: Some(format!("{topic}-{part}")), is_doubtful: false },
            SchemaId::Guid(_) => Self { id, subject: None, is_doubtful: is_in_prefix },
        }
    }

    /// Makes the attempt that follows `denials` denials in a row.
    pub(super) async fn ask(&self, client: &RegistryClient, denials: u32) -> Result<Value, Problem> {
        let Some(subject) = &self.subject else { return self.ask_by_guid(client).await };
        let path = format!("/schemas/ids/{}", self.id.text());

        // The producer may name its subjects in another way. Confluent's server then looks in the default
        // context, but it denies the id if the URL names a context. Every second attempt therefore omits the
        // subject.
        if denials % 2 == 1 {
            return client.request(&path, None).await;
        }

        match client.request(&format!("{path}?subject={}", escaped(subject)), None).await {
            // The client may be allowed to read only the producer's subject.
            Err(Problem::Declined(why, 400 | 403)) => {
                let schema = client.request(&path, None).await?;
                tracing::warn!(
                    id = %self.id,
                    subject,
                    why,
                    "fetched a schema without its subject, so no other context was searched"
                );
                Ok(schema)
            }
            other => other,
        }
    }

    async fn ask_by_guid(&self, client: &RegistryClient) -> Result<Value, Problem> {
        match client.request(&format!("/schemas/guids/{}", self.id.text()), None).await {
            Err(Problem::Declined(why, status)) if self.is_doubtful => {
                // A 404 comes from a registry without GUIDs, or from a proxy without a backend. Only the
                // registry gives a verdict on a numeric id.
                if status == 404 {
                    client.request("/schemas/ids/1", None).await?;
                }
                Err(Problem::NotFound(why))
            }
            other => other,
        }
    }
}

/// The topic for which a record was encoded. This is the topic of [`Record::origin`], without its
/// allocations.
#[inline]
pub(super) fn original_topic(record: &Record) -> &str {
    let origins = record
        .headers()
        .filter(|header| matches!(header.key, b"kafka_dlt-original-topic" | b"kafka_original-topic"));

    let named = origins.last().and_then(|header| str::from_utf8(header.value?).ok());
    named.filter(|name| is_topic_name(name)).unwrap_or_else(|| record.topic())
}
