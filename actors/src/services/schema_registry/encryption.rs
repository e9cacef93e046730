//! The rules by which Confluent's serializers encrypt fields or whole payloads.

use std::fmt;

use kafka_troupe_proto::input::excerpt;
use serde_json::Value;

use super::MAX_QUOTED_BYTES;

const PAYLOAD: &str = "ENCRYPT_PAYLOAD";

/// What a decoder does with a record whose schema has an `ENCRYPT` or `ENCRYPT_PAYLOAD` rule. Pass it to the
/// decoder's `on_encryption`.
///
/// Troupe does not decrypt, and cannot tell ciphertext from data that a gateway has already decrypted. So
/// such a record stops its partition by default. With another choice, the handler gets each record that can
/// be decoded, and the decoder logs one warning for each rule and topic. A rule counts only if it is enabled
/// for clients.
///
/// A payload that is all ciphertext can be valid by chance, usually as an empty Protobuf message. If a record
/// has stopped its partition, its schema stays cached, so `resume` stops it again, and `skip` gives up the
/// record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnEncryption {
    /// Only a payload that cannot be decoded stops its partition, so that the failure policy does not take
    /// the whole topic. That also holds under `as_value`.
    StopIfUndecodable,
    /// Every such record stops its partition, so that no handler gets ciphertext.
    #[default]
    Stop,
    /// A payload that cannot be decoded goes to the failure policy, like one without a rule.
    ApplyFailurePolicy,
}

/// An encryption rule that is enabled for clients.
#[derive(Clone, Debug)]
pub(super) struct EncryptionRule {
    kind: String,
    name: String,
}

impl EncryptionRule {
    /// Finds such a rule of a schema in the registry's JSON form, preferably one that encrypts whole
    /// payloads.
    pub(super) fn of(schema: &Value) -> Option<Self> {
        let rule_set = &schema["ruleSet"];
        if matches!(rule_set["enableAt"].as_str(), Some("GATEWAY" | "SERVER" | "NONE")) {
            return None;
        }

        let phases = ["domainRules", "encodingRules"].into_iter();
        let rules = phases.filter_map(|phase| rule_set[phase].as_array()).flatten();

        let encrypting = rules.filter_map(|rule| {
            let kind = rule["type"].as_str()?.to_ascii_uppercase();
            let encrypts = matches!(&*kind, "ENCRYPT" | PAYLOAD) && rule["disabled"] != true;

            let name = excerpt(rule["name"].as_str().unwrap_or_default(), MAX_QUOTED_BYTES);
            encrypts.then(|| Self { kind, name: name.into_owned() })
        });
        encrypting.min_by_key(|rule| !rule.hides_payload())
    }

    pub(super) fn hides_payload(&self) -> bool {
        self.kind == PAYLOAD
    }
}

impl fmt::Display for EncryptionRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the {} rule {:?}", self.kind, self.name)
    }
}
