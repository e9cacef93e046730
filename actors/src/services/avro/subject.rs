//! Finds or registers a subject's schema for an encoder.

use kafka_troupe_proto::avro::{Schema, compact};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::{AvroError, Encoder, Registry, references};
use crate::clients::schema_registry::{Problem, context_of, escaped};

const LATEST: &str = "/versions/latest";

/// A subject of a registry, from [`Registry::subject`]. Its async methods try again only if the registry asks for that, as
/// with HTTP 429, so call them when the application starts. Troupe cannot encrypt, so they fail with [`AvroError::Schema`]
/// if the subject has an encryption rule.
#[derive(Clone, Debug)]
#[must_use = "call look_up, register or latest to get an encoder"]
pub struct Subject {
    registry: Registry,
    name: String,
    references: Vec<Value>,
}

impl Registry {
    /// Names the subject of an [`Encoder`]. By default, Confluent's clients use `<topic>-value` and `<topic>-key`.
    pub fn subject(&self, name: impl Into<String>) -> Subject {
        Subject { registry: self.clone(), name: name.into(), references: Vec::new() }
    }
}

impl Subject {
    /// Lets the schema use the type with the full name `name`, which a version of another subject defines.
    pub fn reference(mut self, name: &str, subject: &str, version: u32) -> Self {
        self.references.push(json!({ "name": name, "subject": subject, "version": version }));
        self
    }

    /// Returns an encoder for `schema`, which must be a version of this subject. The registry is not changed.
    ///
    /// # Errors
    /// [`AvroError::NotFound`] if the subject lacks the schema, [`AvroError::Schema`] if the schema is invalid, or
    /// [`AvroError::Unavailable`].
    pub async fn look_up(self, schema: &str) -> Result<Encoder, AvroError> {
        let found = self.open("look up the schema", |it| it.find(without_byte_order_mark(schema))).await;
        found.map_err(|error| match error {
            AvroError::NotFound(why) => {
                AvroError::NotFound(format!("{why}; register the schema, or call `register`"))
            }
            other => other,
        })
    }

    /// Returns an encoder for `schema`, and registers it as a new version unless the subject has it.
    ///
    /// # Errors
    /// [`AvroError::Schema`] if the schema is invalid or incompatible with the subject, or [`AvroError::Unavailable`].
    pub async fn register(self, schema: &str) -> Result<Encoder, AvroError> {
        self.open("register the schema", |it| it.add(without_byte_order_mark(schema))).await
    }

    /// Returns an encoder for the version that is the subject's latest now.
    ///
    /// # Errors
    /// [`AvroError::NotFound`] if the subject does not exist, [`AvroError::Schema`] if its schema is not Avro, or
    /// [`AvroError::Unavailable`].
    pub async fn latest(self) -> Result<Encoder, AvroError> {
        self.open("fetch the latest schema", Self::find_latest).await
    }

    /// Runs `find` on the registry's thread, and makes an encoder of the version that it returns.
    async fn open<F>(self, action: &str, find: impl FnOnce(Self) -> F) -> Result<Encoder, AvroError>
    where
        F: Future<Output = Result<(Value, Schema), Problem>> + Send + 'static,
    {
        let context = format!("cannot {action} of subject {:?} at {}", self.name, self.registry.0.client);
        let (registry, found) = (self.registry.clone(), find(self));
        let opened = registry.spawn(async move {
            let (version, schema) = found.await?;
            refuse_encryption(&version)?;
            let id = version["id"].as_u64().and_then(|id| u32::try_from(id).ok());
            let id = id.ok_or_else(|| Problem::Unavailable("the response has no schema id".to_owned()))?;
            Ok(Encoder::new(id, schema))
        });
        let opened = opened.await.unwrap_or_else(|error| Err(Problem::Refused(error.to_string())));
        opened.map_err(|problem| AvroError::of(problem, &context))
    }

    async fn find_latest(self) -> Result<(Value, Schema), Problem> {
        let version = self.request(LATEST, None).await?;
        let schema = references::parse(&self.registry.0.client, &version).await?;
        Ok((version, schema))
    }

    async fn find(self, text: String) -> Result<(Value, Schema), Problem> {
        let (compact, mut schema) = self.parse(&text, &self.name).await?;
        self.check_latest().await?;
        let version = match self.find_verbatim(&text, &compact).await? {
            Some(version) => version,
            None => self.request("", Some(&compact)).await?,
        };
        // in another context, the references name other schemas
        if let Some(found) = version["subject"].as_str().filter(|it| context_of(it) != context_of(&self.name))
        {
            schema = self.parse(&text, found).await?.1;
        }
        Ok((version, schema))
    }

    async fn add(self, text: String) -> Result<(Value, Schema), Problem> {
        let (compact, schema) = self.parse(&text, &self.name).await?;
        self.check_latest().await?;
        let text = match self.find_verbatim(&text, &compact).await {
            Ok(None) => compact,
            Ok(Some(_)) | Err(Problem::Declined(_, 403)) => text,
            Err(problem) => return Err(problem),
        };
        let version = self.request("/versions", Some(&text)).await?;
        // a response with only the id does not show the rules that the registry has added
        if version["schema"].is_null() {
            self.check_latest().await?;
        }
        Ok((version, schema))
    }

    /// Returns the compact text and the schema, with references in the context of `subject`.
    async fn parse(&self, text: &str, subject: &str) -> Result<(String, Schema), Problem> {
        let text =
            compact(text).map_err(|why| Problem::Refused(format!("the schema is not valid Avro: {why}")))?;
        let given = json!({ "subject": subject, "schema": text, "references": self.references });
        Ok((text, references::parse(&self.registry.0.client, &given).await?))
    }

    /// Finds a version that was registered with its white space. To Apicurio, the compact text is another schema.
    async fn find_verbatim(&self, text: &str, compact: &str) -> Result<Option<Value>, Problem> {
        if text == compact || serde_json::from_str::<IgnoredAny>(text).is_err() {
            return Ok(None);
        }
        match self.request("", Some(text)).await {
            Err(Problem::NotFound(_)) => Ok(None),
            other => other.map(Some),
        }
    }

    /// Checks the rules of the latest version. A new version would inherit them, and an older one would evade them.
    async fn check_latest(&self) -> Result<(), Problem> {
        match self.request(LATEST, None).await {
            Ok(version) => refuse_encryption(&version),
            // a client may be allowed only to write
            Err(Problem::NotFound(_) | Problem::Declined(_, 403)) => Ok(()),
            Err(problem) => Err(problem),
        }
    }

    /// Sends a GET, or a POST of `schema`, to a path below the subject.
    async fn request(&self, path: &str, schema: Option<&str>) -> Result<Value, Problem> {
        let path = format!("/subjects/{}{path}", escaped(&self.name));
        let body = schema.map(|it| json!({ "schema": it, "references": self.references }));
        self.registry.0.client.request_patiently(&path, body.as_ref()).await
    }
}

fn without_byte_order_mark(text: &str) -> String {
    text.trim_start_matches('\u{feff}').to_owned()
}

/// Fails if a version has a rule by which Confluent's serializers encrypt.
fn refuse_encryption(version: &Value) -> Result<(), Problem> {
    let set = &version["ruleSet"];
    if matches!(set["enableAt"].as_str(), Some("GATEWAY" | "SERVER" | "NONE")) {
        return Ok(());
    }
    for rule in ["domainRules", "encodingRules"].iter().filter_map(|it| set[it].as_array()).flatten() {
        let kind = rule["type"].as_str().unwrap_or_default().to_ascii_uppercase();
        if matches!(&*kind, "ENCRYPT" | "ENCRYPT_PAYLOAD") && rule["disabled"] != true {
            return Err(Problem::Refused(format!(
                "it has the {kind} rule {}, but Troupe would write plain text; use one of Confluent's serializers, or \
                 disable the rule",
                rule["name"]
            )));
        }
    }
    Ok(())
}
