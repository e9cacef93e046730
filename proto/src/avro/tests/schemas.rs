//! Which schemas are accepted, and their form in `apache-avro`.

use super::*;

const ENUM: &str = "{'type':'enum','name':'E','symbols':['A','B']}";

fn parse(texts: &[&str]) -> Result<Reader, String> {
    let texts: Vec<_> = texts.iter().map(|text| quoted(text)).collect();
    Schema::parse(&texts).map(|schema| Reader::new(Arc::new(schema), None)).map_err(|error| error.to_string())
}

fn with_field(name: &str, its_type: &str) -> String {
    record(name, &format!("{{'name':'e','type':{its_type}}}"))
}

#[test]
fn what_java_accepts_is_accepted() {
    let forward = record("R", &format!("{{'name':'e','type':'E'}},{{'name':'f','type':['null',{ENUM}]}}"));
    let cases: &[(&[&str], &str, &str)] = &[
        (
            &[&record("shop-prod.public.orders.Value", "{'name':'größe','type':'int','doc':null}")],
            "02",
            "{'größe':1}",
        ),
        (&["\u{feff}/* 'a */ {'type': // b\r\n'int', 'doc':'http://c # d'} // e"], "02", "1"),
        (&[&with_field("A", ENUM), &with_field("B", ENUM), "['A','B']"], "02 02", "{'e':'B'}"),
        (&[ENUM, &with_field("a.A", "'E'").replace("record", "error")], "02", "{'e':'B'}"),
        (&[&forward], "02 00", "{'e':'B','f':null}"),
        (&["{'type':'int','logicalType':7}"], "02", "1"),
        // only `apache-avro` accepts these two
        (&[ENUM, "{'type':{'type':'E'}}"], "02", "'B'"),
        (&[&with_field("A','aliases':['Old'],'doc':'", "['null','Old']")], "02 00", "{'e':{'e':null}}"),
    ];
    for (texts, data, expected) in cases {
        assert_eq!(json(&parse(texts).unwrap(), &bytes(data)), *expected);
    }
    let invalid_default = with_field("A", "'int','default':'none'");
    assert_eq!(json(&reading(&with_field("A", "'int'"), Some(&invalid_default)), &[2]), "{'e':1}");
    assert!(json(&reading(&record("A", ""), Some(&invalid_default)), &[]).contains("its default is invalid"));
}

#[test]
fn an_invalid_schema_says_what_is_wrong() {
    let cases: &[(&[&str], &str)] = &[
        (&[], "no schema is given"),
        (&["// a\n{'type' 'int'}"], "line 2"),
        (&[&with_field("a.A", "'Missing'")], "the type a.Missing is not defined"),
        (&[&with_field("A", "{'type':'array'}")], "field e: the attribute \"items\" is missing"),
        (&[ENUM, &ENUM.replace("'A','B'", "'B','A'")], "the type E has two different definitions"),
        (&[&with_field("A", &decimal(4, 2)), &with_field("A", &decimal(4, 1))], "two different definitions"),
        (&["['int',['long']]"], "a union is a branch of another"),
        (&[&with_field("A','aliases':['B'],'doc':'", "['A','B']")], "the branch A occurs twice"),
        (&["['int','int']"], "the branch int occurs twice"),
        (&["{'type':'fixed','name':'F','size':-1}"], "-1 is not a number of bytes"),
        (&[&record(&"x".repeat(1025), "")], "exceeds 1024 bytes"),
    ];
    for (texts, expected) in cases {
        fails(parse(texts).map(drop), expected);
    }
}

#[test]
fn the_schema_of_a_generic_value_is_the_one_that_the_library_parses() {
    let text = "{'type':'record','name':'R','namespace':'n','doc':'d','aliases':['Q'],'x':1,'fields':[
        {'name':'a','type':['null','R'],'default':null,'doc':'e','aliases':['z'],'order':'ignore','y':2},
        {'name':'b','type':{'type':'map','x':3,'values':{'type':'long','logicalType':'timestamp-nanos'}}},
        {'name':'c','type':{'type':'array','items':{'type':'enum','name':'m.E','symbols':['A'],'default':'A'}}},
        {'name':'d','type':{'type':'fixed','name':'D','size':4,'logicalType':'decimal','precision':4,'scale':1}},
        {'name':'e','type':['m.E','D',{'type':'bytes','logicalType':'decimal','precision':3}]},
        {'name':'f','type':{'type':'fixed','name':'U','size':16,'logicalType':'uuid'}},
        {'name':'g','type':{'type':'int','connect.name':'io.debezium.time.Date'}}]}";
    let theirs = apache_avro::Schema::parse_str(&quoted(text)).unwrap();
    assert_eq!(format!("{:#?}", reading(text, None).schema().library()), format!("{theirs:#?}"));

    let reader = reading(&record("shop-prod.Value", ""), None);
    assert_eq!(reader.schema().name(), Some("shop-prod.Value"));
    assert_eq!(reader.schema().library().name().unwrap().to_string(), "shop_u002dprod.Value");
}
