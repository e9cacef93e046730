//! A schema registry in memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use crate::base::sync::lock;
use crate::clients::schema_registry::RegistryClient;
use crate::services::avro::Registry;

/// A schema registry in memory, for tests. Clones share its content. Requires the features `testkit` and `avro`.
///
/// Give the application a [`client`](Self::client), and encode the test's records with
/// [`Registry::subject`](crate::avro::Registry::subject). It checks no compatibility between the versions of a subject.
#[derive(Clone, Debug, Default)]
pub struct MemoryRegistry(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The schemas in the registry's JSON form. The first has id 1.
    schemas: Vec<Value>,
    /// The ids of each subject's versions.
    subjects: BTreeMap<String, Vec<usize>>,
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
        self.client_with_capacity(1000)
    }

    /// Like [`client`](Self::client), with this value of `max.schemas.per.subject`.
    pub fn client_with_capacity(&self, schemas: usize) -> Registry {
        let this = self.clone();
        let answer = move |path: &str, body: Option<&Value>| {
            let mut state = lock(&this.0);
            let (answer, latency) = (state.answer(path, body), state.latency);
            tokio::time::sleep(latency).map(move |()| answer).boxed()
        };
        Registry::new(RegistryClient::InMemory(Arc::new(answer)), schemas.max(1), None)
    }

    /// Adds a version to a subject without any check, and returns its id. `schema` has the JSON form of the REST API: the
    /// text in `schema`, and optionally `schemaType` and `references`.
    pub fn insert(&self, subject: &str, schema: &Value) -> u32 {
        lock(&self.0).insert(subject, schema) as u32
    }

    /// The GUID of the schema with this id, for a record's header.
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

    /// The requests so far, such as `GET /schemas/ids/1`.
    pub fn requests(&self) -> Vec<String> {
        lock(&self.0).requests.clone()
    }
}

impl State {
    fn answer(&mut self, path: &str, body: Option<&Value>) -> (u16, Value) {
        self.requests.push(format!("{} {path}", if body.is_some() { "POST" } else { "GET" }));
        if let Some(status) = self.failure {
            return (status, Value::Null);
        }
        let path = path.split('?').next().unwrap_or_default().split('/').skip(1);
        let path: Vec<_> = path.map(|part| percent_decode_str(part).decode_utf8_lossy()).collect();
        let found = match (&path.iter().map(AsRef::as_ref).collect::<Vec<_>>()[..], body) {
            (["schemas", "ids", id], None) => id.parse().map_err(|_| 40403),
            (["schemas", "guids", guid], None) => {
                usize::from_str_radix(&guid.replace('-', ""), 16).map_err(|_| 40403)
            }
            (["subjects", subject, "versions"], Some(schema)) => Ok(self.insert(subject, schema)),
            (["subjects", subject, ..], _) if !self.subjects.contains_key(*subject) => Err(40401),
            (["subjects", subject], Some(schema)) => {
                self.id_of(schema).filter(|id| self.subjects[*subject].contains(id)).ok_or(40403)
            }
            (["subjects", subject, "versions", version], None) => {
                let versions = &self.subjects[*subject];
                let version = if *version == "latest" { Some(versions.len()) } else { version.parse().ok() };
                version.and_then(|it| versions.get(it.checked_sub(1)?)).copied().ok_or(40402)
            }
            _ => Err(404),
        };
        match found.and_then(|id: usize| Ok((id, self.schemas.get(id.wrapping_sub(1)).ok_or(40403)?))) {
            Ok((id, schema)) => {
                let mut schema = schema.clone();
                schema["id"] = id.into();
                (200, schema)
            }
            Err(code) => (404, json!({ "error_code": code, "message": "not found" })),
        }
    }

    /// Finds a schema, whatever its white space.
    fn id_of(&self, schema: &Value) -> Option<usize> {
        let content = |it: &Value| {
            let text = it["schema"].as_str().and_then(|text| serde_json::from_str(text).ok());
            (
                text.unwrap_or_else(|| it["schema"].clone()),
                it["references"].as_array().cloned().unwrap_or_default(),
            )
        };
        let wanted = content(schema);
        self.schemas.iter().position(|it| content(it) == wanted).map(|index| index + 1)
    }

    fn insert(&mut self, subject: &str, schema: &Value) -> usize {
        let id = self.id_of(schema).unwrap_or_else(|| {
            self.schemas.push(schema.clone());
            self.schemas.len()
        });
        let versions = self.subjects.entry(subject.to_owned()).or_default();
        if !versions.contains(&id) {
            versions.push(id);
        }
        id
    }
}
