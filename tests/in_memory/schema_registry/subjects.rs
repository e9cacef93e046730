//! Contexts, rules and rate limits.

use kafka_troupe::avro::{Avro, AvroError, ReferenceVersion};
use kafka_troupe::decoder::Decoder as _;
use kafka_troupe::testkit::{MemoryRegistry, TestRecord};
use serde_json::json;

use crate::avro::formats::decoded;
use crate::avro::{Order, framed, registry_with, schema};
use crate::harness::*;

/// A record with one field.
fn record_of(field: &str) -> serde_json::Value {
    let schema = json!({ "type": "record", "name": "R", "fields": [{ "name": field, "type": "long" }] });
    json!({ "schema": schema.to_string() })
}

#[test]
fn one_id_names_another_schema_in_the_context_of_each_topic() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        for (subject, field) in
            [("shop.R", "plain"), (":.eu:orders-value", "eu"), (":.keys:orders-key", "key")]
        {
            assert_eq!(registry.insert(subject, &record_of(field)), 1);
        }
        let cluster = TestCluster::new().topic("orders", 1).topic("others", 1).topic("retries", 1);
        let (client, (seen, sink)) = (registry.client(), Recorder::pair());
        let decoder = Arc::new((Avro::generic(&client).key(), Avro::generic(&client)));
        let policy = retry(0).retry_topics([("retries", secs(1))]).then(Then::Skip);
        let mut builder = builder(&cluster, "a", &[]);
        for topic in [topic().on_failure(policy), Subscription::topic("others")] {
            let (decoder, sink) = (Arc::clone(&decoder), sink.clone());
            let topic = topic.decoder(move |it: &Record| decoder.decode(it));
            builder = builder.subscription(topic.handle_async(async move |it| {
                sink.push(format!("{} {} {}", it.topic(), it.decoded().0, it.decoded().1));
                anyhow::ensure!(it.topic() != "orders");
                Ok(())
            }));
        }
        let _member = builder.start().await.unwrap();
        let record = || TestRecord::value(framed(1, 7)).key(framed(1, 3));
        cluster.produce("others", record());
        assert_eq!(seen.take(1).await, [r#"others {"plain":3} {"plain":7}"#]);
        cluster.produce("orders", record());
        assert_eq!(seen.take(2).await, [r#"orders {"key":3} {"eu":7}"#, r#"retries {"key":3} {"eu":7}"#]);
        assert_eq!(registry.requests(), ["GET /schemas/ids/1"; 4]);
    });
}

#[test]
fn a_reference_stays_in_the_context_of_its_schema() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        registry.insert("r", &record_of("plain"));
        registry.insert(":.eu:r", &record_of("id"));
        let (client, list) = (registry.client(), r#"{"type":"array","items":"R"}"#);
        let subject = |name| client.subject(name).reference("R", "r", 1);
        let encoders = [
            subject(":.eu:orders-value").register(list).await,
            subject("orders-value").look_up(list).await,
            subject("orders-value").latest().await,
        ];
        let records =
            encoders.map(|it| TestRecord::value(it.unwrap().encode(&vec![Order { id: 7 }]).unwrap()));
        assert_eq!(
            decoded(Avro::generic(&client), records).await,
            [r#"Generic(schema id 2, [{"id":7}])"#; 3]
        );
    });
}

#[test]
fn a_subject_that_encrypts_gets_no_encoder() {
    kafka_troupe::testkit::run(async {
        for (phase, kind) in [("domainRules", "ENCRYPT"), ("encodingRules", "ENCRYPT_PAYLOAD")] {
            let registry = registry_with(1);
            let add_rule = |disabled: bool| {
                let rules = json!([{ "type": "CEL" }, { "name": "pii", "type": kind, "disabled": disabled }]);
                registry.insert("orders-value", &json!({ "schema": schema(1), "ruleSet": { phase: rules } }));
            };
            let subject = || registry.client().subject("orders-value");
            let encoders = async || {
                [
                    subject().latest().await,
                    subject().look_up(&schema(1)).await,
                    subject().register(&schema(2)).await,
                ]
            };
            add_rule(false);
            for encoder in encoders().await {
                let Err(AvroError::Schema(why)) = encoder else { panic!("{encoder:?}") };
                assert_mentions(
                    &why,
                    &["orders-value", &format!("the {kind} rule \"pii\""), "disable the rule"],
                );
            }
            add_rule(true);
            // the refused schema was not registered
            assert_eq!(encoders().await.map(|it| it.unwrap().schema_id()), [3, 1, 4]);
        }
    });
}

#[test]
fn the_creation_of_an_encoder_outlasts_a_short_rate_limit() {
    kafka_troupe::testkit::run(async {
        let registry = registry_with(1);
        let latest = || registry.client().subject("orders-value").latest();
        registry.fail_with(Some(429));
        assert!(matches!(latest().await, Err(AvroError::Unavailable(_))));
        assert_eq!(registry.requests().len(), 4);
        let encoder = actix::spawn(latest());
        sleep(secs(2)).await;
        registry.fail_with(None);
        assert_eq!(encoder.await.unwrap().unwrap().schema_id(), 1);
    });
}

#[test]
fn the_creation_of_an_encoder_outlasts_a_short_outage_but_not_a_refusal() {
    kafka_troupe::testkit::run(async {
        let registry = registry_with(1);
        let register = || {
            let subject = registry.client().subject("orders-value");
            async move { subject.register(&schema(2)).await }
        };

        for (status, attempts) in [(401, 1), (408, 4), (500, 4), (502, 4), (503, 4), (504, 4)] {
            let earlier = registry.requests().len();
            registry.fail_with(Some(status));

            assert!(matches!(register().await, Err(AvroError::Unavailable(_))));
            assert_eq!(registry.requests().len() - earlier, attempts, "HTTP {status}");
        }

        let encoder = actix::spawn(register());
        sleep(secs(2)).await;
        registry.fail_with(None);
        assert_eq!(encoder.await.unwrap().unwrap().schema_id(), 2);
    });
}

/// Registers a schema that is only the type `R`, with these names for versions of the subject `r`.
fn referring(registry: &MemoryRegistry, versions: &[(&str, u32)]) -> u32 {
    let reference =
        |(name, version): &(&str, u32)| json!({ "name": name, "subject": "r", "version": version });
    let references = Vec::from_iter(versions.iter().map(reference));

    registry.insert("orders-value", &json!({ "schema": "\"R\"", "references": references }))
}

#[test]
fn a_reader_needs_no_unused_reference() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        registry.insert("r", &record_of("first"));
        let record = TestRecord::value(framed(referring(&registry, &[("R", 1), ("Lost", 9)]), 7));

        let outcomes = decoded(Avro::generic(&registry.client()), [record]).await;
        assert_eq!(outcomes, [r#"Generic(schema id 2, {"first":7})"#]);
    });
}

#[test]
fn a_record_that_two_versions_of_a_reference_read_differently_stops_until_the_reader_chooses() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        registry.insert("r", &record_of("first"));
        registry.insert("r", &record_of("last"));
        let id = referring(&registry, &[("R", 1), ("R", 2)]);

        let records = || [framed(id, 7), super::framed(id, &[])].map(TestRecord::value);
        let generic = || Avro::generic(&registry.client());
        let conflict = "as both \"r\" version 1 and \"r\" version 2";

        let outcomes = decoded(generic(), records()).await;
        assert_mentions(
            &outcomes[0],
            &["stopped: ", conflict, "`.reference_version(ReferenceVersion::Last)`"],
        );
        assert!(outcomes[1].starts_with("value with") && outcomes[1].contains(conflict), "{outcomes:?}");

        for (version, field) in [(ReferenceVersion::First, "first"), (ReferenceVersion::Last, "last")] {
            let outcomes = decoded(generic().reference_version(version), records()).await;
            assert_eq!(outcomes[0], format!(r#"Generic(schema id 3, {{"{field}":7}})"#));
        }
    });
}

#[test]
fn another_order_of_fields_stops_only_a_record_whose_fields_differ() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        for names in [["cents", "tax"], ["tax", "cents"]] {
            let fields = names.map(|name| json!({ "name": name, "type": "long" }));
            let schema = json!({ "type": "record", "name": "R", "fields": fields });
            registry.insert("r", &json!({ "schema": schema.to_string() }));
        }
        let id = referring(&registry, &[("R", 1), ("R", 2)]);

        let records = [[4, 4], [4, 6]].map(|payload| TestRecord::value(super::framed(id, &payload)));
        let outcomes = decoded(Avro::generic(&registry.client()), records).await;
        assert_eq!(outcomes[0], r#"Generic(schema id 3, {"cents":2,"tax":2})"#);
        assert_mentions(&outcomes[1], &["stopped: "]);
    });
}

#[test]
fn two_versions_of_a_reference_stop_no_record_that_has_one_reading() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        for symbols in [json!(["Open"]), json!(["Open", "Held"])] {
            let schema = json!({ "type": "enum", "name": "R", "symbols": symbols });
            registry.insert("r", &json!({ "schema": schema.to_string() }));
        }
        let records = |id| [0, 2].map(|symbol| TestRecord::value(super::framed(id, &[symbol])));
        let symbols = || Avro::<String>::new(&registry.client());

        for versions in [[("R", 1), ("R", 2)], [("R", 2), ("R", 1)]] {
            let outcomes = decoded(symbols(), records(referring(&registry, &versions))).await;
            assert_eq!(outcomes, [r#""Open""#, r#""Held""#]);
        }

        let with_lost_version = referring(&registry, &[("R", 2), ("R", 9)]);
        assert_eq!(decoded(symbols(), records(with_lost_version)).await, [r#""Open""#, r#""Held""#]);

        let of_python = symbols().reference_version(ReferenceVersion::Last);
        let outcomes = decoded(of_python, records(with_lost_version)).await;
        assert_mentions(&outcomes[0], &["stopped: ", "restore that version"]);
    });
}
