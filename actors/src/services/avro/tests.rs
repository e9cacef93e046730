//! Resolution, limits and JSON. The data is written out in hex, from the Avro specification.

use std::sync::Arc;

use apache_avro::{Decimal, Duration, Uuid};
use proptest::prelude::*;
use serde::Deserialize;

use super::Generic;
use super::decoder::{Reading, deserialize};
use super::schema::Parsed;
use crate::data::record::decoder::schema_id::SchemaId;

/// Quotes the words of a schema.
fn quoted(schema: &str) -> String {
    schema.replace('\'', "\"")
}

fn record(name: &str, fields: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{fields}]}}")
}

fn logical(base: &str, name: &str) -> String {
    format!("{{'type':'{base}','logicalType':{name}}}")
}

fn reading(writer: &str, reader: Option<&str>) -> Arc<Reading> {
    let writer = Arc::new(Parsed::parse_written(&[quoted(writer)]).unwrap());
    let reader = reader.map(|it| Arc::new(Parsed::parse(&[quoted(it)]).unwrap()));
    Arc::new(Reading::new(SchemaId::Number(1), "value", writer, reader.as_ref()))
}

fn bytes(hex: &str) -> Vec<u8> {
    let hex = hex.replace(' ', "");
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

/// The data as JSON with single quotes, or the error.
fn json(reading: &Arc<Reading>, data: &[u8]) -> String {
    let value = reading.resolved(data).and_then(|data| Generic::read(reading, &data));
    let why = |error: &dyn ToString| error.to_string().replace("value with schema id 1: ", "");
    value.map_or_else(|error| why(&error), |value| value.to_string().replace('"', "'"))
}

#[test]
fn data_is_resolved_as_the_specification_says() {
    let (a, b) = (record("A", "{'name':'n','type':'int'}"), record("B", "{'name':'n','type':'int'}"));
    let colour = |rest| format!("{{'type':'enum','name':'Colour','symbols':{rest}}}");
    let decimal = |rest| logical("bytes", &format!("'decimal',{rest}"));
    let (millis, micros) = (logical("long", "'timestamp-millis'"), logical("long", "'timestamp-micros'"));
    let three = record(
        "Old",
        "{'name':'x','type':'int'},{'name':'gone','type':{'type':'array','items':'string'}},{'name':'y','type':'string'}",
    );
    let defaults = record(
        "A",
        "{'name':'b','type':'bytes','default':'\\u00ff'},{'name':'u','type':['null','long'],'default':null},
         {'name':'l','type':['long','null'],'default':3},{'name':'r','default':{},'type':{'type':'record','name':'R',
         'fields':[{'name':'e','default':'Y','type':{'type':'enum','name':'E','symbols':['X','Y']}}]}}",
    );
    let renamed = "{'name':'z','aliases':['y'],'type':'string','default':''},{'name':'x','type':'long'}";
    let named_b = record("B", "{'name':'n','type':'int'},{'name':'is_b','type':'boolean','default':true}");
    let cases: &[(&str, &str, &str, &str)] = &[
        (&three, &record("New", renamed), "0e 02 0261 00 0262", "{'z':'b','x':7}"),
        (&a, &defaults, "02", "{'b':'/w==','u':null,'l':3,'r':{'e':'Y'}}"),
        (&a, &record("A", "{'name':'m','type':'int'}"), "02", "the writer has no field m"),
        ("'int'", "'float'", "03", "-2.0"),
        ("'long'", "'double'", "8001", "64.0"),
        ("'float'", "'double'", "0000c03f", "1.5"),
        ("'bytes'", "'string'", "6869", "'hi'"),
        ("'long'", "'int'", "02", "the value is written as Long, which the reader's Int cannot hold"),
        (&colour("['RED','BLUE']"), &colour("['BLUE','RED']"), "00", "'RED'"),
        (&colour("['RED','BLUE']"), &colour("['RED','OTHER'],'default':'OTHER'"), "02", "'OTHER'"),
        (&colour("['RED','BLUE']"), &colour("['RED']"), "02", "the reader's enum Colour has neither BLUE"),
        // a branch that the reader lacks fails only the records that use it
        ("['null','int']", "'long'", "02 04", "2"),
        ("['null','int']", "'long'", "00", "the value is written as Null"),
        ("'int'", "['null','double','int']", "04", "2"),
        ("'int'", "['string','double']", "04", "2.0"),
        (&format!("[{a},{b}]"), &format!("['null',{a},{named_b}]"), "02 04", "{'n':2,'is_b':true}"),
        (
            &b,
            &format!("[{a},{}]", named_b.replace("'B'", "'C','aliases':['B']")),
            "04",
            "{'n':2,'is_b':true}",
        ),
        (&b, &format!("['null',{a}]"), "04", "the value is written as B"),
        // blocks with and without their size
        (
            "{'type':'array','items':'int'}",
            "{'type':'array','items':'double'}",
            "03 04 0204 02 06 00",
            "[1.0,2.0,3.0]",
        ),
        (
            "{'type':'map','values':'int'}",
            "{'type':'map','values':['null','long']}",
            "02 026b 04 00",
            "{'k':2}",
        ),
        (&millis, "'long'", "04", "2"),
        ("'long'", &micros, "04", "2"),
        (&millis, &micros, "04", "the value is written as TimestampMillis"),
        (&decimal("'precision':4,'scale':2"), &decimal("'precision':9,'scale':2"), "fb2e", "'-12.34'"),
        (
            &decimal("'precision':4,'scale':2"),
            &decimal("'precision':4,'scale':1"),
            "fb2e",
            "the value is written as decimal(4, 2)",
        ),
    ];
    for (writer, reader, data, expected) in cases {
        let read = json(&reading(writer, Some(reader)), &bytes(data));
        assert!(
            read == *expected || (expected.starts_with("the ") && read.starts_with(expected)),
            "{writer} as {reader}: {read}"
        );
    }
}

#[test]
fn every_type_has_a_form_in_json() {
    let fixed = |size, rest| format!("{{'type':'fixed','name':'F','size':{size}{rest}}}");
    let uuid = "'00000000-0000-0000-0000-0000000000ff'";
    let cases: &[(&str, &str, &str)] = &[
        ("'float'", "cdcccc3d", "0.1"),
        ("'float'", "0000c07f", "'NaN'"),
        ("'double'", "000000000000f0ff", "'-Infinity'"),
        ("'long'", "feffffffffffffffff01", "9223372036854775807"),
        ("'bytes'", "", "''"),
        ("{'type':'map','values':'boolean'}", "04 0262 01 0261 00 00", "{'a':false,'b':true}"),
        (&fixed(2, ""), "00ff", "'AP8='"),
        (&fixed(2, ",'logicalType':'decimal','precision':4,'scale':4"), "0001", "'0.0001'"),
        (&fixed(16, ",'logicalType':'uuid'"), &format!("{:032x}", 255), uuid),
        (
            &fixed(12, ",'logicalType':'duration'"),
            "01000000 02000000 03000000",
            "{'months':1,'days':2,'millis':3}",
        ),
        (&logical("bytes", "'big-decimal'"), "02 7b 04", "'1.23'"),
        (&logical("int", "'date'"), "04", "2"),
        (&logical("string", "'unknown'"), "0261", "'a'"),
        // registries accept this default
        (&record("A", "{'name':'n','type':'int','default':null}"), "04", "{'n':2}"),
    ];
    for (schema, data, expected) in cases {
        assert_eq!(json(&reading(schema, None), &bytes(data)), *expected, "{schema}");
    }
}

#[test]
fn false_lengths_and_deep_nesting_are_refused_before_the_library_sees_them() {
    let list = record("Node", "{'name':'next','type':['null','Node']}");
    // each type has ten fields of the type before it, and none takes a byte
    let laughs = (1..12).fold(record("T0", ""), |inner, level| {
        let others = (1..10).map(|field| format!(",{{'name':'f{field}','type':'T{}'}}", level - 1));
        record(&format!("T{level}"), &format!("{{'name':'f0','type':{inner}}}{}", others.collect::<String>()))
    });
    let cases: &[(&str, &str, &str)] = &[
        ("'string'", "feffffff01 61", "exceeds the data"),
        ("'string'", "01", "is invalid"),
        ("'long'", "ffffffffffffffffffff01", "is invalid"),
        ("['null','int']", "04", "is invalid"),
        ("'int'", "02 02", "bytes remain"),
        ("{'type':'map','values':'int'}", "80808004 0261 02", "exceeds the data"),
        ("{'type':'array','items':'int'}", "ffffffffffffffffff01 00 02", "exceeds the data"),
        ("{'type':'array','items':'null'}", "80808004 00", "empty values"),
        (&laughs, "", "empty values"),
        (&list, &format!("{}00", "02".repeat(100_000)), "the nesting exceeds"),
        (&record("Loop", "{'name':'again','type':'Loop'}"), "", "the nesting exceeds"),
        (&logical("bytes", "'decimal','precision':9"), &"7f".repeat(1025), "a decimal has"),
        (&logical("bytes", "'big-decimal'"), "02 01 feffffffffffffff7f", "a decimal has"),
    ];
    for (schema, data, expected) in cases {
        let why = json(&reading(schema, None), &bytes(data));
        assert!(why.starts_with("the data does not match") && why.contains(expected), "{schema}: {why}");
    }
    let nested = json(&reading(&list, None), &bytes(&format!("{}00", "02".repeat(9))));
    assert_eq!(nested, format!("{}null{}", "{'next':".repeat(10), "}".repeat(10)));
    // JSON is parsed to a depth of 127
    let arrays =
        |depth| [quoted(&format!("{}'int'{}", "{'type':'array','items':".repeat(depth), "}".repeat(depth)))];
    assert!(Parsed::parse_written(&arrays(127)).is_ok());
    assert!(Parsed::parse_written(&arrays(128)).err().unwrap().contains("recursion limit"));
}

#[test]
fn a_type_need_not_mirror_the_schema() {
    #[derive(Debug, Deserialize, PartialEq)]
    struct Order {
        id: i64,
        state: State,
    }
    #[derive(Debug, Deserialize, PartialEq)]
    enum State {
        Paid,
        Open,
    }
    #[derive(Debug, Deserialize, PartialEq)]
    struct Summary {
        id: u64,
        note: Option<String>,
    }
    let schema = record(
        "Order",
        "{'name':'id','type':'long'},{'name':'state','type':{'type':'enum','name':'S','symbols':['Open','Paid']}}",
    );
    let reading = reading(&schema, None);
    for _ in 0..2 {
        assert_eq!(deserialize(&reading, &[14, 0]).ok(), Some(Order { id: 7, state: State::Open }));
        assert_eq!(deserialize(&reading, &[14, 2]).ok(), Some(Summary { id: 7, note: None }));
        // only the direct way reads a record as a tuple
        assert_eq!(deserialize(&reading, &[14, 2]).ok(), Some((7_i64, State::Paid)));
    }
    assert!(deserialize::<Summary>(&reading, &[1, 0]).is_err());
}

#[test]
fn logical_types_have_the_rust_types_that_the_manual_names() {
    #[derive(Debug, Deserialize, PartialEq)]
    struct All {
        #[serde(with = "apache_avro::serde::bytes")]
        b: Vec<u8>,
        #[serde(with = "apache_avro::serde::bytes")]
        f: Vec<u8>,
        d: Decimal,
        u: Uuid,
        t: Duration,
    }
    let fields = [
        ("b", "'bytes'".to_owned()),
        ("f", "{'type':'fixed','name':'F','size':1}".to_owned()),
        ("d", logical("bytes", "'decimal','precision':4,'scale':2")),
        ("u", logical("string", "'uuid'")),
        ("t", "{'type':'fixed','name':'T','size':12,'logicalType':'duration'}".to_owned()),
    ];
    let fields = fields.map(|(name, its)| format!("{{'name':'{name}','type':{its}}}")).join(",");
    let data = [bytes("0201 02 0203 48"), Uuid::max().to_string().into_bytes(), vec![4; 12]].concat();
    let all =
        All { b: vec![1], f: vec![2], d: Decimal::new([3]).unwrap(), u: Uuid::max(), t: [4; 12].into() };
    // the second name makes the value take the indirect way
    for name in ["All", "Other"] {
        assert_eq!(deserialize::<All>(&reading(&record(name, &fields), None), &data).unwrap(), all);
    }
}

proptest! {
    /// The Avro library judges the check and the resolution, on schemas without the features that it lacks.
    #[test]
    fn damaged_data_is_read_as_the_library_reads_it(damage in prop::collection::vec((0..21_usize, 0..12_u8), 0..3)) {
        let fields = |number| format!(
            "{{'name':'tags','type':{{'type':'map','values':{{'type':'array','items':['null','string']}}}}}},
             {{'name':'n','type':'{number}'}},{{'name':'next','type':['null','Node']}}"
        );
        let (writer, reader) = (record("Node", &fields("int")), record("Node", &fields("double")));
        let mut data = bytes("02 026b 04 00 02 0261 00 00 0e 02 02 026c 00 00 04 02 00 06 00");
        damage.into_iter().for_each(|(at, byte)| data[at] = byte);
        let (reading, mut rest) = (reading(&writer, Some(&reader)), &data[..]);
        let ours = reading.resolved(&data).and_then(|data| Generic::read(&reading, &data));
        let [writer, reader] = [writer, reader].map(|it| apache_avro::Schema::parse_str(&quoted(&it)).unwrap());
        let library = apache_avro::reader::datum::GenericDatumReader::builder(&writer).reader_schema(&reader).build()?;
        prop_assert_eq!(ours.ok().map(|it| it.value), library.read_value(&mut rest).ok().filter(|_| rest.is_empty()));
    }
}
