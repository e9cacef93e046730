//! Rows of a reset in a file, as `kafka-consumer-groups --reset-offsets --export` prints and `--from-file`
//! reads them: `topic,partition,offset` (0.11 on), or `group,topic,partition,offset` (2.2 on, for several
//! groups).
//!
//! From 2.2, Kafka quotes long or unusual names. This module reads quotes, and writes them where needed.
//!
//! The reader also takes the file as a spreadsheet saves it: with other separators, a title, empty rows and
//! columns, or a header row, which then decides the order of the columns.

use std::fmt;

use crate::TopicPartition;
use crate::offset_lines::{self, Line, LineErrors, OffsetRows};

/// The field separators, in the order in which they are tried.
const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];

/// One row of a reset file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ResetRow {
    /// The group, or `None` in a file without a group column.
    pub group: Option<String>,
    /// The partition.
    pub key: TopicPartition,
    /// The new offset.
    pub offset: i64,
}

impl fmt::Display for ResetRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(group) = &self.group {
            write!(f, "{},", quoted(group))?;
        }
        write!(f, "{},{},{}", quoted(&self.key.topic), self.key.partition, self.offset)
    }
}

fn quoted(name: &str) -> String {
    let has_special_character = name.contains([',', '"', '\n', '\r', '\u{feff}']);
    if has_special_character || name.trim() != name || name.is_empty() {
        format!("\"{}\"", name.replace('"', "\"\""))
    } else {
        name.to_owned()
    }
}

/// Parses a file, ignoring empty lines. Returns the rows sorted and without duplicates.
///
/// # Errors
/// The first lines that are invalid, differ from the first row in their columns, or contradict an earlier
/// line.
pub fn parse(text: &str) -> Result<Vec<ResetRow>, LineErrors> {
    read(text).map(|file| file.rows)
}

/// Reads a file as [`parse`] does, and also returns the title lines that were skipped.
pub fn read(text: &str) -> Result<OffsetRows<ResetRow>, LineErrors> {
    let mut layout = Layout::default();
    let to_row = |(group, key), offset| ResetRow { group, key, offset };
    offset_lines::read(text, |line| layout.parse_line(line), may_be_title, to_row)
}

/// What a file has one offset for: a partition, and its group if the file has that column.
type RowKey = (Option<String>, TopicPartition);

/// What the lines so far have decided for the rest of the file.
#[derive(Default)]
struct Layout {
    /// The separator of the first row or header.
    separator: Option<char>,
    /// The columns of the last header.
    header: Option<Columns>,
    /// Whether the first row has a group.
    has_groups: Option<bool>,
}

impl Layout {
    fn parse_line(&mut self, line: &str) -> Result<Line<RowKey>, String> {
        let separator = self.separator.unwrap_or_else(|| separator_of(line));

        let parsed = fields(line, separator).and_then(|fields| self.parse_fields(&fields));
        if parsed.is_ok() {
            self.separator = Some(separator);
        } else if !line.contains(separator) && line.contains(SEPARATORS) {
            let other = separator_of(line);
            return Err(format!("is separated by {other:?}, but the rows above it by {separator:?}"));
        }

        parsed
    }

    fn parse_fields(&mut self, fields: &[String]) -> Result<Line<RowKey>, String> {
        let row = match row(fields, self.header) {
            Ok(row) => row,
            // A line that is no row may be a header.
            Err(why) => {
                let columns = Columns::from_header(fields)?.ok_or(why)?;
                self.header = Some(columns);
                return Ok(Line::Header);
            }
        };

        let has_group = row.group.is_some();
        let expects_group = *self.has_groups.get_or_insert(has_group);
        if has_group != expects_group {
            return Err("has a different number of fields than the previous rows".to_owned());
        }

        Ok(Line::Row((row.group, row.key), row.offset))
    }
}

/// The separator that makes a line a row, or else the one that occurs most often in it. The count alone would
/// mislead in `a;b;c;d;e,orders,0,5`, whose group has semicolons.
fn separator_of(line: &str) -> char {
    let makes_a_row = |separator: &char| fields(line, *separator).is_ok_and(|it| row(&it, None).is_ok());
    let commonest = || SEPARATORS.into_iter().max_by_key(|separator| line.matches(*separator).count());

    SEPARATORS.into_iter().find(makes_a_row).or_else(commonest).unwrap_or(',')
}

/// Whether a line can be skipped as a title. A line with a number in a field may be a damaged row instead,
/// and one with three fields a header in an unknown order.
fn may_be_title(line: &str) -> bool {
    let is_number = |text: &str| whole_number(text).is_some();
    let has_few_fields = fields(line, separator_of(line))
        .is_ok_and(|fields| fields.len() < 3 && !fields.iter().any(|field| is_number(field)));
    let ends_with_numbers = line.split_whitespace().rev().take(2).all(is_number);

    has_few_fields && !ends_with_numbers
}

/// The index of each column in a row.
#[derive(Clone, Copy)]
struct Columns {
    group: Option<usize>,
    topic: usize,
    partition: usize,
    offset: usize,
    /// The number of columns.
    count: usize,
}

impl Columns {
    /// The columns of a file without a header.
    fn positional(count: usize) -> Result<Self, String> {
        match count {
            3 => Ok(Self { group: None, topic: 0, partition: 1, offset: 2, count }),
            4 => Ok(Self { group: Some(0), topic: 1, partition: 2, offset: 3, count }),
            _ => Err("is neither topic,partition,offset nor group,topic,partition,offset".to_owned()),
        }
    }

    /// The columns that a header row names; none if the fields are not a header.
    fn from_header(fields: &[String]) -> Result<Option<Self>, String> {
        let normalize = |field: &String| field.to_lowercase().replace(['#', ' ', '_', '-', '.'], "");
        let names: Vec<_> = fields.iter().map(normalize).collect();
        let find = |wanted: &[&str]| {
            let mut found = (0..names.len()).filter(|at| wanted.contains(&names[*at].as_str()));
            match (found.next(), found.next()) {
                (first, None) => Ok(first),
                _ => Err(format!("has two columns that could be the {}: remove one", wanted[0])),
            }
        };

        let group = find(&["group", "groupid", "groupname", "consumergroup"])?;
        let topic = find(&["topic", "topicname"])?;
        let partition = find(&["partition", "partitionid"])?;
        let offset = find(&["offset", "newoffset"])?;

        match (topic, partition, offset) {
            (Some(topic), Some(partition), Some(offset)) => {
                Ok(Some(Self { group, topic, partition, offset, count: names.len() }))
            }
            (_, None, None) => Ok(None),
            _ => Err("is a header that lacks one of the columns topic, partition and offset".to_owned()),
        }
    }
}

fn row(fields: &[String], header: Option<Columns>) -> Result<ResetRow, String> {
    let columns = match header {
        Some(columns) => columns,
        None => Columns::positional(fields.len())?,
    };
    if fields.len() > columns.count {
        return Err("has more fields than the header".to_owned());
    }

    let field = |at: usize| fields.get(at).map_or("", String::as_str);
    let group = columns.group.map(field);
    let topic = field(columns.topic);
    let partition = field(columns.partition);
    let offset = field(columns.offset);

    if topic.is_empty() || group == Some("") {
        return Err("has an empty name".to_owned());
    }
    if topic.contains(SEPARATORS) {
        return Err(format!("has {topic:?} where a topic should be"));
    }

    let number = whole_number(partition).and_then(|number| i32::try_from(number).ok());
    let Some(number @ 0..) = number else {
        return Err(format!("has {partition:?} where a partition should be"));
    };

    let Some(offset) = whole_number(offset) else {
        let advice = if offset.starts_with(char::is_numeric) {
            ": write all its digits, without thousands separators or an exponent"
        } else {
            ""
        };
        return Err(format!("has {offset:?} where an offset should be{advice}"));
    };

    Ok(ResetRow { group: group.map(str::to_owned), key: TopicPartition::new(topic, number), offset })
}

/// An integer, also as `12.0` or `1.2E+01`. Not `1.000`, which may be a thousand, nor `1.23E+11`, which has
/// lost digits.
fn whole_number(text: &str) -> Option<i64> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));

    // The exponent moves that many digits of the fraction before the point. The rest must be zeros.
    let exponent = exponent.parse().ok()?;
    let (shifted, rest) = fraction.split_at_checked(exponent)?;
    if text.ends_with(".000") || rest.contains(|digit| digit != '0') {
        return None;
    }

    [whole, shifted].concat().parse().ok()
}

/// The fields of one line, without the quotes and the blanks around them, and without empty fields at the
/// end.
fn fields(line: &str, separator: char) -> Result<Vec<String>, String> {
    let is_blank = |c: char| c.is_whitespace() && c != separator;
    let mut fields = Vec::new();
    let mut rest = line;

    loop {
        let (field, after) = match rest.trim_start_matches(is_blank).strip_prefix('"') {
            Some(inside) => quoted_field(inside)?,
            None => {
                let end = rest.find(separator).unwrap_or(rest.len());
                (rest[..end].trim().to_owned(), &rest[end..])
            }
        };
        fields.push(field);

        let after = after.trim_start_matches(is_blank);
        match after.strip_prefix(separator) {
            Some(next) => rest = next,
            None if after.is_empty() => break,
            None => return Err("has text after a closing quote".to_owned()),
        }
    }

    while fields.last().is_some_and(String::is_empty) {
        fields.pop();
    }

    Ok(fields)
}

/// Splits at the closing quote into the field and the rest. A doubled quote is an escaped quote.
fn quoted_field(mut rest: &str) -> Result<(String, &str), String> {
    let mut field = String::new();
    loop {
        let (inside, after) = rest.split_once('"').ok_or("has a quote that is not closed")?;
        field.push_str(inside);

        match after.strip_prefix('"') {
            Some(next) => {
                field.push('"');
                rest = next;
            }
            None => return Ok((field, after)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::input::FileKind;

    fn row(group: Option<&str>, topic: &str, partition: i32, offset: i64) -> ResetRow {
        ResetRow { group: group.map(str::to_owned), key: TopicPartition::new(topic, partition), offset }
    }

    #[test]
    fn rows_of_one_group_and_of_several_are_read() {
        let rows = vec![row(None, "t.x", 0, 5), row(None, "t.x", 1, 6)];
        assert_eq!(parse("t.x,1,6\n\n t.x , 0 , 5\r\n"), Ok(rows));
        let rows =
            vec![row(Some("a, b"), "t", 0, 5), row(Some("g"), "a-topic-with-a-long-name-indeed", 3, -1)];
        let text = "g,\"a-topic-with-a-long-name-indeed\",3,-1\n\"a, b\",t,0,5\n";
        assert_eq!(parse(text), Ok(rows));
        assert_eq!(parse(""), Ok(vec![]));
    }

    #[test]
    fn every_invalid_row_is_reported_with_its_line_number() {
        let text = "t,0,5\ng,t,0,5\nt,0\nt,x,5\nt,-1,5\nt,0,\n,0,5\n\"t,0,5\n\"t\"x,0,5\nt,0,6\nt,0,5\n";
        let errors: Vec<String> = parse(text).unwrap_err().iter().map(ToString::to_string).collect();
        assert_eq!(
            errors,
            [
                r#"line 2: "g,t,0,5" has a different number of fields than the previous rows"#,
                r#"line 3: "t,0" is neither topic,partition,offset nor group,topic,partition,offset"#,
                r#"line 4: "t,x,5" has "x" where a partition should be"#,
                r#"line 5: "t,-1,5" has "-1" where a partition should be"#,
                r#"line 6: "t,0," is neither topic,partition,offset nor group,topic,partition,offset"#,
                r#"line 7: ",0,5" has an empty name"#,
                r#"line 8: "\"t,0,5" has a quote that is not closed"#,
                r#"line 9: "\"t\"x,0,5" has text after a closing quote"#,
                r#"line 10: "t,0,6" conflicts with line 1"#,
            ]
        );
    }

    #[test]
    fn a_spreadsheet_gives_the_rows_of_the_clean_file() {
        for text in [
            "\u{feff}t,0,5\r,,\rt,1,60\r\"\",\"\",\"\"",
            "sep=;\nt;0;5;\n\"t\" ; \"1\";60;;",
            "\"t\"\t\"0\"\t5\nt\t1\t60",
            "Offsets of May 2026,,\n\nt,0.0,5.00\n# checked\nt,1,6.0E+01",
            "Rows,2\nNEW-OFFSET,Note,Partition , Topic\n5,\"a, b\",0,t\n60,,1,t",
            "topic,partition,offset\nt,0,5\ntopic,partition,offset\nt,1,60",
        ] {
            assert_eq!(parse(text), parse("t,0,5\nt,1,60"), "{text:?}");
        }
        assert_eq!(parse("a;b;c;d;e,topic,0,5"), Ok(vec![row(Some("a;b;c;d;e"), "topic", 0, 5)]));
        assert_eq!(parse("topic;group.id;partition;offset\nt;g;0;5"), parse("g,t,0,5"));
    }

    #[test]
    fn an_ambiguous_or_damaged_first_line_is_refused() {
        for (first, why) in [
            ("t,0", "is neither"),
            ("t 0 5", "is neither"),
            ("t,O,S", "where a partition"),
            ("#REF!,#REF!,#REF!", "where a partition"),
            ("t;0;1.000", "all its digits"),
            ("t;0;1,234,567", "all its digits"),
            ("t,0,1.23457E+11", "all its digits"),
            ("Thema,Offset,Partition", "lacks one of the columns"),
            ("topic,partition,offset,new offset", "two columns"),
            ("topic,partition,offset\nt,0,1,234", "more fields than the header"),
        ] {
            let error = parse(&format!("{first}\nt,1,6")).expect_err(first).to_string();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn the_first_row_or_header_decides_the_separator() {
        for text in ["t;0;5\nt,1,6", "topic;partition;offset\nt,1,6", "Plan, final\nt;0;5\nt,1,6"] {
            let error = parse(text).expect_err(text).to_string();
            assert!(
                error.contains(r#""t,1,6" is separated by ',', but the rows above it by ';'"#),
                "{error}"
            );
        }
        let error = parse("t;0;5\nt;1;1,234,567,890").unwrap_err().to_string();
        assert!(error.contains("all its digits"), "{error}");
    }

    #[test]
    fn only_a_title_or_a_comment_may_be_in_another_encoding() {
        let parse_bytes = |bytes: &[u8]| parse(&FileKind::ResetCsv.decode(bytes).unwrap());
        let mixed = [&b"\xdcbersicht\n# f\xfcr\n"[..], "bücher,t,0,5".as_bytes()].concat();
        assert_eq!(parse_bytes(&mixed), parse("bücher,t,0,5"));

        let utf16 = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        for (bytes, line) in [
            (b"b\xfccher,t,0,5\ng,t,0,5".to_vec(), "line 1: "),
            (b"PK\x03\x04\x14\0".to_vec(), "line 1: "),
            (utf16("t,0,5\n"), "line 1: "),
            ([utf16("\u{feff}t,0,5\n"), b"t,1,6\n".to_vec()].concat(), "line 2: "),
        ] {
            let error = parse_bytes(&bytes).unwrap_err().to_string();
            assert!(error.starts_with(line) && error.ends_with("save it as UTF-8"), "{error}");
        }
    }

    proptest! {
        #[test]
        fn rows_round_trip(
            rows in proptest::collection::btree_map(
                ("[^\r\n\0\u{fffd}]{1,9}", "[a-zA-Z0-9._-]{1,9}", 0..=i32::MAX), any::<i64>(), 0..20,
            ),
            has_groups in any::<bool>(),
        ) {
            let mut known = BTreeMap::new();
            for ((group, topic, partition), offset) in &rows {
                let row = row(has_groups.then_some(group.as_str()), topic, *partition, *offset);
                known.entry((row.group.clone(), row.key.clone())).or_insert(row);
            }
            let rows: Vec<ResetRow> = known.into_values().collect();
            let text: String = rows.iter().map(|row| format!("{row}\n")).collect();
            prop_assert_eq!(parse(&text), Ok(rows));
        }

        #[test]
        fn no_text_makes_it_panic(text in "[a,\"0-9 \n-]{0,20}|.{0,40}") {
            let _ = parse(&text);
        }
    }
}
