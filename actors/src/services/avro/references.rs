//! Fetches the schemas that a schema refers to.

use std::collections::BTreeSet;

use kafka_troupe_proto::avro::Schema;
use serde_json::Value;

use crate::clients::schema_registry::{MAX_BYTES, Problem, RegistryClient, context_of, escaped};

/// The most references of a schema, direct or not.
const MAX_REFERENCES: usize = 256;
/// The longest chain of references.
const MAX_DEPTH: usize = 32;

/// Parses a schema in the registry's JSON form, with the schemas that it refers to. As in Confluent's clients, a reference
/// without a context has that of the schema's `subject`.
pub(super) async fn parse(client: &RegistryClient, schema: &Value) -> Result<Schema, Problem> {
    let mut walk = Walk { client, chain: Vec::new(), names: BTreeSet::new(), texts: Vec::new(), bytes: 0 };
    walk.visit(schema).await?;
    Schema::parse(&walk.texts).map_err(|why| Problem::Refused(format!("the schema is not valid Avro: {why}")))
}

struct Walk<'c> {
    client: &'c RegistryClient,
    /// The references from the root to the current schema.
    chain: Vec<String>,
    /// The types that have been fetched. As in Confluent's clients, the first version of a type is used everywhere.
    names: BTreeSet<String>,
    /// The finished schemas, each after its references.
    texts: Vec<String>,
    bytes: usize,
}

impl Walk<'_> {
    async fn visit(&mut self, schema: &Value) -> Result<(), Problem> {
        let refused = |why: String| Err(Problem::Refused(why));
        if let Some(other) = schema["schemaType"].as_str().filter(|it| *it != "AVRO") {
            return refused(format!("the schema is {other:.20?}, not Avro"));
        }
        let text = schema["schema"].as_str().unwrap_or_default();
        self.bytes += text.len();
        if self.bytes > MAX_BYTES {
            return refused(format!("the schema and its references exceed {MAX_BYTES} bytes"));
        }
        let context = context_of(schema["subject"].as_str().unwrap_or_default());
        for reference in schema["references"].as_array().into_iter().flatten() {
            let (Some(subject), Some(version)) =
                (reference["subject"].as_str(), reference["version"].as_i64())
            else {
                return refused("a reference has no subject or no version".to_owned());
            };
            let subject = if context_of(subject).is_empty() {
                format!("{context}{subject}")
            } else {
                subject.to_owned()
            };
            let link = format!("{subject:.200?} version {version}");
            if self.chain.contains(&link) {
                return refused(format!("the references are cyclic: {} -> {link}", self.chain.join(" -> ")));
            }
            if !self.names.insert(reference["name"].as_str().unwrap_or(&link).to_owned()) {
                continue;
            }
            if self.chain.len() >= MAX_DEPTH || self.names.len() > MAX_REFERENCES {
                return refused(format!(
                    "the schema has over {MAX_REFERENCES} references, or a chain of over {MAX_DEPTH}"
                ));
            }
            // a version that was deleted softly is still needed for the records that use it
            let path = format!("/subjects/{}/versions/{version}?deleted=true", escaped(&subject));
            let referred = match self.client.request_patiently(&path, None).await {
                Err(Problem::NotFound(why)) => {
                    return refused(format!("its reference to {link} is missing: {why}"));
                }
                other => other?,
            };
            self.chain.push(link);
            Box::pin(self.visit(&referred)).await?;
            self.chain.pop();
        }
        self.texts.push(text.to_owned());
        Ok(())
    }
}
