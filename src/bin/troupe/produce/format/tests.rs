use super::*;
use crate::flag_values::key_value;

fn format(properties: &str, encoding: Encoding) -> Result<Format, String> {
    let properties: Vec<_> = properties.split_whitespace().map(|it| key_value(it).unwrap()).collect();
    Format::new(&properties, encoding, encoding)
}

fn parsed(properties: &str, encoding: Encoding, line: &str) -> Result<String, String> {
    format(properties, encoding)?.parse(line.as_bytes(), Outgoing::to("t")).map(|it| format!("{it:?}"))
}

#[test]
fn a_line_is_split_at_the_first_of_each_separator() {
    let record = || Outgoing::to("t");
    for (properties, line, expected) in [
        ("", "a\tb", record().value("a\tb")),
        ("", "", record().value("")),
        ("null.marker=", "", record()),
        ("parse.key=TRUE key.separator=::", "a:b::c::d", record().key("a:b").value("c::d")),
        ("parse.key=true null.marker=-", "\t-", record().key("")),
        ("parse.key=true ignore.error=true", "a", record().value("a")),
        (
            "parse.headers=true headers.separator=|",
            "a:1:2|a:\tv",
            record().header("a", "1:2").header("a", "").value("v"),
        ),
    ] {
        assert_eq!(parsed(properties, Encoding::Raw, line), Ok(format!("{expected:?}")), "{properties}");
    }
}

#[test]
fn encoded_fields_can_hold_separators() {
    let expected = Ok(format!("{:?}", Outgoing::to("t").key("\t").value(b"\xff\r\n")));
    assert_eq!(parsed("parse.key=true", Encoding::Hex, "09\tFf0d0a"), expected);
    assert_eq!(parsed("parse.key=true", Encoding::Base64, "CQ==\t/w0K"), expected);
}

#[test]
fn errors_name_the_property_or_the_flag() {
    for (properties, line, message) in [
        ("parse.keys=true", "", "did you mean parse.key?"),
        ("parse.key=yes", "", "parse.key must be true or false"),
        ("key.separator=", "", "key.separator is empty"),
        ("headers.separator=:", "", "headers.separator and headers.key.separator are both"),
        ("key.separator=- null.marker=-", "", "null.marker and key.separator are both"),
        (r"headers.separator=\|", "", "not a regular expression"),
        ("parse.headers=true", "a:1", "headers.delimiter \"\\t\" is missing"),
        ("parse.headers=true", "a\t", "headers.key.separator \":\" is missing"),
        ("parse.headers=true null.marker=-", "-:1\t", "a header's name"),
        ("parse.key=true", "+1\t", "--key-encoding"),
        ("parse.key=true", "", "the line is empty"),
        ("", "abc", "the value is not hex"),
    ] {
        let error = parsed(properties, Encoding::Hex, line).unwrap_err();
        assert!(error.contains(message), "{properties}: {error}");
    }
}
