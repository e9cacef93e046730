//! The indexes of Confluent's Go client, and the frames of kafkajs, which have none.

use kafka_troupe::schema_registry::IndexCounting;

use super::*;

/// To Java, `Inner` is `[0, 0]` and `Other` is `[0, 1]`. To Go, they are `[0, 1]` and `[0, 2]`.
const BESIDE_A_MAP: &str =
    "message Bare { map<string, string> labels = 2; message Inner {} message Other {} }";
const USE_GO: &str = "`.index_counting(IndexCounting::Go)`";

#[derive(Clone, PartialEq, Message)]
struct Other {}

impl prost::Name for Other {
    const PACKAGE: &str = "";
    const NAME: &str = "Bare.Other";
}

#[test]
fn indexes_that_can_mean_two_messages_stop_their_partition_until_a_reader_chooses() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        insert(&registry, "orders-value", BESIDE_A_MAP);

        let inner = || Protobuf::<Inner>::new().checked(&registry.client());
        let names = || Protobuf::one_of(&registry.client()).otherwise(str::to_owned);
        let records = || [0, 2, 4].map(|index| value(&[4, 0, index]));
        let ambiguity = ["stopped: ", "Bare.Other to Confluent's Java client, and Bare.Inner to", USE_GO];

        // To Go, the first record is a map's entry. To Java, the last one is nothing.
        let by_default = decoded(names(), records()).await;
        assert_eq!([&by_default[0], &by_default[2]], [r#""Bare.Inner""#, r#""Bare.Other""#]);
        assert_mentions(&by_default[1], &ambiguity);

        let by_default = decoded(inner(), records()).await;
        assert_eq!(by_default[0], "Inner { id: 7 }");
        assert_mentions(&by_default[1], &ambiguity);

        let other = Protobuf::<Other>::new().checked(&registry.client());
        assert_mentions(&decoded(other, records()).await[1], &ambiguity);

        let as_go = decoded(inner().index_counting(IndexCounting::Go), records()).await;
        assert_mentions(
            &as_go[0],
            &[
                "no message at the indexes [0, 0]",
                "`.index_counting(IndexCounting::Java)`",
                "if no count fits",
            ],
        );
        assert_eq!(as_go[1], "Inner { id: 7 }");

        let as_java = decoded(names().index_counting(IndexCounting::Java), records()).await;
        assert_eq!(as_java[1], r#""Bare.Other""#);

        // Neither reading is a case of these decoders, or both are the same case.
        let outer = decoded(Protobuf::<Bare>::new().checked(&registry.client()), records()).await;
        assert!(outer[1].starts_with("value with schema id 1: the message is Bare.Other"), "{outer:?}");
        assert_eq!(decoded(inner().also_named("Bare.Other"), records()).await, ["Inner { id: 7 }"; 3]);
    });
}

#[test]
fn an_encoder_warns_until_it_is_told_how_its_readers_count() {
    kafka_troupe::testkit::run(async {
        let (log, _guard) = Log::begin();
        let registry = MemoryRegistry::new();
        let subject = || registry.client().subject("orders-value").protobuf::<Inner>();

        let cases = [
            (subject(), BESIDE_A_MAP, 0),
            (subject().index_counting(IndexCounting::Java), BESIDE_A_MAP, 0),
            (subject().index_counting(IndexCounting::Go), BESIDE_A_MAP, 2),
            (subject(), &as_descriptor(BESIDE_A_MAP), 2),
        ];
        for (subject, schema, index) in cases {
            let encoder = subject.register(schema).await.unwrap();
            assert_eq!(encoder.encode(&Inner::default())[5..], [4, 0, index]);
            assert_eq!(log.count(USE_GO), 1);
        }
    });
}

#[test]
fn an_encoder_is_refused_if_go_would_take_its_message_for_another() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        insert(&registry, "orders-value", BESIDE_A_MAP);
        let subject = || registry.client().subject("orders-value").protobuf::<Other>();

        assert_mentions(&refusal(subject().latest().await), &["those of Bare.Inner in Go", USE_GO]);

        let encoder = subject().index_counting(IndexCounting::Java).latest().await.unwrap();
        assert_eq!(encoder.encode(&Other::default())[5..], [4, 0, 2]);
    });
}

#[derive(Clone, PartialEq, Message)]
struct Noted {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(string, tag = "2")]
    note: String,
}

#[test]
fn a_frame_without_indexes_is_undecodable_until_indexes_are_optional() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        insert(&registry, "orders-value", EVENTS);

        let subject = registry.client().subject("orders-value").protobuf::<Placed>();
        let encoder = subject.without_indexes().latest().await.unwrap();
        assert_eq!(encoder.encode(&Placed { id: 7 }), framed(1, &[8, 7]));

        let in_header = || TestRecord::value([8, 7]).header("__value_schema_id", framed(1, &[]));
        let records = || [value(&[]), in_header(), TestRecord::value(encoder.encode(&Placed::default()))];
        let checked = || Protobuf::<Placed>::new().checked(&registry.client());
        let unchecked = || Protobuf::<Placed>::new().framed();

        for outcome in [decoded(checked(), records()).await, decoded(unchecked(), records()).await].concat() {
            assert_mentions(&outcome, &["add `.optional_indexes()`"]);
        }

        let expected = ["Placed { id: 7 }", "Placed { id: 7 }", "Placed { id: 0 }"];
        assert_eq!(decoded(checked().optional_indexes(), records()).await, expected);
        for (outcome, expected) in
            decoded(unchecked().optional_indexes(), records()).await.iter().zip(expected)
        {
            assert_mentions(outcome, &["message_indexes: []", expected]);
        }

        // other producers of the topic still write indexes
        let outcomes = decoded(checked().optional_indexes(), [value(&[0]), value(&[2, 2])]).await;
        assert_eq!(outcomes[0], "Placed { id: 7 }");
        assert_mentions(&outcomes[1], &["the message is shop.Refunded"]);
    });
}

#[test]
fn an_unchecked_decoder_takes_no_field_for_indexes() {
    kafka_troupe::testkit::run(async {
        // The id 4 and the note "€0" can also be read as four indexes and an empty message.
        let without_indexes = framed(1, &Noted { id: 4, note: "€0".to_owned() }.encode_to_vec());
        let four_indexes = framed(1, b"\x08\x00\x02\x00\x00\x08\x07");

        let records = [without_indexes, four_indexes].map(TestRecord::value);
        let outcomes = decoded(Protobuf::<Noted>::new().framed(), records).await;
        assert_mentions(&outcomes[0], &["may be indexes or fields", "add `.optional_indexes()`"]);
        assert_mentions(&outcomes[1], &["message_indexes: [0, 1, 0, 0]", "id: 7"]);
    });
}

#[test]
fn the_reader_chooses_the_type_of_a_frame_without_indexes_unless_only_the_first_can_be_meant() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        insert(&registry, "orders-value", EVENTS);
        insert(&registry, "orders-value", "package shop; message Placed {}");

        let records = || [value(&[]), TestRecord::value(framed(2, &[8, 7]))];
        let events = || Protobuf::one_of(&registry.client()).case(Event::Placed).case(Event::Line);

        let outcomes = decoded(events().optional_indexes(), records()).await;
        assert_mentions(&outcomes[0], &["its type is unknown", "add `.for_frames_without_indexes()`"]);
        assert_eq!(outcomes[1], "Placed(Placed { id: 7 })");

        let outcomes = decoded(events().for_frames_without_indexes(), records()).await;
        assert_eq!(outcomes, ["Line(Line { id: 7 })", "Placed(Placed { id: 7 })"]);

        let both = Protobuf::one_of(&registry.client()).case(Event::Placed).for_frames_without_indexes();
        let outcomes = decoded(both.case(Event::Line).for_frames_without_indexes(), records()).await;
        assert_mentions(&outcomes[0], &["its type is unknown", "remove it from one"]);
        assert_eq!(outcomes[1], "Placed(Placed { id: 7 })");

        // the producer may have written a message for which the reader has no case
        let (log, _guard) = Log::begin();
        let placed = || Protobuf::<Placed>::new().checked(&registry.client());
        for decoder in [placed().optional_indexes(), placed().for_frames_without_indexes()] {
            assert_eq!(decoded(decoder, records()).await, ["Placed { id: 7 }"; 2]);
            assert_eq!(log.count("so it is read as shop.Placed"), 1);
        }
    });
}

#[test]
fn four_indexes_are_recognized_although_indexes_are_optional() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        insert(&registry, "orders-value", "message A { message B { message C { message D {} } } }");
        let records = || [value(&[8, 0, 0, 0, 0])];

        let names = Protobuf::one_of(&registry.client()).otherwise(str::to_owned).optional_indexes();
        assert_eq!(decoded(names, records()).await, [r#""A.B.C.D""#]);

        let unchecked = decoded(Protobuf::<Placed>::new().framed().optional_indexes(), records()).await;
        assert_mentions(&unchecked[0], &["message_indexes: [0, 0, 0, 0]", "id: 7"]);
    });
}
