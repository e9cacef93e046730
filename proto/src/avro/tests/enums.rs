//! Rust enums as symbols, strings and branches.

use super::*;
use crate::avro::ByPosition;

const STATUS: &str = "{'type':'enum','name':'Status','symbols':['Paid','Open','None']}";

#[derive(Debug, Deserialize, Serialize, PartialEq)]
enum State {
    Open,
    Paid,
}

#[derive(Debug, Deserialize, Serialize, PartialEq)]
struct Amount {
    n: i32,
}

#[derive(Debug, Deserialize, Serialize, PartialEq)]
enum Event {
    Deposit(Amount),
    Withdrawal { n: i32 },
}

const DEPOSIT: Event = Event::Deposit(Amount { n: 1 });

/// A union of `null` and of records with the same field.
fn union(names: &[&str]) -> String {
    let branch = |name: &&str| match *name {
        "null" => "'null'".to_owned(),
        _ => record(name, "{'name':'n','type':'int'}"),
    };
    format!("[{}]", names.iter().map(branch).collect::<Vec<_>>().join(","))
}

#[test]
fn the_first_variant_is_not_null() {
    for (schema, open) in [
        (format!("['null',{STATUS}]"), "02 02"),
        (format!("['null',{STATUS},'long']"), "02 02"),
        (format!("['null','string',{STATUS}]"), "04 02"),
        ("['null','string']".to_owned(), "02 084f70656e"),
    ] {
        both_ways(&schema, State::Open, open);
        both_ways(&schema, Some(State::Open), open);
        both_ways(&schema, None::<State>, "00");
        fails(read::<State>(&schema, "00"), "no variant of the enum means null; use an Option");
    }
    fails(
        write(&format!("['null',{STATUS}]").replace("Open", "OPEN"), State::Open),
        "not one of the symbols",
    );
    fails(write("['null','int']", State::Open), "the variant Open names no branch or symbol");
    #[derive(Debug, Deserialize, Serialize, PartialEq)]
    enum Discount {
        None,
        Null,
    }
    both_ways(&format!("['null',{STATUS}]"), Discount::None, "02 04");
    both_ways(&format!("['null',{STATUS}]"), Discount::Null, "00");
    both_ways("['null','string']", Some(Discount::None), "02 084e6f6e65");
    let ambiguous = format!("['null',{STATUS}]").replace("None", "Null");
    fails(write(&ambiguous, Discount::Null), "may mean null or a symbol; use an Option");
    both_ways(&ambiguous, Some(Discount::Null), "02 04");
    both_ways("'string'", State::Paid, "08 50616964");
    fails(read::<State>(STATUS, "04"), "unknown variant `None`");
}

#[test]
fn branches_match_by_name() {
    let schema = union(&["bank.Withdrawal", "bank.deposit"]);
    both_ways(&schema, DEPOSIT, "02 02");
    both_ways(&schema, Event::Withdrawal { n: 1 }, "00 02");
    let schema = union(&["null", "Withdrawal", "Deposit"]);
    both_ways(&schema, Some(DEPOSIT), "04 02");
    both_ways(&schema, DEPOSIT, "04 02");
    both_ways(&schema, None::<Event>, "00");
    fails(read::<Event>(&schema, "00"), "means null");
    // a topic with one schema for each kind of event
    both_ways(&record("Deposit", "{'name':'n','type':'int'}"), DEPOSIT, "02");
    fails(write(&record("Refund", "{'name':'n','type':'int'}"), DEPOSIT), "names no branch");

    #[derive(Debug, Deserialize, Serialize, PartialEq)]
    enum Mixed {
        Status(State),
        String(String),
        Date(String),
        Null,
        #[serde(rename = "b.Twin")]
        Second(Amount),
        #[serde(other)]
        Rest,
    }
    let others = format!("['null','string',{STATUS},{},", logical("int", "'date'"));
    let schema = union(&["a.Twin", "b.Twin"]).replacen('[', &others, 1);
    both_ways(&schema, Mixed::Null, "00");
    both_ways(&schema, Mixed::String("Null".into()), "02 084e756c6c");
    both_ways(&schema, Mixed::Status(State::Open), "04 02");
    both_ways(&schema, Mixed::Date("1970-01-02".into()), "06 02");
    both_ways(&schema, Mixed::Second(Amount { n: 1 }), "0a 02");
    assert_eq!(read(&schema, "08 02"), Ok(Mixed::Rest));
}

#[test]
fn position_never_overrides_a_name() {
    let unnamed = "no variant has the name of this type";
    fails(read::<Event>(&union(&["Refund", "Deposit"]), "00 02"), unnamed);
    fails(read::<Event>(&union(&["Deposit", "Refund"]), "02 02"), unnamed);
    fails(read::<Event>(&union(&["Refund", "Withdrawal"]), "00 02"), unnamed);
    fails(read::<Option<Event>>(&union(&["A", "B"]), "00 02"), unnamed);
    fails(write(&union(&["A", "B"]), Some(DEPOSIT)), "names no branch");
    fails(write(&union(&["null", "A", "B"]), DEPOSIT), "names no branch");
    fails(read::<Event>(&union(&["null", "A", "B"]), "00"), "invalid type: null");
    fails(write(&union(&["A", "Amount"]), DEPOSIT), "holds the struct Amount");
    fails(read::<Event>(&union(&["A", "Amount"]), "00 02"), "holds the struct Amount");
}

#[test]
fn a_struct_needs_its_name_only_among_several_records() {
    both_ways(&union(&["A", "Amount"]), Amount { n: 1 }, "02 02");
    fails(write(&union(&["A", "B"]), Amount { n: 1 }), "the struct Amount names no single record");
    fails(write(&union(&["A", "B"]), serde_json::json!({ "n": 1 })), "fits both record A and record B");
}

#[test]
fn a_record_that_only_a_position_selects_is_reported() {
    for (names, expected) in
        [(["A", "B"], Some(ByPosition { variant: "Deposit", record: "A" })), (["A", "Deposit"], None)]
    {
        let reader = reading(&union(&names), None);
        assert_eq!(reader.schema().write(&DEPOSIT, &mut Vec::new()).unwrap(), expected);
    }
}
