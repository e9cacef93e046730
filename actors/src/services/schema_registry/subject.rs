//! Finds or registers a subject's schema for an encoder.

use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::encryption::EncryptionRule;
use super::sources::References;
use super::{Format, ParsedSchema, Registry, RegistryError, sources};
use crate::clients::schema_registry::{Problem, context_of, escaped, outlasting_restart};

const LATEST: &str = "/versions/latest";
const NORMALIZED: &str = "?normalize=true";

/// A subject of a registry, from [`Registry::subject`]. It gives an encoder of Avro, or after `.protobuf()`
/// or `.json()` one of those formats.
///
/// The async methods try again for some seconds while the registry is down or busy, so call them when the
/// application starts. Troupe cannot encrypt, so they fail with [`RegistryError::Schema`] if the subject has
/// an encryption rule. That applies to the rules of the chosen version and, if the client may read it, of the
/// latest one. A rule that is added later does not affect an existing encoder.
///
/// A request is repeated up to three times while the registry is unreachable or answers with HTTP 408, 429,
/// 500, 502, 503 or 504. The pauses add up to 7 s, or follow `Retry-After` for up to 20 s each. The method
/// then fails with [`RegistryError::Unavailable`].
///
/// Avro and JSON Schema are sent without white space, and Avro without comments, unless the subject already
/// has the text as you wrote it.
#[derive(Clone, Debug)]
#[must_use = "call look_up, register or latest to get an encoder"]
pub struct Subject {
    registry: Registry,
    name: String,
    references: Vec<Value>,
}

impl Registry {
    /// Names the subject of an encoder. By default, Confluent's clients use `<topic>-value` and
    /// `<topic>-key`.
    pub fn subject(&self, name: impl Into<String>) -> Subject {
        Subject { registry: self.clone(), name: name.into(), references: Vec::new() }
    }
}

/// What an encoder keeps of its schema.
pub(crate) trait EncodingSchema: ParsedSchema {
    /// The format of the schema.
    const ENCODES: Format;

    /// Whether the encoder must use the registry's copy of a schema that the application has given.
    const USES_REGISTERED_COPY: bool = false;

    /// Returns an application's text in the form that Confluent's Java client registers. The error says why
    /// the text is not valid.
    fn compact(text: &str) -> Result<String, String> {
        Ok(text.to_owned())
    }
}

/// Which schema of a subject an encoder gets.
pub(crate) enum Wanted {
    /// The subject's latest version.
    Latest,
    /// The version with this text.
    Existing(String),
    /// The version with this text, which is added if the subject lacks it.
    Registered(String),
}

/// Says why an encoder cannot use a schema.
pub(crate) type Check<S> = Box<dyn Fn(&S) -> Result<(), String> + Send + Sync>;

/// The schema of an encoder.
pub(crate) struct Opened<S> {
    pub(crate) id: u32,
    pub(crate) schema: S,
}

/// A version of a subject.
struct Version<S> {
    /// The registry's response. After a registration, it may have only the id.
    response: Value,
    schema: S,
}

/// A schema of the application.
struct Given<S> {
    compact: String,
    schema: S,
}

impl Subject {
    /// Lets the schema use another one, which is a version of another subject. `name` is what the schema
    /// calls it: the full name of an Avro type, the path of a Protobuf import, or the URL in a `$ref` of JSON
    /// Schema.
    pub fn reference(mut self, name: &str, subject: &str, version: u32) -> Self {
        self.references.push(json!({ "name": name, "subject": subject, "version": version }));
        self
    }

    /// Finds the schema of an encoder, on the registry's thread.
    pub(crate) async fn open<S: EncodingSchema>(self, wanted: Wanted) -> Result<Opened<S>, RegistryError> {
        self.open_if(wanted, Box::new(|_| Ok(()))).await
    }

    /// Like [`open`](Self::open), for a schema that passes `check`. One that fails it is not registered.
    pub(crate) async fn open_if<S: EncodingSchema>(
        self,
        wanted: Wanted,
        check: Check<S>,
    ) -> Result<Opened<S>, RegistryError> {
        let action = match wanted {
            Wanted::Latest => "fetch the latest schema",
            Wanted::Existing(_) => "look up the schema",
            Wanted::Registered(_) => "register the schema",
        };
        let context = format!("cannot {action} of subject {:?} at {}", self.name, self.registry.0.client);
        let advice = match wanted {
            Wanted::Existing(_) if self.registry.0.client.normalizes() => {
                "; register the schema, or call `register`"
            }
            Wanted::Existing(_) => {
                "; if it was registered with normalize.schemas=true, set that property too; otherwise \
                 register the schema, or call `register`"
            }
            Wanted::Latest | Wanted::Registered(_) => "",
        };

        // A repeated registration is harmless, because the registry returns the version that it has.
        let registry = self.registry.clone();
        let task =
            registry.spawn(async move { outlasting_restart(|| self.find_version(&wanted, &check)).await });
        let opened = task.await.unwrap_or_else(|error| Err(Problem::Refused(error.to_string())));

        opened.map_err(|problem| match problem {
            Problem::Unavailable(why)
            | Problem::Down(why)
            | Problem::Busy(why, _)
            | Problem::Declined(why, _) => RegistryError::Unavailable(format!("{context}: {why}")),
            Problem::NotFound(why) => RegistryError::NotFound(format!("{context}: {why}{advice}")),
            Problem::Refused(why) => RegistryError::Schema(format!("{context}: {why}")),
        })
    }

    async fn find_version<S: EncodingSchema>(
        &self,
        wanted: &Wanted,
        check: &Check<S>,
    ) -> Result<Opened<S>, Problem> {
        let Version { response, mut schema } = match wanted {
            Wanted::Latest => self.find_latest().await?,
            Wanted::Existing(text) => self.find(without_byte_order_mark(text), check).await?,
            Wanted::Registered(text) => self.add(without_byte_order_mark(text), check).await?,
        };
        refuse_encryption(&response)?;

        let id = response["id"].as_u64().and_then(|id| u32::try_from(id).ok());
        let id = id.ok_or_else(|| Problem::Unavailable("the response has no schema id".to_owned()))?;

        let was_given = !matches!(wanted, Wanted::Latest);
        if was_given
            && S::USES_REGISTERED_COPY
            && let Some(copy) = self.registered_copy(id, response).await?
        {
            schema = copy;
        }

        check(&schema).map_err(Problem::Refused)?;
        Ok(Opened { id, schema })
    }

    async fn find_latest<S: EncodingSchema>(&self) -> Result<Version<S>, Problem> {
        let response = self.get(LATEST).await?;
        let schema = sources::load(&self.registry.0.client, &response).await?;
        Ok(Version { response, schema })
    }

    async fn find<S: EncodingSchema>(&self, text: &str, check: &Check<S>) -> Result<Version<S>, Problem> {
        let Given { compact, mut schema } = self.parse(text, &self.name).await?;
        check(&schema).map_err(Problem::Refused)?;
        self.check_latest().await?;

        let response = match self.find_verbatim(S::ENCODES, text, &compact).await? {
            Some(response) => response,
            None => match self.post("", S::ENCODES, &compact).await {
                Err(Problem::NotFound(_)) if self.registry.0.client.normalizes() => {
                    self.post(NORMALIZED, S::ENCODES, &compact).await?
                }
                other => other?,
            },
        };

        // In another context, the references name other schemas.
        if let Some(found_in) = response["subject"].as_str()
            && context_of(found_in) != context_of(&self.name)
        {
            schema = self.parse(text, found_in).await?.schema;
        }
        Ok(Version { response, schema })
    }

    async fn add<S: EncodingSchema>(&self, text: &str, check: &Check<S>) -> Result<Version<S>, Problem> {
        let Given { compact, schema } = self.parse(text, &self.name).await?;
        check(&schema).map_err(Problem::Refused)?;
        self.check_latest().await?;

        let text = match self.find_verbatim(S::ENCODES, text, &compact).await {
            Ok(None) => &compact,
            Ok(Some(_)) | Err(Problem::Declined(_, 403)) => text,
            Err(problem) => return Err(problem),
        };
        let query = if self.needs_normalizing(S::ENCODES, text).await? { NORMALIZED } else { "" };
        let response = self.post(&format!("/versions{query}"), S::ENCODES, text).await?;

        // A response with only the id does not show the rules that the registry has added.
        if response["schema"].is_null() {
            self.check_latest().await?;
        }
        Ok(Version { response, schema })
    }

    /// Whether to register a text in its normalized form. That would be a second version if the subject has
    /// it as it is.
    async fn needs_normalizing(&self, format: Format, text: &str) -> Result<bool, Problem> {
        if !self.registry.0.client.normalizes() {
            return Ok(false);
        }

        match self.post("", format, text).await {
            Ok(_) => Ok(false),
            Err(Problem::NotFound(_) | Problem::Declined(_, 403)) => Ok(true),
            Err(problem) => Err(problem),
        }
    }

    /// Parses a schema of the application, with references in the context of `subject`. All references must
    /// exist.
    async fn parse<S: EncodingSchema>(&self, text: &str, subject: &str) -> Result<Given<S>, Problem> {
        let compact = S::compact(text).map_err(|why| sources::invalid(S::ENCODES, &why))?;

        let mut given = self.body(S::ENCODES, &compact);
        given["subject"] = subject.into();
        let sources =
            sources::fetch(&self.registry.0.client, &given, S::FORMAT, References::Required).await?;

        Ok(Given { compact, schema: sources::parse(sources)? })
    }

    /// Returns the schema as the registry has stored it, or `None` if the client may only write.
    async fn registered_copy<S: EncodingSchema>(
        &self,
        id: u32,
        mut response: Value,
    ) -> Result<Option<S>, Problem> {
        let client = &self.registry.0.client;

        if response["schema"].is_null() {
            let path = format!("/schemas/ids/{id}?subject={}", escaped(&self.name));
            response = match client.request_patiently(&path, None).await {
                Ok(response) => response,
                Err(Problem::Declined(_, 403)) => return Ok(None),
                // A replica has not caught up with the registration.
                Err(Problem::NotFound(why)) => return Err(Problem::Down(why)),
                Err(problem) => return Err(problem),
            };
        }

        // The schema has the format that was sent, even if this response does not say so.
        response["schemaType"] = S::ENCODES.schema_type().into();
        sources::load(client, &response).await.map(Some)
    }

    /// Finds a version that was registered with its white space. To Apicurio, the compact text is another
    /// schema.
    async fn find_verbatim(
        &self,
        format: Format,
        text: &str,
        compact: &str,
    ) -> Result<Option<Value>, Problem> {
        if text == compact || serde_json::from_str::<IgnoredAny>(text).is_err() {
            return Ok(None);
        }

        match self.post("", format, text).await {
            Err(Problem::NotFound(_)) => Ok(None),
            other => other.map(Some),
        }
    }

    /// Checks the rules of the latest version. A new version would inherit them, and an older one would evade
    /// them.
    async fn check_latest(&self) -> Result<(), Problem> {
        match self.get(LATEST).await {
            Ok(version) => refuse_encryption(&version),
            // A client may be allowed only to write.
            Err(Problem::NotFound(_) | Problem::Declined(_, 403)) => Ok(()),
            Err(problem) => Err(problem),
        }
    }

    /// Sends a GET to a path below the subject.
    async fn get(&self, path: &str) -> Result<Value, Problem> {
        self.registry.0.client.request_patiently(&self.path(path), None).await
    }

    /// Sends a schema to a path below the subject.
    async fn post(&self, path: &str, format: Format, text: &str) -> Result<Value, Problem> {
        let body = self.body(format, text);
        self.registry.0.client.request_patiently(&self.path(path), Some(&body)).await
    }

    fn path(&self, below_subject: &str) -> String {
        format!("/subjects/{}{below_subject}", escaped(&self.name))
    }

    /// Returns a schema in the registry's JSON form.
    fn body(&self, format: Format, text: &str) -> Value {
        let mut body = json!({ "schema": text, "references": self.references });

        // Avro is the default, and registries from before the other formats reject the field.
        if format != Format::Avro {
            body["schemaType"] = format.schema_type().into();
        }
        body
    }
}

/// Returns the bytes that precede each payload: a zero byte and the schema id.
pub(crate) fn prefix(schema_id: u32) -> [u8; 5] {
    let mut prefix = [0; 5];
    prefix[1..].copy_from_slice(&schema_id.to_be_bytes());
    prefix
}

fn without_byte_order_mark(text: &str) -> &str {
    text.trim_start_matches('\u{feff}')
}

/// Fails if a version has a rule by which Confluent's serializers encrypt.
fn refuse_encryption(version: &Value) -> Result<(), Problem> {
    let Some(rule) = EncryptionRule::of(version) else { return Ok(()) };
    Err(Problem::Refused(format!(
        "it has {rule}, but Troupe would write plain text; use one of Confluent's serializers, or disable \
         the rule"
    )))
}
