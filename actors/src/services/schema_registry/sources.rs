//! Fetches the schemas that a schema refers to. Every request goes to the registry, whatever a reference is
//! called.

use std::collections::BTreeMap;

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
    pub(crate) references: Vec<Source>,
    /// Describes the first name for which the references have two versions. `references` has the first.
    pub(crate) conflict: Option<String>,
    /// After a conflict: the references with the last version of each name, unless they are past a limit.
    pub(crate) last_versions: Option<Vec<Source>>,
    /// Describes the first reference that was left out, because the registry no longer has it.
    missing: Option<String>,
}

/// The text of one schema.
pub(crate) struct Source {
    /// What other schemas call it: an Avro type, the path of a Protobuf import, or the URL of a `$ref`. The
    /// root has no name.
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

/// Which references of a schema are fetched.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum References {
    Unneeded,
    IfPresent,
    Required,
}

/// The order in which a walk visits the references of each schema. Of two versions of one name, it takes the
/// one that it meets first.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    /// Takes the first version, as Confluent's Java client does.
    Listed,
    /// Takes the last version, as `_resolve_named_schema` of Confluent's Python client does.
    Reversed,
}

/// Parses a schema in the registry's JSON form. Fetches its references if `S` needs them.
#[cfg(any(feature = "avro", feature = "json-schema", feature = "protobuf"))]
pub(super) async fn load<S: ParsedSchema>(client: &RegistryClient, schema: &Value) -> Result<S, Problem> {
    parse(needed_by::<S>(client, schema).await?)
}

/// Collects the texts that `S` needs of a schema in the registry's JSON form.
pub(super) async fn needed_by<S: ParsedSchema>(
    client: &RegistryClient,
    schema: &Value,
) -> Result<Sources, Problem> {
    let has_references = references_of(schema).next().is_some();
    let text = schema["schema"].as_str().unwrap_or_default();
    let references = if !has_references || !S::needs_references(text) {
        References::Unneeded
    } else if S::TOLERATES_MISSING_REFERENCES {
        References::IfPresent
    } else {
        References::Required
    };

    let mut sources = fetch(client, schema, S::FORMAT, references).await?;
    if S::READS_BOTH_VERSIONS && sources.conflict.is_some() {
        sources.last_versions = match walk(client, schema, S::FORMAT, references, Order::Reversed).await {
            Ok(reversed) => Some(reversed.references),
            Err(Problem::Refused(_)) => None,
            Err(problem) => return Err(problem),
        };
    }
    Ok(sources)
}

pub(super) fn parse<S: ParsedSchema>(mut sources: Sources) -> Result<S, Problem> {
    let format = sources.format;
    let missing = sources.missing.take();

    S::parse(sources).map_err(|flaw| match flaw {
        Flaw::Invalid(why) => missing.map_or_else(|| invalid(format, &why), Problem::Refused),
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
    references: References,
) -> Result<Sources, Problem> {
    walk(client, schema, wanted, references, Order::Listed).await
}

async fn walk(
    client: &RegistryClient,
    schema: &Value,
    wanted: Option<Format>,
    references: References,
    order: Order,
) -> Result<Sources, Problem> {
    let format = format_of(schema, wanted)?;

    let mut walk = Walk {
        client,
        format,
        references,
        order,
        chain: Vec::new(),
        links: BTreeMap::new(),
        conflict: None,
        missing: None,
        finished: Vec::new(),
        bytes: 0,
    };
    let root = walk.source("", schema)?;
    if references != References::Unneeded {
        walk.visit_references(schema).await?;
    }

    let Walk { finished, conflict, missing, .. } = walk;
    Ok(Sources { format, root, references: finished, conflict, last_versions: None, missing })
}

fn format_of(schema: &Value, wanted: Option<Format>) -> Result<Format, Problem> {
    Format::of(schema, wanted)
        .map_err(|other_format| Problem::Refused(format!("the schema is {other_format}")))
}

/// A depth-first walk over the references of a schema.
struct Walk<'c> {
    client: &'c RegistryClient,
    format: Format,
    references: References,
    order: Order,
    /// The references from the root to the current schema.
    chain: Vec<String>,
    /// The subject and the version of each name so far. The first one is used everywhere.
    links: BTreeMap<String, String>,
    conflict: Option<String>,
    missing: Option<String>,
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

    /// Returns whether the name of a reference is new, and notes a conflict if it has had another version.
    fn add_name(&mut self, name: &str, link: &str) -> bool {
        let Some(first) = self.links.get(name) else {
            self.links.insert(name.to_owned(), link.to_owned());
            return true;
        };

        if first != link && self.conflict.is_none() {
            let [name, first, link] = [name, first, link].map(|text| excerpt(text, MAX_QUOTED_BYTES));
            self.conflict = Some(format!("the schema's references give {name} as both {first} and {link}"));
        }
        false
    }

    async fn visit_references(&mut self, schema: &Value) -> Result<(), Problem> {
        let refused = |why: String| Err(Problem::Refused(why));
        let context = context_of(schema["subject"].as_str().unwrap_or_default());

        let mut references = Vec::from_iter(references_of(schema));
        if self.order == Order::Reversed {
            references.reverse();
        }

        for reference in references {
            let Some((subject, version)) = reference["subject"].as_str().zip(reference["version"].as_i64())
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
            if !self.add_name(&name, &link) {
                continue;
            }
            if self.chain.len() >= MAX_DEPTH || self.links.len() > MAX_REFERENCES {
                return refused(format!(
                    "the schema has over {MAX_REFERENCES} references, or a chain of over {MAX_DEPTH}"
                ));
            }

            let Some(referred) = self.fetch_version(&subject, version, &link).await? else { continue };
            format_of(&referred, Some(self.format))?;
            let source = self.source(&name, &referred)?;

            self.chain.push(link);
            Box::pin(self.visit_references(&referred)).await?;
            self.chain.pop();

            self.finished.push(source);
        }
        Ok(())
    }

    /// Fetches the version that a reference names. Returns `None` if the registry no longer has it, and the
    /// walk can do without. `link` describes the version in messages.
    async fn fetch_version(
        &mut self,
        subject: &str,
        version: i64,
        link: &str,
    ) -> Result<Option<Value>, Problem> {
        // A version that was deleted softly is still needed for the records that use it.
        let path = format!("/subjects/{}/versions/{version}?deleted=true", escaped(subject));
        let described = format!("its reference to {}", excerpt(link, 2 * MAX_QUOTED_BYTES));

        match self.client.request_patiently(&path, None).await {
            Ok(schema) => Ok(Some(schema)),
            Err(Problem::NotFound(why)) => {
                let why = format!("{described} is missing: {why}");
                if self.references == References::Required {
                    return Err(Problem::Refused(why));
                }

                self.missing.get_or_insert(why);
                Ok(None)
            }
            Err(Problem::Declined(why, status)) => {
                Err(Problem::Declined(format!("{described}: {why}"), status))
            }
            Err(problem) => Err(problem),
        }
    }
}

fn references_of(schema: &Value) -> impl Iterator<Item = &Value> {
    schema["references"].as_array().into_iter().flatten()
}
