//! Resolution, limits and generic values.

use apache_avro::types::Value;
use proptest::prelude::*;

use super::*;

#[test]
fn data_is_resolved_as_the_specification_says() {
    let (a, b) = (record("A", "{'name':'n','type':'int'}"), record("B", "{'name':'n','type':'int'}"));
    let colour = |rest| format!("{{'type':'enum','name':'Colour','symbols':{rest}}}");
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
        (
            &a,
            &record("A", "{'name':'m','type':'int'}"),
            "02",
            "field m (Avro int): the field has no value and no default",
        ),
        ("'int'", "'float'", "03", "-2.0"),
        ("'long'", "'double'", "8001", "64.0"),
        ("'float'", "'double'", "0000c03f", "1.5"),
        ("'bytes'", "'string'", "6869", "'hi'"),
        ("'long'", "'int'", "02", "the value is written as long, which the reader's int cannot hold"),
        (&colour("['RED','BLUE']"), &colour("['BLUE','RED']"), "00", "'RED'"),
        (&colour("['RED','BLUE']"), &colour("['RED','OTHER'],'default':'OTHER'"), "02", "'OTHER'"),
        (
            &colour("['RED','BLUE']"),
            &colour("['RED']"),
            "02",
            "Avro enum Colour: the reader's enum has neither BLUE",
        ),
        // a branch that the reader lacks fails only the records that use it
        ("['null','int']", "'long'", "02 04", "2"),
        ("['null','int']", "'long'", "00", "the value is written as null"),
        ("'int'", "['null','double','int']", "04", "2"),
        ("'int'", "['string','double']", "04", "2.0"),
        (&format!("[{a},{b}]"), &format!("['null',{a},{named_b}]"), "02 04", "{'n':2,'is_b':true}"),
        (
            &b,
            &format!("[{a},{}]", named_b.replace("'B'", "'C','aliases':['B']")),
            "04",
            "{'n':2,'is_b':true}",
        ),
        // a record may be renamed, unless its name tells it from another
        (&b, &format!("['null',{a}]"), "04", "{'n':2}"),
        (&format!("[{a},{b}]"), &format!("['null',{a}]"), "02 04", "the value is written as record B"),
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
        (&millis, &micros, "04", "the value is written as timestamp-millis"),
        (&decimal(4, 2), &decimal(9, 2), "fb2e", "'-12.34'"),
        (&decimal(12, 2), &decimal(4, 2), "fb2e", "'-12.34'"),
        (&decimal(4, 2), &decimal(6, 4), "fb2e", "'-12.3400'"),
        (&decimal(4, 2), &decimal(4, 1), "fb2e", "Avro decimal(4, 1): -12.34 has too many decimal places"),
        (&decimal(4, 2), &decimal(3, 2), "fb2e", "Avro decimal(3, 2): -12.34 has too many digits"),
    ];
    for (writer, reader, data, expected) in cases {
        let read = json(&reading(writer, Some(reader)), &bytes(data));
        assert!(
            read == *expected || (expected.contains(' ') && read.starts_with(expected)),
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
        (&logical("string", "'uuid'"), "0261", "'a'"),
        // registries accept this default
        (&record("A", "{'name':'n','type':'int','default':null}"), "04", "{'n':2}"),
    ];
    for (schema, data, expected) in cases {
        assert_eq!(json(&reading(schema, None), &bytes(data)), *expected, "{schema}");
    }
}

#[test]
fn false_lengths_and_deep_nesting_are_refused_before_memory_is_reserved() {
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
        (&format!("['null',{}]", decimal(9, 0)), &format!("02 8210 {}", "7f".repeat(1025)), "a decimal has"),
        (&laughs, "", "empty values"),
        (&list, &format!("{}00", "02".repeat(100_000)), "the nesting exceeds"),
        (&record("Loop", "{'name':'again','type':'Loop'}"), "", "the nesting exceeds"),
        (&logical("bytes", "'decimal','precision':9"), &"7f".repeat(1025), "a decimal has"),
        (&logical("bytes", "'big-decimal'"), "02 01 feffffffffffffff7f", "a decimal has"),
    ];
    for (schema, data, expected) in cases {
        let why = json(&reading(schema, None), &bytes(data));
        assert!(why.starts_with("the data does not match") && why.contains(expected), "{schema}: {why}");
        assert_eq!(read::<serde_json::Value>(schema, data), Err(why), "{schema}");
    }
    // JSON is parsed to a depth of 127
    let arrays =
        |depth| [quoted(&format!("{}'int'{}", "{'type':'array','items':".repeat(depth), "}".repeat(depth)))];
    assert!(Schema::parse(&arrays(127)).is_ok());
    assert!(Schema::parse(&arrays(128)).err().unwrap().to_string().contains("recursion limit"));
}

#[test]
fn the_deepest_data_fits_the_default_stack() {
    #[derive(Deserialize, Serialize)]
    struct Link {
        next: Option<Box<Link>>,
    }
    let list = record("Link", "{'name':'next','type':['null','Link']}");
    let reader = reading(&list, Some(&list.replace("'null','Link'", "'Link','null'")));
    let data = bytes(&format!("{}00", "02".repeat(127)));
    assert_eq!(json(&reader, &data), format!("{}null{}", "{'next':".repeat(128), "}".repeat(128)));
    assert_eq!(write(&list, reader.read::<Link>(&data).unwrap()).unwrap(), data);
    let (writer, mut out) = (reading(&list, None), Vec::new());
    writer.schema().write_generic(&writer.read_generic(&data).unwrap(), &mut out).unwrap();
    assert_eq!(out, data);
    assert!(json(&reader, &[&[2][..], &data].concat()).contains("the nesting exceeds"));
}

#[test]
fn a_generic_value_is_written_only_with_its_meaning() {
    let write = |schema: &str, value: Value| {
        let mut out = Vec::new();
        let result = reading(schema, None).schema().write_generic(&value, &mut out);
        result.map(|()| out).map_err(|error| error.to_string())
    };
    assert_eq!(write("['null','long']", Value::Int(1)), Ok(bytes("02 02")));
    assert_eq!(
        write("{'type':'enum','name':'E','symbols':['A','B']}", Value::Enum(0, "B".into())),
        Ok(bytes("02"))
    );
    fails(
        write(&logical("long", "'timestamp-micros'"), Value::TimestampMillis(1)),
        "TimestampMillis does not fit",
    );
    let twins = format!("[{},{}]", record("A", ""), record("B", ""));
    fails(
        write(&twins, Value::Record(Vec::new())),
        "fits both record A and record B; choose one with Value::Union",
    );
    assert_eq!(write(&twins, Value::Union(1, Value::Record(Vec::new()).into())), Ok(bytes("02")));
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
        let ours = reading.read_generic(&data);
        let [writer, reader] = [writer, reader].map(|it| apache_avro::Schema::parse_str(&quoted(&it)).unwrap());
        let library = apache_avro::reader::datum::GenericDatumReader::builder(&writer).reader_schema(&reader).build()?;
        prop_assert_eq!(ours.ok(), library.read_value(&mut rest).ok().filter(|_| rest.is_empty()));
    }
}

/// Ignores every error of `T`.
#[derive(Debug, PartialEq)]
struct Lenient<T>(Option<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Lenient<T> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self(T::deserialize(deserializer).ok()))
    }
}

#[test]
fn one_pass_gives_what_the_check_and_a_second_pass_give_even_if_the_type_ignores_errors() {
    use crate::avro::{de, input};

    #[derive(Debug, PartialEq, Deserialize)]
    struct Row {
        list: Lenient<Vec<Lenient<Option<String>>>>,
        map: Lenient<std::collections::BTreeMap<String, Lenient<i8>>>,
        last: Lenient<Option<bool>>,
    }

    fn compare<T: DeserializeOwned + Debug + PartialEq>(reader: &Reader, data: &[u8]) {
        let layout = &reader.schema().layout;
        let expected = input::check(layout, data).ok().and_then(|()| de::from_slice::<T>(layout, data).ok());
        assert_eq!(de::from_unchecked(layout, data), expected, "{data:02x?}");
    }

    let fields = "{'name':'list','type':{'type':'array','items':['null','string']}},{'name':'omitted','type':'string'},
        {'name':'map','type':{'type':'map','values':'int'}},{'name':'last','type':['null','boolean']}";
    let (reader, valid) =
        (reading(&record("Row", fields), None), bytes("04 00 020261 00  0262  02 0263 06 00  0201"));
    assert!(input::is_bounded(&reader.schema().layout) && reader.read::<Row>(&valid).is_ok());
    for at in 0..valid.len() {
        for wrong in ["", "00", "01", "02", "04", "7e", "ff", "feffffffffffffff7f"] {
            let data = [&valid[..at], &bytes(wrong), &valid[at + 1..]].concat();
            for end in at..=data.len() {
                compare::<Lenient<Row>>(&reader, &data[..end]);
                compare::<serde_json::Value>(&reader, &data[..end]);
            }
        }
    }
}
