//! A schema registry in memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use crate::base::sync::lock;
use crate::clients::schema_registry::{RegistryClient, context_of};
use crate::services::schema_registry::Registry;

/// The default of `max.schemas.per.subject`.
const DEFAULT_CAPACITY: usize = 1000;

// The values of `error_code` in a response of the REST API with the status 404.
const PATH_NOT_FOUND: u32 = 404;
const SUBJECT_NOT_FOUND: u32 = 40401;
const VERSION_NOT_FOUND: u32 = 40402;
const SCHEMA_NOT_FOUND: u32 = 40403;

/// A subject without a context prefix, which selects the default context.
const UNQUALIFIED_SUBJECT: &str = "";

/// A schema registry in memory, for tests. Clones share its content. It holds Avro, Protobuf and JSON
/// schemas. Requires the feature `testkit`, and `registry` or a format that includes it.
///
/// Give the application a [`client`](Self::client), and encode the test's records with the encoders of
/// `Registry::subject`. It checks no compatibility between the versions of a subject.
///
/// As on Confluent's server, a subject such as `:.eu:orders-value` is in the context `.eu`, and each context
/// counts its ids from 1.
#[derive(Clone, Debug, Default)]
pub struct MemoryRegistry(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The schemas in the registry's JSON form, by the prefix of their context. The first of each has id 1.
    contexts: BTreeMap<String, Vec<Value>>,
    /// The ids of each subject's versions.
    subjects: BTreeMap<String, Vec<usize>>,
    /// The HTTP status with which every request fails.
    failure: Option<u16>,
    latency: Duration,
    requests: Vec<String>,
}

impl MemoryRegistry {
    /// Creates an empty registry.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a new client with an empty cache, like that of a process that has just started.
    pub fn client(&self) -> Registry {
        self.client_with_capacity(DEFAULT_CAPACITY)
    }

    /// Like [`client`](Self::client), with this value of `max.schemas.per.subject`.
    pub fn client_with_capacity(&self, schemas: usize) -> Registry {
        let this = self.clone();
        let answer = move |path: &str, body: Option<&Value>| {
            let mut state = lock(&this.0);
            let response = state.answer(path, body);
            tokio::time::sleep(state.latency).map(move |()| response).boxed()
        };

        Registry::new(RegistryClient::InMemory(Arc::new(answer)), schemas.max(1), None)
    }

    /// Adds a version to a subject without any check, and returns its id. `schema` has the JSON form of the
    /// REST API: the text in `schema`, and optionally `schemaType`, `references` and `ruleSet`.
    pub fn insert(&self, subject: &str, schema: &Value) -> u32 {
        lock(&self.0).insert(subject, schema) as u32
    }

    /// The GUID of the schema with this id in the default context, for a record's header.
    pub fn guid(&self, id: u32) -> [u8; 16] {
        u128::from(id).to_be_bytes()
    }

    /// Answers every request with this HTTP status, such as 503 for an outage, until it is set to `None`.
    pub fn fail_with(&self, status: Option<u16>) {
        lock(&self.0).failure = status;
    }

    /// Delays each response.
    pub fn set_latency(&self, latency: Duration) {
        lock(&self.0).latency = latency;
    }

    /// The requests so far, such as `GET /schemas/ids/1`. The parameter `subject` is left out.
    pub fn requests(&self) -> Vec<String> {
        lock(&self.0).requests.clone()
    }
}

impl State {
    /// Returns the HTTP status and the body of the response. A request with a body is a POST.
    fn answer(&mut self, path: &str, body: Option<&Value>) -> (u16, Value) {
        let (path, subject_hint) = path.split_once("?subject=").unwrap_or((path, ""));
        let method = if body.is_some() { "POST" } else { "GET" };
        self.requests.push(format!("{method} {path}"));

        if let Some(status) = self.failure {
            return (status, Value::Null);
        }

        let without_query = path.split('?').next().unwrap_or_default();
        let encoded_segments = without_query.split('/').skip(1);
        let decoded: Vec<_> =
            encoded_segments.map(|part| percent_decode_str(part).decode_utf8_lossy()).collect();
        let segments: Vec<&str> = decoded.iter().map(AsRef::as_ref).collect();

        match self.route(&segments, subject_hint, body) {
            Ok(response) => (200, response),
            Err(code) => (404, json!({ "error_code": code, "message": "not found" })),
        }
    }

    /// Serves an endpoint of Confluent's REST API. Returns the body of the response, or its `error_code`.
    fn route(&mut self, segments: &[&str], subject_hint: &str, body: Option<&Value>) -> Result<Value, u32> {
        // An id or a GUID that is no number becomes 0, which no schema has.
        match (segments, body) {
            // The hint selects the context of the id.
            (["schemas", "ids", id], None) => {
                let id = id.parse().unwrap_or(0);
                let in_subject =
                    self.search(subject_hint, SCHEMA_NOT_FOUND, |_, ids| ids.contains(&id).then_some(id));
                in_subject.or_else(|_| self.schema_response(UNQUALIFIED_SUBJECT, id))
            }
            (["schemas", "guids", guid], None) => {
                let id = usize::from_str_radix(&guid.replace('-', ""), 16).unwrap_or(0);
                self.schema_response(UNQUALIFIED_SUBJECT, id)
            }
            // This registers a schema.
            (["subjects", subject, "versions"], Some(schema)) => {
                let id = self.insert(subject, schema);
                self.schema_response(subject, id)
            }
            // This only looks a schema up.
            (["subjects", subject], Some(schema)) => {
                self.search(subject, SCHEMA_NOT_FOUND, |subject, ids| {
                    self.id_of(subject, schema).filter(|id| ids.contains(id))
                })
            }
            (["subjects", subject, "versions", version], None) => {
                self.search(subject, VERSION_NOT_FOUND, |_, ids| {
                    let version = if *version == "latest" { ids.len() } else { version.parse().ok()? };
                    ids.get(version.checked_sub(1)?).copied()
                })
            }
            _ => Err(PATH_NOT_FOUND),
        }
    }

    /// Returns the response for the id that `choose` picks from a subject's ids. A subject without a context
    /// is tried in each context, beginning with the default one.
    ///
    /// Fails with the code `missing` if the subject exists but `choose` picks nothing.
    fn search(
        &self,
        subject: &str,
        missing: u32,
        choose: impl Fn(&str, &[usize]) -> Option<usize>,
    ) -> Result<Value, u32> {
        let qualified = self.contexts.keys().map(|context| format!("{context}{subject}"));
        let mut code = SUBJECT_NOT_FOUND;

        for subject in std::iter::once(subject.to_owned()).chain(qualified) {
            let Some(ids) = self.subjects.get(&subject) else { continue };
            if let Some(id) = choose(&subject, ids) {
                return self.schema_response(&subject, id);
            }
            code = missing;
        }
        Err(code)
    }

    /// The response for an id in the context of `subject`.
    fn schema_response(&self, subject: &str, id: usize) -> Result<Value, u32> {
        let schemas = self.contexts.get(context_of(subject)).ok_or(SCHEMA_NOT_FOUND)?;
        let index = id.checked_sub(1).ok_or(SCHEMA_NOT_FOUND)?;

        let mut schema = schemas.get(index).ok_or(SCHEMA_NOT_FOUND)?.clone();
        schema["id"] = id.into();
        schema["subject"] = subject.into();
        Ok(schema)
    }

    /// Finds a schema in the context of `subject`.
    fn id_of(&self, subject: &str, schema: &Value) -> Option<usize> {
        let wanted = identity(schema);
        let schemas = self.contexts.get(context_of(subject))?;
        let index = schemas.iter().position(|stored| identity(stored) == wanted)?;
        Some(index + 1)
    }

    /// Makes a schema a version of `subject`, unless it is one. Equal schemas of one context share their id.
    fn insert(&mut self, subject: &str, schema: &Value) -> usize {
        let id = match self.id_of(subject, schema) {
            Some(id) => id,
            None => {
                let schemas = self.contexts.entry(context_of(subject).to_owned()).or_default();
                schemas.push(schema.clone());
                schemas.len()
            }
        };

        let versions = self.subjects.entry(subject.to_owned()).or_default();
        if !versions.contains(&id) {
            versions.push(id);
        }
        id
    }
}

/// Returns what makes two schemas the same. The white space of Avro and JSON Schema does not matter.
fn identity(schema: &Value) -> Value {
    let text = schema["schema"].as_str().unwrap_or_default();

    // An Avro schema may have comments, which JSON does not allow.
    #[cfg(feature = "avro")]
    let text = &kafka_troupe_proto::avro::compact(text).unwrap_or_else(|_| text.to_owned());

    json!({
        "schema": serde_json::from_str(text).unwrap_or_else(|_| schema["schema"].clone()),
        "schemaType": schema["schemaType"].as_str().unwrap_or("AVRO"),
        "references": schema["references"].as_array().cloned().unwrap_or_default(),
        "ruleSet": schema["ruleSet"],
    })
}
