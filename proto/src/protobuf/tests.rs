use prost_types::{DescriptorProto, FieldDescriptorProto};

use super::File;
use super::statements::MAX_DEPTH;

/// Describes the messages of a text, as in `Order(1 id, 2 note)[Line()]`.
fn outline(text: &str) -> String {
    let file = File::parse(text).unwrap();
    assert_eq!(file.skipped, None);
    described(&file.descriptor.message_type)
}

fn described(messages: &[DescriptorProto]) -> String {
    let of_field = |field: &FieldDescriptorProto| format!("{} {}", field.number(), field.name());
    let of_message = |message: &DescriptorProto| {
        let fields: Vec<String> = message.field.iter().map(of_field).collect();
        let nested = described(&message.nested_type);
        let nested = if nested.is_empty() { nested } else { format!("[{nested}]") };
        format!("{}({}){nested}", message.name(), fields.join(", "))
    };
    messages.iter().map(of_message).collect::<Vec<_>>().join(" ")
}

#[test]
fn what_registries_serve_and_protoc_refuses_is_read() {
    let statements = [
        r#"reserved 2, "email";"#,
        r#"reserved 2 to 4, 'email', 9 to max; reserved email;"#,
        r#"option (confluent.message_meta).tags = ["PII", "EU"];"#,
        r#"option (doc) = { text: "}" items: [{ a: 1 }, { b: [2] }] [ext.c] { d: 3; } };"#,
        "option (doc) = { a: 1 # it's a comment\n };",
        "option (pattern) = \"^\\d+\n\\w$\";",
        r#"option (doc) = "say \"message B {\"";"#,
        "// message B {\n /* message C { */ ;;",
        "extensions 100 to 199 [declaration = { number: 100 }];",
    ];
    for statement in statements {
        let text = format!("message A {{ {statement} int64 id = 1; message B {{}} }} message C {{}}");
        assert_eq!(outline(&text), "A(1 id)[B()] C()", "{statement}");
    }

    let file = File::parse("\u{feff}package shop-prod.public.2024;").unwrap();
    assert_eq!(file.descriptor.package(), "shop-prod.public.2024");
}

#[test]
fn an_edition_is_read() {
    let text = r#"edition = "2024"; import option "a.proto"; option features.field_presence = IMPLICIT;
        export message A { local message B {} B b = 1 [features.message_encoding = DELIMITED]; local enum E { X = 0; } }"#;
    assert_eq!(outline(text), "A(1 b)[B()]");
}

#[test]
fn a_keyword_may_be_a_name() {
    let text =
        "message message { message message = 1; string option = 2; enum enum { option = 0; reserved = 1; } }
        service S { rpc message (message) returns (message) { option (a) = { message {} }; } }";
    assert_eq!(outline(text), "message(1 message, 2 option)");
}

#[test]
fn maps_and_groups_add_their_types_in_the_order_of_the_text() {
    let text = "message A { message First {} map<string, A> unit_prices = 0x10;
        oneof choice { group Part = 010 { optional int32 n = 1; } } message Last {} }";
    assert_eq!(
        outline(text),
        "A(16 unit_prices, 8 part)[First() UnitPricesEntry(1 key, 2 value) Part(1 n) Last()]"
    );
}

#[test]
fn names_may_be_wrapped_and_strings_escaped() {
    let text = r#"message A { repeated . shop
        .Line lines = 1 [(a) = [1, 2], json_name = "\x61\142\u00e9" '\"\q']; }"#;
    let field = &File::parse(text).unwrap().descriptor.message_type[0].field[0];
    assert_eq!((field.type_name(), field.json_name()), (".shop.Line", "abé\"q"));
}

#[test]
fn an_unknown_statement_is_skipped_unless_it_may_be_a_message() {
    for statement in ["int64 id = ;", "future thing { a { } }", "int64 id = 1 }  message Z {"] {
        let file = File::parse(&format!("message A {{\n  {statement} }} message B {{}}")).unwrap();
        assert_eq!(file.skipped.unwrap(), "2:3: this statement is not understood");
        assert_eq!(file.descriptor.message_type.last().unwrap().name(), "B");
    }

    let refused = [
        ("sealed message A {}", "1:1: this statement is not understood"),
        ("option a = 1 message A {}", "1:1: this statement is not understood"),
        ("message {}", "1:1: expected a name"),
        ("\n message A {", "2:2: this block has no `}`"),
        ("message A {} }", "1:14: a `}` has no `{`"),
        ("option a = \"é", "1:12: a string has no end"),
        ("option a = [", "1:1: an option has no end"),
        ("/*/", "1:1: a comment has no end"),
    ];
    for (text, expected) in refused {
        assert_eq!(File::parse(text).unwrap_err(), expected);
    }
}

#[test]
fn a_text_at_each_limit_is_read_and_one_past_it_is_refused() {
    for head in ["message A {", "unknown {"] {
        let nested = |depth: usize| File::parse(&(head.repeat(depth) + &"}".repeat(depth)));
        nested(MAX_DEPTH).unwrap();
        assert!(nested(MAX_DEPTH + 1).unwrap_err().ends_with("the recursion limit of 64"));
    }

    let named = |bytes: usize| File::parse(&format!("message {} {{}}", "a".repeat(bytes)));
    named(1024).unwrap();
    assert!(named(1025).unwrap_err().ends_with("the limit of 1024 bytes"));

    let deep_option =
        format!("option (a) = {}{}; message A {{}}", "{ a ".repeat(100_000), "}".repeat(100_000));
    assert_eq!(outline(&deep_option), "A()");
}

#[test]
fn only_a_file_with_one_public_import_and_no_message_forwards() {
    let forwards_to = |text: &str| File::parse(text).unwrap().forwards_to().map(str::to_owned);

    assert_eq!(forwards_to(r#"import "a.proto"; import public "b.proto";"#).unwrap(), "b.proto");
    assert_eq!(forwards_to(r#"import "b.proto";"#), None);
    assert_eq!(forwards_to(r#"import public "a.proto"; import public "b.proto";"#), None);
    assert_eq!(forwards_to(r#"import public "b.proto"; message A {}"#), None);
}
