//! Compiles a JSON Schema, and says where a value violates it.

use std::fmt::Display;

use jsonschema::error::ValidationErrorKind;
use jsonschema::{ReferencingError, ValidationError};
use jsonschema_graph::SchemaGraph;
use kafka_troupe_proto::input::excerpt;
use serde_json::Value;

use super::documents::Documents;
use super::subschemas::Subschemas;
use crate::services::schema_registry::{Flaw, Format, ParsedSchema, Sources};

/// The most bytes of a path or of a message of the validator that an error quotes. A message may contain a
/// whole subschema.
const MAX_MESSAGE_BYTES: usize = 500;

/// A compiled schema.
pub(super) struct Validator {
    compiled: jsonschema::Validator,
    subschemas: Subschemas,
}

impl ParsedSchema for Validator {
    const FORMAT: Option<Format> = Some(Format::Json);

    fn needs_references(_text: &str) -> bool {
        true
    }

    fn parse(sources: Sources) -> Result<Self, Flaw> {
        const ADVICE: &str = "if the registry accepts this schema, write with `.json().without_validation()`";
        Self::compile(&sources).map_err(|flaw| flaw.with_advice(ADVICE))
    }
}

impl Validator {
    fn compile(sources: &Sources) -> Result<Self, Flaw> {
        let documents = Documents::parse(sources).map_err(|why| shortened(&why))?;

        // The limits come first, because compiling a schema that is past them takes long.
        let subschemas = subschemas_of(&documents)?;

        let options = jsonschema::options().with_draft(documents.draft).with_retriever(documents.references);
        let compiled = options.build(&documents.root).map_err(|error| located(&error, &error))?;
        Ok(Self { compiled, subschemas })
    }

    /// Validates a value whose text has `bytes` bytes. The error may end up in a log, so it has none of the
    /// value's data except the names of members.
    pub(super) fn validate(&self, value: &Value, bytes: usize) -> Result<(), String> {
        self.subschemas.check_nesting(value)?;
        if self.compiled.is_valid(value) {
            return Ok(());
        }

        if self.subschemas.can_explain(value, bytes)
            && let Err(error) = self.compiled.validate(value)
        {
            let deepest = deepest(&error);
            return Err(located(deepest, &deepest.masked()));
        }
        Err("the schema does not accept it, and has too many nested alternatives to say where".to_owned())
    }
}

fn subschemas_of(documents: &Documents) -> Result<Subschemas, Flaw> {
    let unresolved = |error: ReferencingError| Flaw::Unusable(shortened(&error.to_string()));

    let root = documents.draft.create_resource_ref(&documents.root);
    let builder = jsonschema::Registry::new().draft(documents.draft).retriever(documents.references.clone());
    let builder = builder.add(documents.base.as_str(), root).map_err(unresolved)?;
    let resources = builder.prepare().map_err(unresolved)?;

    let resolved = resources.resolver(documents.base.clone()).lookup("").map_err(unresolved)?;
    let graph = SchemaGraph::build(resolved).map_err(unresolved)?;

    Subschemas::within_limits(&graph).map_err(|why| Flaw::Unusable(shortened(&why)))
}

/// Finds the error that is furthest inside the value. A schema that allows null or an address fails as a
/// whole, but the path of the address's invalid city is more useful.
fn deepest<'e>(error: &'e ValidationError<'e>) -> &'e ValidationError<'e> {
    let (ValidationErrorKind::AnyOf { context } | ValidationErrorKind::OneOfNotValid { context }) =
        error.kind()
    else {
        return error;
    };

    let depth = |error: &ValidationError<'_>| error.instance_path().as_str().matches('/').count();
    let mut found = error;
    for of_alternative in context.iter().flatten() {
        let candidate = deepest(of_alternative);
        if depth(candidate) > depth(found) {
            found = candidate;
        }
    }
    found
}

/// Puts the path of an error before its message.
fn located(error: &ValidationError<'_>, message: &dyn Display) -> String {
    let message = shortened(&message.to_string());
    match error.instance_path().as_str() {
        "" => format!("at the top level: {message}"),
        path => format!("at {}: {message}", shortened(path)),
    }
}

fn shortened(text: &str) -> String {
    excerpt(text, MAX_MESSAGE_BYTES).into_owned()
}
