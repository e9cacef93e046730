//! Fetches the schemas that a schema refers to. Every request goes to the registry, whatever a reference is called.

use std::collections::BTreeSet;

use kafka_troupe_proto::input::excerpt;
use serde_json::Value;

use super::{Flaw, Format, MAX_QUOTED_BYTES, ParsedSchema};
use crate::clients::schema_registry::{MAX_BYTES, Problem, RegistryClient, context_of, escaped};

/// The most references of a schema, direct or not.
const MAX_REFERENCES: usize = 256;
/// The longest chain of references.
const MAX_DEPTH: usize = 32;

/// The text of a schema, and those of the schemas that it refers to.
pub(crate) struct Sources {
    /// The format of all of them.
    pub(crate) format: Format,
    /// The schema itself.
    pub(crate) root: Source,
    /// The schemas that it refers to, directly or not. Each comes after its own references.
    #[cfg_attr(
        not(any(feature = "avro", feature = "json-schema", feature = "protobuf")),
        expect(dead_code, reason = "a title needs none")
    )]
    pub(crate) references: Vec<Source>,
}

/// The text of one schema.
pub(crate) struct Source {
    /// What other schemas call it: an Avro type, the path of a Protobuf import, or the URL of a `$ref`. The root has no name.
    #[cfg_attr(
        not(any(feature = "json-schema", feature = "protobuf")),
        expect(dead_code, reason = "Avro names its own types")
    )]
    pub(crate) name: String,
    /// The text that was registered.
    pub(crate) text: String,
    /// The names of its own references.
    #[cfg_attr(not(feature = "json-schema"), expect(dead_code, reason = "only a `$ref` is relative"))]
    pub(crate) refers_to: Vec<String>,
}

/// Parses a schema in the registry's JSON form. Fetches its references if `S` needs them.
pub(super) async fn load<S: ParsedSchema>(client: &RegistryClient, schema: &Value) -> Result<S, Problem> {
    let has_references = references_of(schema).next().is_some();
    let with_references =
        has_references && S::needs_references(schema["schema"].as_str().unwrap_or_default());

    let sources = fetch(client, schema, S::FORMAT, with_references).await?;
    parse(sources)
}

pub(super) fn parse<S: ParsedSchema>(sources: Sources) -> Result<S, Problem> {
    let format = sources.format;
    S::parse(sources).map_err(|flaw| match flaw {
        Flaw::Invalid(why) => invalid(format, &why),
        #[cfg(any(feature = "json-schema", feature = "protobuf"))]
        Flaw::Unusable(why) => Problem::Refused(why),
    })
}

pub(super) fn invalid(format: Format, why: &str) -> Problem {
    Problem::Refused(format!("the schema is not valid {format}: {why}"))
}

/// Collects the texts of a schema in the registry's JSON form, which must have the `wanted` format.
pub(super) async fn fetch(
    client: &RegistryClient,
    schema: &Value,
    wanted: Option<Format>,
    with_references: bool,
) -> Result<Sources, Problem> {
    let format = format_of(schema, wanted)?;

    let mut walk =
        Walk { client, format, chain: Vec::new(), names: BTreeSet::new(), finished: Vec::new(), bytes: 0 };
    let root = walk.source("", schema)?;
    if with_references {
        walk.visit_references(schema).await?;
    }

    Ok(Sources { format, root, references: walk.finished })
}

fn format_of(schema: &Value, wanted: Option<Format>) -> Result<Format, Problem> {
    Format::of(schema, wanted)
        .map_err(|other_format| Problem::Refused(format!("the schema is {other_format}")))
}

/// A depth-first walk over the references of a schema.
struct Walk<'c> {
    client: &'c RegistryClient,
    format: Format,
    /// The references from the root to the current schema.
    chain: Vec<String>,
    /// The names that have been fetched. As in Confluent's clients, the first version of a name is used everywhere.
    names: BTreeSet<String>,
    /// The finished schemas, each after its references.
    finished: Vec<Source>,
    /// The length of all texts so far.
    bytes: usize,
}

impl Walk<'_> {
    /// Takes the text of one schema, and counts it towards the limit.
    fn source(&mut self, name: &str, schema: &Value) -> Result<Source, Problem> {
        let text = schema["schema"].as_str().unwrap_or_default();
        self.bytes += text.len();
        if self.bytes > MAX_BYTES {
            return Err(Problem::Refused(format!("the schema and its references exceed {MAX_BYTES} bytes")));
        }

        let names = references_of(schema).filter_map(|reference| reference["name"].as_str());
        Ok(Source {
            name: name.to_owned(),
            text: text.to_owned(),
            refers_to: names.map(str::to_owned).collect(),
        })
    }

    async fn visit_references(&mut self, schema: &Value) -> Result<(), Problem> {
        let refused = |why: String| Err(Problem::Refused(why));
        let context = context_of(schema["subject"].as_str().unwrap_or_default());

        for reference in references_of(schema) {
            let (Some(subject), Some(version)) =
                (reference["subject"].as_str(), reference["version"].as_i64())
            else {
                return refused("a reference has no subject or no version".to_owned());
            };

            // As in Confluent's clients, a reference without a context has that of the schema's subject.
            let subject = if context_of(subject).is_empty() {
                format!("{context}{subject}")
            } else {
                subject.to_owned()
            };

            let link = format!("{subject:?} version {version}");
            if self.chain.contains(&link) {
                return refused(format!("the references are cyclic: {} -> {link}", self.chain.join(" -> ")));
            }

            let name = reference["name"].as_str().unwrap_or(&link).to_owned();
            let is_new = self.names.insert(name.clone());
            if !is_new {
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
                    return refused(format!(
                        "its reference to {} is missing: {why}",
                        excerpt(&link, 2 * MAX_QUOTED_BYTES)
                    ));
                }
                other => other?,
            };
            format_of(&referred, Some(self.format))?;
            let source = self.source(&name, &referred)?;

            self.chain.push(link);
            Box::pin(self.visit_references(&referred)).await?;
            self.chain.pop();

            self.finished.push(source);
        }
        Ok(())
    }
}

fn references_of(schema: &Value) -> impl Iterator<Item = &Value> {
    schema["references"].as_array().into_iter().flatten()
}
