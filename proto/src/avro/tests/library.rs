//! Other Rust programs read and write the same topics with `apache-avro`, so that library judges their data.

use std::net::Ipv4Addr;

use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::writer::datum::GenericDatumWriter;
use apache_avro::{BigDecimal, Decimal, Duration, Uuid};

use super::*;

/// Checks that the library and Troupe write the same data, and that Troupe reads it back.
#[track_caller]
fn like_the_library<T: Serialize + DeserializeOwned + Debug + PartialEq>(schema: &str, value: T) {
    let parsed = apache_avro::Schema::parse_str(&quoted(schema)).unwrap();
    let library = |is_readable| {
        let (writer, mut out) =
            (GenericDatumWriter::builder(&parsed).human_readable(is_readable), Vec::new());
        writer.build().unwrap().write_ser(&mut out, &value).map(|_| out)
    };
    let data = library(true).or_else(|_| library(false)).unwrap();
    both_ways(schema, value, &data.iter().map(|byte| format!("{byte:02x}")).collect::<String>());
}

/// Checks that Troupe reads what the library reads through a generic value.
#[track_caller]
fn read_like_the_library<T: DeserializeOwned + Debug + PartialEq>(schema: &str, hex: &str) {
    let parsed = apache_avro::Schema::parse_str(&quoted(schema)).unwrap();
    let value =
        GenericDatumReader::builder(&parsed).build().unwrap().read_value(&mut &bytes(hex)[..]).unwrap();
    assert_eq!(read(schema, hex), Ok(apache_avro::from_value::<T>(&value).unwrap()));
}

#[derive(Debug, Deserialize, Serialize, PartialEq)]
struct Card {
    n: Option<i32>,
}

#[test]
fn variants_without_a_matching_name_are_matched_by_position() {
    #[derive(Debug, Deserialize, Serialize, PartialEq)]
    enum Colour {
        Red,
    }
    #[derive(Debug, Deserialize, Serialize, PartialEq)]
    enum Payment {
        Unpaid,
        Cents(i64),
        Text(String),
        Plastic(Card),
        Cash,
    }
    #[derive(Debug, Deserialize, Serialize, PartialEq)]
    enum Maybe<T> {
        Nothing,
        Just(T),
    }
    let card = record("Card", "{'name':'n','type':['null','int']}");
    let schema = format!("['null','long','string',{card},{}]", record("Cash", ""));
    use Payment::{Cash, Cents, Plastic, Text, Unpaid};
    for payment in [Unpaid, Cents(1), Text("Cash".into()), Plastic(Card { n: Some(1) }), Cash] {
        like_the_library(&schema, payment);
    }
    like_the_library("['null','string']", Maybe::<String>::Nothing);
    like_the_library("['null','string']", Maybe::Just("Nothing".to_owned()));
    like_the_library("['null',{'type':'enum','name':'C','symbols':['Red']}]", Maybe::Just(Colour::Red));
}

#[test]
fn the_schemas_that_the_library_derives_keep_their_types() {
    #[derive(Debug, Deserialize, Serialize, PartialEq)]
    struct Unit;
    #[derive(Debug, Deserialize, Serialize, PartialEq)]
    struct Newtype(u64);
    #[derive(Debug, Deserialize, Serialize, PartialEq)]
    enum Shape {
        Circle(i32),
        Square(i32, i32),
    }
    let fixed = |name, size| format!("{{'type':'fixed','name':'org.apache.avro.rust.{name}','size':{size}}}");
    like_the_library(&record("Unit", ""), Unit);
    like_the_library(
        &record("Newtype", &format!("{{'name':'field_0','type':{}}}", fixed("u64", 8))),
        Newtype(u64::MAX),
    );
    like_the_library(&format!("['long',{}]", fixed("i128", 16)), -2_i128);
    like_the_library(&fixed("u128", 16), 2_u128);
    like_the_library("'int'", (1,));
    like_the_library("{'type':'array','items':'int'}", (vec![1],));
    let ints =
        |count| (0..count).map(|n| format!("{{'name':'f{n}','type':'int'}}")).collect::<Vec<_>>().join(",");
    like_the_library(&record("Octets", &ints(4)), Ipv4Addr::LOCALHOST);
    like_the_library("'string'", Ipv4Addr::LOCALHOST);
    let circle =
        record("Circle", &ints(1)).replacen('{', "{'org.apache.avro.rust.union_of_records':true,", 1);
    for shape in [Shape::Circle(1), Shape::Square(1, 2)] {
        like_the_library(&format!("[{circle},{}]", record("Square", &ints(2))), shape);
    }
}

#[test]
fn the_types_of_the_library_work() {
    #[derive(Debug, Deserialize, Serialize, PartialEq)]
    struct All {
        #[serde(with = "apache_avro::serde::bytes")]
        b: Vec<u8>,
        #[serde(with = "apache_avro::serde::fixed")]
        f: [u8; 1],
        #[serde(with = "apache_avro::serde::bigdecimal")]
        big: BigDecimal,
        d: Decimal,
        u: Uuid,
        t: Duration,
    }
    #[derive(Debug, Deserialize, Serialize, PartialEq)]
    struct Flat {
        #[serde(flatten)]
        all: All,
    }
    let fields = [
        ("b", "'bytes'".to_owned()),
        ("f", "{'type':'fixed','name':'F','size':1}".to_owned()),
        ("big", logical("bytes", "'big-decimal'")),
        ("d", decimal(4, 2)),
        ("u", logical("string", "'uuid'")),
        ("t", "{'type':'fixed','name':'T','size':12,'logicalType':'duration'}".to_owned()),
    ];
    let fields = fields.map(|(name, its)| format!("{{'name':'{name}','type':{its}}}")).join(",");
    let d = || Decimal::new([3]).unwrap();
    let all = || All { b: vec![1], f: [2], big: 7.into(), d: d(), u: Uuid::max(), t: [4; 12].into() };
    like_the_library(&record("All", &fields), all());
    like_the_library(&record("Other", &fields), Flat { all: all() });
}

#[test]
fn what_the_library_reads_through_a_generic_value_is_read() {
    #[derive(Debug, Deserialize, PartialEq)]
    enum Tagged {
        A(i32),
        B,
    }
    let tagged = record("T", "{'name':'type','type':'string'},{'name':'value','type':['null','int']}");
    read_like_the_library::<Vec<Tagged>>(
        &format!("{{'type':'array','items':{tagged}}}"),
        "04 0242 00 0241 02 0e 00",
    );
    read_like_the_library::<Vec<i32>>("['null',{'type':'array','items':'int'}]", "00");
    read_like_the_library::<Card>(&format!("['null',{}]", record("C", "")), "00");
    read_like_the_library::<f32>("'double'", "182d4454fb210940");
    read_like_the_library::<f64>("'int'", "02");
    read_like_the_library::<String>("['bytes']", "00 0261");
    read_like_the_library::<String>("{'type':'enum','name':'E','symbols':['A']}", "00");
    read_like_the_library::<char>("{'type':'fixed','name':'F','size':4}", "61000000");
}

#[test]
fn a_float_reads_an_integer_rounded() {
    // 2^53 + 1 and 2^24 + 1, the first integers that these types do not hold
    read_like_the_library::<f64>("'long'", "8280808080808020");
    read_like_the_library::<f32>("'int'", "82808010");
}

#[test]
fn a_type_that_accepts_any_value_gets_a_decimal_as_the_readers_schema_says() {
    #[derive(Debug, Deserialize, PartialEq)]
    #[serde(untagged)]
    enum Any {
        Bytes(Decimal),
        Text(String),
    }
    let data = bytes("3031");

    let by_default = reading(&decimal(9, 2), None).read::<Any>(&data).unwrap();
    assert_eq!(by_default, Any::Text("123.37".to_owned()));

    let as_bytes = reading(&decimal(9, 2), Some("'bytes'")).read::<Any>(&data).unwrap();
    assert_eq!(as_bytes, Any::Bytes(Decimal::new([0x30, 0x31]).unwrap()));
}
