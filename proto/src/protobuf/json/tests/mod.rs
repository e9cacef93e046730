mod differential;

use prost::Message;
use prost_types::Any;

use super::Catalog;
use super::printer::MAX_LEVELS;
use crate::protobuf::File;

fn catalog(texts: &[&str]) -> Catalog {
    Catalog::new(texts.iter().map(|text| File::parse(text).unwrap()))
}

/// Prints a message of the type `A`.
fn json(text: &str, encoded: &[u8]) -> Result<String, String> {
    catalog(&[text]).json("A", encoded)
}

fn any(full_name: &str, value: Vec<u8>) -> Vec<u8> {
    Any { type_url: format!("type.googleapis.com/{full_name}"), value }.encode_to_vec()
}

/// Encodes a message whose field 1 has these bytes.
fn in_first_field(bytes: Vec<u8>) -> Vec<u8> {
    bytes.encode_to_vec()
}

#[test]
fn the_types_that_registries_have_built_in_need_no_file() {
    let text = "message A { google.type.Money total = 1; .google.type.DayOfWeek day = 2; confluent.type.Decimal rate = 3;
        google.type.Interval open = 4; }";
    assert_eq!(
        json(text, b"\x0a\x07\x0a\x03EUR\x10\x03\x10\x02\x1a\x02\x18\x02\x22\x04\x0a\x02\x08\x01").unwrap(),
        r#"{"total":{"currencyCode":"EUR","units":"3"},"day":"TUESDAY","rate":{"scale":2},"open":{"startTime":"1970-01-01T00:00:01Z"}}"#
    );

    let own = catalog(&[text, "package google.type; message Money { string code = 1; }"]);
    assert_eq!(own.json("A", b"\x0a\x05\x0a\x03EUR").unwrap(), r#"{"total":{"code":"EUR"}}"#);
}

#[test]
fn a_missing_type_or_a_skipped_statement_fails_only_the_messages_that_depend_on_it() {
    let missing = r#"import "missing.proto"; message A { int32 id = 1; Missing other = 2; }"#;
    assert_eq!(json(missing, b"\x08\x07\x18\x01").unwrap(), r#"{"id":7}"#);
    assert!(
        json(missing, b"\x12\x00")
            .unwrap_err()
            .starts_with("not a A: the field other: no file defines its type Missing")
    );

    let skipped = "message A { int32 id = 1; list<int32> later = 2; }";
    assert_eq!(json(skipped, b"\x08\x07").unwrap(), r#"{"id":7}"#);
    assert!(
        json(skipped, b"\x10\x01")
            .unwrap_err()
            .contains("the number 2 is of no field, and the schema has a flaw at 1:27")
    );
}

#[test]
fn fields_whose_names_clash_are_all_printed() {
    let text = r#"syntax = "proto3"; message A { int32 id = 1; int32 _id = 2; int32 order_id = 3; int32 orderId = 4; }"#;
    assert_eq!(
        json(text, b"\x08\x01\x10\x02\x18\x03\x20\x04").unwrap(),
        r#"{"id":1,"Id":2,"order_id":3,"orderId":4}"#
    );
}

#[test]
fn an_edition_has_zeros_and_messages_that_are_encoded_as_groups() {
    let text = r#"edition = "2023"; message A { int32 id = 1; A next = 2 [features.message_encoding = DELIMITED]; }"#;
    assert_eq!(
        json(text, b"\x08\x00\x13\x08\x01\x13\x14\x14").unwrap(),
        r#"{"id":0,"next":{"id":1,"next":{}}}"#
    );
}

#[test]
fn a_map_whose_entry_is_spelled_out_is_printed_as_a_map() {
    let text = "message A { repeated NotesEntry notes = 1;
        message NotesEntry { option map_entry = true; string key = 1; string value = 2; } }";
    assert_eq!(json(text, b"\x0a\x06\x0a\x01k\x12\x01v").unwrap(), r#"{"notes":{"k":"v"}}"#);
}

#[test]
fn an_any_is_printed_whether_or_not_its_type_is_known() {
    let text = "message A { google.protobuf.Any detail = 1; } message B { int32 id = 1; }";
    let detail = |encoded| json(text, &in_first_field(encoded)).unwrap().replace("type.googleapis.com/", "");

    assert_eq!(detail(any("B", vec![8, 7])), r#"{"detail":{"@type":"B","id":7}}"#);
    assert_eq!(detail(any("other.C", vec![8, 7])), r#"{"detail":{"@type":"other.C","@base64":"CAc="}}"#);
    assert_eq!(
        detail(any("google.protobuf.Duration", vec![8, 7])),
        r#"{"detail":{"@type":"google.protobuf.Duration","value":"7s"}}"#
    );
    assert_eq!(json(text, b"\x0a\x00").unwrap(), r#"{"detail":{}}"#);
}

#[test]
fn a_message_at_the_limit_of_nesting_fits_the_stack_and_a_deeper_one_is_refused() {
    let text = "message A { google.protobuf.Any detail = 1; map<int32, A> parts = 2; }";
    let in_map = |inner: Vec<u8>| {
        let (mut entry, mut message) = (Vec::new(), Vec::new());
        prost::encoding::bytes::encode(2, &inner, &mut entry);
        prost::encoding::bytes::encode(2, &entry, &mut message);
        message
    };
    let wrappers: [fn(Vec<u8>) -> Vec<u8>; 2] = [|inner| in_first_field(any("A", inner)), in_map];

    let print = move || {
        for wrap in wrappers {
            let nested = |levels: usize| json(text, &(1..levels).fold(Vec::new(), |inner, _| wrap(inner)));
            nested(MAX_LEVELS).unwrap();
            for levels in [MAX_LEVELS + 1, 1500] {
                assert!(nested(levels).unwrap_err().ends_with("past the limit of 1000 levels"));
            }
        }
    };
    std::thread::Builder::new().stack_size(8 << 20).spawn(print).unwrap().join().unwrap();
}

#[test]
fn a_few_bytes_cannot_repeat_a_long_name_without_limit() {
    let text = format!("message A {{ repeated E codes = 1; }} enum E {{ {} = 0; }}", "X".repeat(1 << 20));
    let error = json(&text, &in_first_field(vec![0; 100_000])).unwrap_err();
    assert!(error.ends_with("its JSON is past the limit of 536870912 bytes"), "{error}");
}

#[test]
fn bytes_that_do_not_fit_are_refused() {
    let text = "message A { int32 id = 1; string note = 2; repeated fixed32 counts = 3; A next = 4; }";
    let cases: [(&[u8], &str); 7] = [
        (b"\x0a\x00", "the field id: its wire type does not fit its type"),
        (b"\x22\x03\x12\x01\xff", "the field note: it is not UTF-8"),
        (b"\x12\x05ab", "a value is cut off"),
        (b"\x1a\x03abc", "the field counts: a value is cut off"),
        (b"\x23\x08\x01", "a group has no end"),
        (b"\x24", "a group ends that has not begun"),
        (b"\x00", "invalid tag value: 0"),
    ];
    for (encoded, expected) in cases {
        let error = json(text, encoded).unwrap_err();
        assert!(error.ends_with(expected), "{error}");
    }
}

#[test]
fn an_imported_built_in_type_can_be_extended_and_named_relatively() {
    let text = r#"package google.cloud; import "google/protobuf/descriptor.proto"; import "google/type/date.proto";
        extend protobuf.FieldOptions { optional int32 mine = 1000; }
        message A { optional protobuf.FieldOptions options = 1; optional type.Date day = 2; }"#;
    assert_eq!(
        catalog(&[text]).json("google.cloud.A", b"\x0a\x03\xc0\x3e\x07\x12\x02\x10\x03").unwrap(),
        r#"{"options":{"[google.cloud.mine]":7},"day":{"month":3}}"#
    );
}

#[test]
fn the_outline_of_each_built_in_file_has_its_messages() {
    let names_in = |file: &prost_types::FileDescriptorProto| -> Vec<String> {
        file.message_type.iter().map(|message| format!("{}.{}", file.package(), message.name())).collect()
    };

    for (path, _) in crate::protobuf::built_in::OUTLINES {
        let names = names_in(&File::built_in_outline(path).unwrap().descriptor);
        assert!(names.iter().all(|name| catalog(&[]).has_message(name)), "{path}");

        if path.starts_with("google/protobuf/") {
            let whole = prost_reflect::DescriptorPool::global().get_file_by_name(path).unwrap();
            assert_eq!(names, names_in(whole.file_descriptor_proto()));
        }
    }
}

#[test]
fn a_type_that_a_file_has_not_imported_hides_no_other() {
    let print = |import: &str| {
        let files = [
            ("a", r#"package shop; import "top"; import "middle"; message A { Money total = 1; }"#),
            ("top", "message Money { int32 cents = 1; }"),
            ("middle", import),
            ("deep", "package shop; message Money { int32 euros = 1; }"),
        ];
        let named = files.map(|(name, text)| {
            let mut file = File::parse(text).unwrap();
            file.descriptor.name = Some(name.to_owned());
            file
        });
        Catalog::new(named).json("shop.A", b"\x0a\x02\x08\x05").unwrap()
    };

    assert_eq!(print(r#"import "deep";"#), r#"{"total":{"cents":5}}"#);
    assert_eq!(print(r#"import public "deep";"#), r#"{"total":{"euros":5}}"#);
}

#[test]
fn a_wrapped_number_that_json_lacks_is_a_string() {
    let text = "message A { repeated google.protobuf.DoubleValue all = 1; }";
    let encoded = [f64::INFINITY, 0.0, 0.1]
        .map(|number| [&[0x0a][..], &number.encode_length_delimited_to_vec()].concat());
    assert_eq!(json(text, &encoded.concat()).unwrap(), r#"{"all":["Infinity",0.0,0.1]}"#);
}

#[test]
fn groups_have_a_limit_of_their_own() {
    let nested =
        |levels| json("message A { A next = 1; }", &[vec![0x0b; levels], vec![0x0c; levels]].concat());
    nested(100).unwrap();
    assert!(nested(101).unwrap_err().ends_with("its groups are nested past the limit of 100 levels"));
}
