//! Records whose schemas have an encryption rule.

use kafka_troupe::avro::Avro;
use kafka_troupe::decoder::{Json, Protobuf};
use kafka_troupe::schema_registry::OnEncryption;
use kafka_troupe::testkit::{MemoryRegistry, TestRecord};
use serde_json::{Value, json};

use super::framed;
use crate::avro::formats::decoded;
use crate::harness::*;

const WARNING: &str = "rule \"pii\", and Troupe does not decrypt, so what it reads is ciphertext";

/// What the decoder of one format makes of two good payloads and of an encrypted one, and how often it warns.
struct Outcome {
    good: Vec<String>,
    encrypted: String,
    warnings: usize,
}

/// Returns an outcome for each format.
async fn outcomes(rule_set: &Value, choice: OnEncryption) -> Vec<Outcome> {
    let registry = MemoryRegistry::new();

    let records = |schema_type: &str, schema: &str, indexes: &[u8], good: &[u8]| {
        let schema = json!({ "schemaType": schema_type, "schema": schema, "ruleSet": rule_set });
        let id = registry.insert("orders-value", &schema);
        [good, good, b"\xff\x13\x07"]
            .map(|payload| TestRecord::value(framed(id, &[indexes, payload].concat())))
    };
    let of_avro = records("AVRO", "\"long\"", &[], &[14]);
    let of_protobuf = records("PROTOBUF", "package google.protobuf; message Int64Value {}", &[0], &[8, 7]);
    let of_json = records("JSON", "{}", &[], b"7");

    vec![
        outcome(Avro::<i64>::new(&registry.client()).on_encryption(choice), of_avro).await,
        outcome(Protobuf::<i64>::new().checked(&registry.client()).on_encryption(choice), of_protobuf).await,
        outcome(Json::<i64>::new().checked_without_title(&registry.client()).on_encryption(choice), of_json)
            .await,
    ]
}

async fn outcome(
    decoder: impl kafka_troupe::decoder::Decoder<Output = i64>,
    records: [TestRecord; 3],
) -> Outcome {
    let (log, _guard) = Log::begin();

    let mut good = decoded(decoder, records).await;
    let encrypted = good.pop().unwrap();
    Outcome { good, encrypted, warnings: log.count(WARNING) }
}

fn rule_sets() -> [Value; 2] {
    [
        json!({ "domainRules": [{ "type": "CEL" }, { "name": "pii", "type": "ENCRYPT" }] }),
        json!({ "encodingRules": [{ "name": "pii", "type": "ENCRYPT_PAYLOAD" }], "enableAt": "CLIENT" }),
    ]
}

#[test]
fn by_default_no_decoder_gives_ciphertext_to_its_handler() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        let [rule_set, _] = rule_sets();
        let record = |schema_type: &str, schema: &str, after_id: &[u8]| {
            let schema = json!({ "schemaType": schema_type, "schema": schema, "ruleSet": rule_set });
            [TestRecord::value(framed(registry.insert("orders-value", &schema), after_id))]
        };
        let of_avro = record("AVRO", "\"string\"", b"\x08c2Vj");
        let of_protobuf =
            record("PROTOBUF", "package google.protobuf; message StringValue {}", b"\0\n\x04c2Vj");
        let of_json = record("JSON", "{}", b"\"c2Vj\"");

        let client = registry.client();
        let outcomes = [
            decoded(Avro::<String>::new(&client), of_avro).await,
            decoded(Protobuf::<String>::new().checked(&client), of_protobuf).await,
            decoded(Json::<String>::new().checked_without_title(&client), of_json).await,
        ];
        for outcome in outcomes.concat() {
            assert_mentions(&outcome, &["stopped: ", "rule \"pii\"", "OnEncryption::StopIfUndecodable"]);
        }
    });
}

#[test]
fn a_decoder_that_stops_only_at_an_undecodable_payload_warns_once() {
    kafka_troupe::testkit::run(async {
        for rule_set in rule_sets() {
            for Outcome { good, encrypted, warnings } in
                outcomes(&rule_set, OnEncryption::StopIfUndecodable).await
            {
                assert_eq!((good, warnings), (vec!["7".to_owned(); 2], 1));
                assert_mentions(
                    &encrypted,
                    &["stopped: ", "rule \"pii\"", "OnEncryption::ApplyFailurePolicy"],
                );
            }
        }
    });
}

#[test]
fn a_decoder_can_stop_at_every_such_record_or_apply_the_failure_policy() {
    kafka_troupe::testkit::run(async {
        for rule_set in rule_sets() {
            for Outcome { good, encrypted, .. } in outcomes(&rule_set, OnEncryption::Stop).await {
                for outcome in good.iter().chain([&encrypted]) {
                    assert_mentions(outcome, &["stopped: ", "rule \"pii\""]);
                }
            }

            for Outcome { good, encrypted, warnings } in
                outcomes(&rule_set, OnEncryption::ApplyFailurePolicy).await
            {
                assert_eq!((good, warnings), (vec!["7".to_owned(); 2], 1));
                assert!(
                    encrypted.starts_with("value with") && encrypted.contains("rule \"pii\""),
                    "{encrypted}"
                );
            }
        }
    });
}

#[test]
fn a_rule_that_clients_do_not_run_is_ignored() {
    kafka_troupe::testkit::run(async {
        let disabled = json!({ "domainRules": [{ "name": "pii", "type": "ENCRYPT", "disabled": true }] });
        let of_gateway =
            json!({ "domainRules": [{ "name": "pii", "type": "ENCRYPT" }], "enableAt": "GATEWAY" });

        for rule_set in [disabled, of_gateway] {
            for Outcome { good, encrypted, warnings } in outcomes(&rule_set, OnEncryption::Stop).await {
                assert_eq!((good, warnings), (vec!["7".to_owned(); 2], 0));
                assert!(encrypted.starts_with("value with") && !encrypted.contains("pii"), "{encrypted}");
            }
        }
    });
}

#[test]
fn a_record_of_another_type_is_undecodable_under_a_rule_too() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        let [rule_set, _] = rule_sets();
        registry
            .insert("orders-value", &json!({ "schemaType": "JSON", "schema": "{}", "ruleSet": rule_set }));

        let orders = Json::<i64>::new().checked(&registry.client(), "Order");
        let orders = orders.on_encryption(OnEncryption::StopIfUndecodable);
        let outcomes = decoded(orders, [TestRecord::value(framed(1, b"7"))]).await;
        assert!(outcomes[0].starts_with("value with schema id 1: the schema has no title"), "{outcomes:?}");
    });
}

#[test]
fn many_other_warnings_do_not_hide_the_one_of_a_rule() {
    kafka_troupe::testkit::run(async {
        let (log, _guard) = Log::begin();
        let registry = MemoryRegistry::new();
        let [rule_set, _] = rule_sets();

        let records = (0..=1001).map(|title| {
            let mut schema =
                json!({ "schemaType": "JSON", "schema": json!({ "title": title.to_string() }).to_string() });
            if title == 1001 {
                schema["ruleSet"] = rule_set.clone();
            }

            // each context is searched separately, which keeps the registry in memory quick
            TestRecord::value(framed(registry.insert(&format!(":.c{title}:t{title}-value"), &schema), b"7"))
                .header("kafka_original-topic", format!("t{title}"))
        });

        let titles = Json::one_of(&registry.client()).otherwise(str::len);
        decoded(titles.on_encryption(OnEncryption::StopIfUndecodable), records).await;
        assert_eq!((log.count("no case has the title"), log.count(WARNING)), (1000, 1));
    });
}

#[test]
fn ciphertext_that_starts_like_a_prefix_is_recognized_by_its_header() {
    kafka_troupe::testkit::run(async {
        let [_, rule_set] = rule_sets();

        for (schema_type, schema, indexes) in
            [("JSON", "{}", &[][..]), ("PROTOBUF", "message Other {}", &[0])]
        {
            let registry = MemoryRegistry::new();
            let mut version = json!({ "schemaType": schema_type, "schema": schema });
            registry.insert("orders-value", &version);
            registry.insert("avro", &json!({ "schema": "\"long\"" }));
            version["ruleSet"] = rule_set.clone();
            let id = registry.insert("orders-value", &version);

            // The key's version reads as an id of another type, of another format, of nothing, or as no id at all.
            let with_header =
                |value, id| TestRecord::value(value).header("__value_schema_id", framed(id, indexes));
            let encrypted =
                [1, 2, 9, u32::MAX].map(|key_version| with_header(framed(key_version, b"\x00\xff\x13"), id));

            // These headers were copied from other records.
            let plain = framed(1, &[indexes, b"  0 "].concat());
            let others = [with_header(plain, id), with_header(framed(1, b"\x00\xff"), 9)];

            let (client, records) = (registry.client(), encrypted.into_iter().chain(others));
            let outcomes = match schema_type {
                "JSON" => decoded(Json::one_of(&client).otherwise(|_| "other"), records).await,
                _ => decoded(Protobuf::one_of(&client).otherwise(|_| "other"), records).await,
            };

            for outcome in &outcomes[..4] {
                assert_mentions(
                    outcome,
                    &["stopped: value with schema id 3", "the ENCRYPT_PAYLOAD rule \"pii\""],
                );
            }
            assert_eq!(outcomes[4..], ["\"other\""; 2]);
        }
    });
}
