//! Resolves each `$ref` among the schemas that the registry has given, and nowhere else.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use jsonschema::{Draft, Retrieve, Uri, uri};
use kafka_troupe_proto::input::excerpt;
use kafka_troupe_proto::json_schema::{DEFAULT_BASE, standard_reference, standardize};
use serde_json::Value;

use crate::services::schema_registry::{MAX_QUOTED_BYTES, Source, Sources};

/// A schema and those that it refers to.
pub(super) struct Documents {
    pub(super) root: Value,
    /// The URI against which the root's references are resolved.
    pub(super) base: Uri<String>,
    pub(super) draft: Draft,
    pub(super) references: References,
}

/// The referenced schemas, by the absolute URIs of their `$ref`s.
#[derive(Clone)]
pub(super) struct References(Arc<BTreeMap<String, Arc<Value>>>);

impl Documents {
    /// Parses all schemas. The name of a reference is a URL, which may be relative to the schema that has the
    /// reference. For example, `money.json` in a schema whose `$id` is `https://shop.example/order.json` is
    /// `https://shop.example/money.json`.
    pub(super) fn parse(sources: &Sources) -> Result<Self, String> {
        let mut root = parse_document(&sources.root.text)?;
        standardize(&mut root, DEFAULT_BASE);

        // Confluent's clients assume draft 7 for a schema without `$schema`.
        let draft = Draft::Draft7.detect(&root);
        if draft == Draft::Unknown {
            let dialect = excerpt(root["$schema"].as_str().unwrap_or_default(), MAX_QUOTED_BYTES);
            return Err(format!("its $schema is {dialect:?}; use draft 4, 6, 7, 2019-09 or 2020-12"));
        }

        let default_base = uri::from_str(DEFAULT_BASE).map_err(|error| error.to_string())?;
        let base = base_of(&root, draft, &default_base)?;

        let mut uris_by_name = BTreeMap::new();
        locate_references(&sources.root, &base, &mut uris_by_name)?;

        // In this order, each schema comes after all that refer to it.
        let mut by_uri = BTreeMap::new();
        for source in sources.references.iter().rev() {
            let name = excerpt(&source.name, MAX_QUOTED_BYTES);
            let mut document =
                parse_document(&source.text).map_err(|why| format!("its reference {name:?}: {why}"))?;

            let uris = uris_by_name.remove(source.name.as_str()).unwrap_or_default();
            let Some(first_uri) = uris.first() else { continue };

            standardize(&mut document, first_uri.as_str());
            locate_references(source, &base_of(&document, draft, first_uri)?, &mut uris_by_name)?;

            let document = Arc::new(document);
            for uri in uris {
                by_uri.insert(uri.into_string(), Arc::clone(&document));
            }
        }

        Ok(Self { root, base, draft, references: References(Arc::new(by_uri)) })
    }
}

/// Parses the text of a schema. The parser refuses text that is nested more than 127 deep.
fn parse_document(text: &str) -> Result<Value, String> {
    match serde_json::from_str(text) {
        Ok(document @ (Value::Object(_) | Value::Bool(_))) => Ok(document),
        Ok(_) => Err("it must be an object or a boolean".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Adds the URI of each reference of `source`.
fn locate_references<'s>(
    source: &'s Source,
    base: &Uri<String>,
    uris_by_name: &mut BTreeMap<&'s str, Vec<Uri<String>>>,
) -> Result<(), String> {
    for name in &source.refers_to {
        let uri = resolve(base, &standard_reference(name, base.as_str()))?;
        uris_by_name.entry(name).or_default().push(uri);
    }
    Ok(())
}

/// Returns the URI against which the references of a schema are resolved: its `$id`, or else the URI by which
/// it was found.
fn base_of(document: &Value, default_draft: Draft, found_at: &Uri<String>) -> Result<Uri<String>, String> {
    match default_draft.detect(document).id_of(document) {
        Some(id) => resolve(found_at, id),
        None => Ok(found_at.clone()),
    }
}

/// Returns the absolute URI of a whole schema.
fn resolve(base: &Uri<String>, reference: &str) -> Result<Uri<String>, String> {
    let mut absolute = uri::resolve_against(&base.borrow(), reference).map_err(|error| error.to_string())?;
    absolute.set_fragment(None);
    Ok(absolute)
}

/// This replaces the crate's own retriever, which reads files and URLs if any crate of the application
/// enables those features.
impl Retrieve for References {
    fn retrieve(&self, uri: &Uri<String>) -> Result<Value, Box<dyn Error + Send + Sync>> {
        const ADVICE: &str = "Troupe fetches schemas only from the registry; register that schema, and name \
                              it with `.reference(..)`";

        let document = self.0.get(uri.as_str()).ok_or(ADVICE)?;
        Ok(Value::clone(document))
    }
}
