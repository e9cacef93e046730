//! The manual's table of types, apart from enums.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use apache_avro::{BigDecimal, Uuid};
use serde_json::json;

use super::*;

#[derive(Debug, Deserialize, Serialize, PartialEq)]
struct Id {
    id: u8,
}

#[test]
fn a_number_has_any_type_that_holds_it() {
    for schema in ["'int'", "'long'"] {
        both_ways(schema, 1_u8, "02");
        both_ways(schema, -1_i32, "01");
        both_ways(schema, 1_u64, "02");
        both_ways(schema, -1_i128, "01");
        both_ways(schema, 1_u128, "02");
        fails(write(schema, u64::MAX), "the integer 18446744073709551615 does not fit");
        fails(read::<u64>(schema, "01"), "invalid value: integer `-1`, expected u64");
    }
    fails(write("'int'", 1_i64 << 31), "Avro int: the integer 2147483648 does not fit");
    fails(read::<i64>("'int'", "8080808010"), "is invalid");
    both_ways("['double','int','long']", 1_i64, "04 02");
    both_ways("['double','int']", 1_i64, "02 02");
    both_ways("'double'", 1.5_f32, "000000000000f83f");
    assert_eq!(write("'float'", 0.1_f64), Ok(bytes("cdcccc3d")));
    assert_eq!(write("'float'", 0), Ok(bytes("00000000")));
    fails(write("'float'", 0.123_456_789_012_f64), "does not fit");
    fails(write("'double'", (1_i64 << 53) + 1), "does not fit");
    fails(read::<f32>("'double'", "ffffffffffffef7f"), "expected f32");
}

#[test]
fn options_and_newtypes_are_their_content() {
    #[derive(Debug, Deserialize, Serialize, PartialEq)]
    struct Name(String);
    both_ways("'string'", Some(Name("a".into())), "0261");
    both_ways("['string','null']", Name("a".into()), "00 0261");
    both_ways("['int','string','null']", None::<Name>, "04");
    fails(write("'string'", None::<Name>), "Avro string: null does not fit");
    fails(read::<Name>("['string','null']", "02"), "invalid type: null, expected a string");
}

#[test]
fn collections_are_arrays_maps_and_bytes() {
    let (array, map) = ("{'type':'array','items':'int'}", "{'type':'map','values':'int'}");
    both_ways(array, vec![1_u8, 2], "04 02 04 00");
    both_ways(array, [1, 2], "04 02 04 00");
    both_ways(array, [1], "02 02 00");
    both_ways(array, Vec::<u8>::new(), "00");
    fails(read::<[u8; 2]>(array, "06 020202 00"), "more items than the 2");
    both_ways("'bytes'", vec![1_u8, 255], "01ff");
    both_ways("{'type':'fixed','name':'F','size':2}", [1_u8, 255], "01ff");
    fails(write("'bytes'", [256, 1]), "anything but bytes");
    both_ways(map, BTreeMap::from([(7_u32, 1)]), "02 0237 02 00");
    both_ways(map, Id { id: 1 }, "02 046964 02 00");
    #[derive(Debug, Deserialize, Serialize, PartialEq)]
    struct Flat {
        #[serde(flatten)]
        id: Id,
    }
    both_ways(map, Flat { id: Id { id: 1 } }, "02 046964 02 00");
}

#[test]
fn fields_match_by_name_whatever_the_struct_is_called() {
    #[derive(Debug, Deserialize, Serialize, PartialEq)]
    struct Order {
        note: String,
        id: i64,
    }
    let fields =
        "{'name':'id','type':'long'},{'name':'n','type':'int','default':2},{'name':'note','type':'string'}";
    for name in ["Order", "Other"] {
        let schema = record(name, fields);
        both_ways(&schema, Order { note: "a".into(), id: 1 }, "02 04 0261");
        both_ways(&format!("['null',{schema}]"), Order { note: "a".into(), id: 1 }, "02 02 04 0261");
        both_ways(&schema, json!({ "id": 1, "n": 3, "note": "a" }), "02 06 0261");
        both_ways(&schema, (1, 3, 'a'), "02 06 0261");
        fails(
            write(&schema, Id { id: 1 }),
            "field note (Avro string): the field has no value and no default",
        );
        fails(write(&schema, json!({ "di": 1 })), "field di: the schema has no such field");
    }
}

#[test]
fn an_omitted_field_is_not_interpreted() {
    let uuid = logical("string", "'uuid'");
    let fields =
        format!("{{'name':'u','type':{{'type':'array','items':{uuid}}}}},{{'name':'id','type':'int'}}");
    assert_eq!(read(&record("Other", &fields), "04 0261 02ff 00 0e"), Ok(Id { id: 7 }));
}

#[test]
fn a_type_that_ignores_an_error_does_not_shift_the_next_field() {
    fn or_none<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Option<Vec<u8>>, D::Error> {
        Ok(Vec::deserialize(input).ok())
    }
    #[derive(Debug, Deserialize, PartialEq)]
    struct Lenient {
        #[serde(deserialize_with = "or_none")]
        list: Option<Vec<u8>>,
        id: u8,
    }
    let schema =
        record("L", "{'name':'list','type':{'type':'array','items':'int'}},{'name':'id','type':'int'}");
    assert_eq!(read(&schema, "06 02 01 04 00 0e"), Ok(Lenient { list: None, id: 7 }));
}

#[test]
fn an_error_has_the_path_and_both_types() {
    let line = record("Line", "{'name':'id','type':['null','string']}");
    let lines =
        format!("{{'name':'lines','type':{{'type':'map','values':{{'type':'array','items':{line}}}}}}}");
    let (schema, data) = (record("Order", &lines), "02 026b 02 02 0261 00 00");
    assert_eq!(
        read::<BTreeMap<String, BTreeMap<String, Vec<Id>>>>(&schema, data).unwrap_err(),
        r#"field lines["k"][0].id (Avro string): invalid type: string "a", expected u8"#
    );
    assert_eq!(
        write(&schema, json!({ "lines": { "k": [{ "id": null }, { "id": true }] } })).unwrap_err(),
        r#"field lines["k"][1].id (Avro [null, string]): the bool true does not fit the type"#
    );
    assert_eq!(
        json(&reading(&schema, Some(&schema.replace("string", "int"))), &bytes(data)),
        r#"field lines["k"][0].id: the value is written as string, which the reader's [null, int] cannot hold; update the reader's schema, or read without one"#
    );
    let long = write("'int'", "x".repeat(1 << 20)).unwrap_err();
    assert!(long.len() < 500 && long.ends_with("does not fit the type"), "{long}");
}

#[test]
fn a_code_point_of_a_default_is_one_byte() {
    let price = format!("{{'name':'price','type':{},'default':'\\u0003è'}}", decimal(9, 2));
    assert_eq!(write(&record("A", &price), json!({})), Ok(bytes("04 03e8")));
    for default in ["{}", "{'price':'\\u0003è'}"] {
        let outer =
            record("A", &format!("{{'name':'r','type':{},'default':{default}}}", record("R", &price)));
        assert_eq!(json(&reading(&record("A", ""), Some(&outer)), &[]), "{'r':{'price':'10.00'}}");
    }
    fails(write(&record("A", &price.replace('è', "€")), json!({})), "its default is invalid");
    fails(write(&record("A", "{'name':'a','type':'A','default':{}}"), json!({})), "the nesting exceeds");
}

#[test]
fn a_decimal_keeps_its_scale() {
    let schema = decimal(9, 4);
    both_ways(&schema, "123.3700".to_owned(), "12d324");
    both_ways(&schema, rust_decimal::Decimal::new(12337, 2), "12d324");
    both_ways(&schema, "123.37".parse::<BigDecimal>().unwrap(), "12d324");
    both_ways(&schema, 123.37, "12d324");
    both_ways(&schema, 10, "0186a0");
    both_ways(&decimal(39, 0), u128::MAX, &format!("00{}", "ff".repeat(16)));
    both_ways(
        "{'type':'fixed','name':'F','size':3,'logicalType':'decimal','precision':4,'scale':2}",
        -0.01,
        "ffffff",
    );
    both_ways(&logical("bytes", "'big-decimal'"), "1.20".to_owned(), "02 78 04");
    assert_eq!(read(&logical("bytes", "'big-decimal'"), "02 00 03"), Ok("0".to_owned()));
    fails(read::<i64>(&schema, "12d324"), "123.37, expected i64");
    fails(read::<f64>(&decimal(20, 0), "20000000000001"), "9007199254740993, expected f64");
    fails(write(&schema, "0.00001"), "too many decimal places");
    fails(write(&schema, "100000"), "too many digits");
    fails(write(&schema, "1e999999999999"), "a scale beyond");
    fails(write(&schema, f64::NAN), "not a decimal number");
    fails(read::<String>(&decimal(1, 2), "31"), "precision or scale is invalid; read its bytes");
    both_ways(&decimal(1, 2), vec![0x31_u8], "31");
    fails(write(&decimal(1, 2), "1"), "does not fit");
}

#[test]
fn a_uuid_is_text_or_bytes_in_one_struct() {
    let (uuid, raw) = (Uuid::nil(), "00".repeat(16));
    let text = format!("48{}", uuid.to_string().replace('0', "30").replace('-', "2d"));
    let fixed = "{'type':'fixed','name':'F','size':16,'logicalType':'uuid'}";
    for schema in [fixed, "{'type':'fixed','name':'F','size':16}"] {
        let fields = format!("{{'name':'a','type':'string'}},{{'name':'b','type':['null',{schema}]}}");
        both_ways(&record("R", &fields), (uuid, Some(uuid)), &format!("{text} 02 {raw}"));
    }
    both_ways(&logical("string", "'uuid'"), uuid, &text);
    both_ways(fixed, uuid.to_string(), &raw);
    fails(read::<Uuid>("'string'", &format!("20{}", "61".repeat(16))), "UUID");
}

#[test]
fn times_have_the_types_of_chrono_jiff_and_the_standard_library() {
    fn time<T>(schema: &str, text: &str, hex: &str)
    where
        T: std::str::FromStr<Err: Debug> + Serialize + DeserializeOwned + Debug + PartialEq,
    {
        both_ways(schema, text.parse::<T>().unwrap(), hex);
        both_ways(schema, text.to_owned(), hex);
    }
    let (date, millis) = (logical("int", "'date'"), logical("long", "'timestamp-millis'"));
    let (of_day, local) = (logical("long", "'time-micros'"), logical("long", "'local-timestamp-nanos'"));
    time::<chrono::NaiveDate>(&date, "1969-12-31", "01");
    time::<jiff::civil::Date>(&date, "9999-12-31", "c082e602");
    time::<chrono::NaiveTime>(&of_day, "00:00:00.000001", "02");
    time::<jiff::civil::Time>(&of_day, "00:00:00", "00");
    time::<chrono::DateTime<chrono::Utc>>(&millis, "1969-12-31T23:59:59.999Z", "01");
    time::<jiff::Timestamp>(&millis, "1970-01-01T00:00:00.001Z", "02");
    time::<chrono::NaiveDateTime>(&local, "1970-01-01T00:00:00.000000001", "02");
    let debezium = "{'type':'long','connect.name':'io.debezium.time.MicroTimestamp'}";
    time::<jiff::civil::DateTime>(debezium, "1970-01-01T00:00:00.000001", "02");
    both_ways(&millis, SystemTime::UNIX_EPOCH + Duration::from_millis(1001), "d20f");
    assert_eq!(write(&millis, "1970-01-01T02:00:00+02:00"), Ok(bytes("00")));

    fails(write(&millis, "1970-01-01T00:00:00.0001Z"), "more precise than the type");
    fails(write(&millis, "1970-01-01T00:00:00"), "not in the form 1970-01-01T00:00:00Z");
    fails(write(&millis, "2016-12-31T23:59:60Z"), "not in the form");
    fails(write(&local, "1970-01-01T02:00:00+02:00"), "not in the form");
    fails(write(&local, "2300-01-01T00:00:00"), "does not fit");
    fails(write(&date, "1970-01-01T12:00:00"), "not in the form");
    fails(read::<String>(&of_day, "01"), "outside the range");
    fails(read::<String>(&millis, "feffffffffffffffff01"), "read it as an i64");
    both_ways(&millis, i64::MAX, "feffffffffffffffff01");
    assert!(json(&reading(debezium, Some(&millis)), &[2]).contains("cannot hold"));
}
