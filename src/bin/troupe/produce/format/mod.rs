//! Turns a line into a record, with the properties of Kafka's `LineMessageReader`.

use std::borrow::Cow;

use kafka_troupe::producer::Outgoing;
use kafka_troupe_proto::config::nearest;

use super::encoding::Encoding;
use super::lines::find;
use crate::servers::MAX_WARNINGS;

const KEY_SEPARATOR: &str = "key.separator";
const HEADERS_DELIMITER: &str = "headers.delimiter";
const HEADERS_SEPARATOR: &str = "headers.separator";
const HEADERS_KEY_SEPARATOR: &str = "headers.key.separator";
const LINE_SEPARATOR: &str = "line.separator";
const NULL_MARKER: &str = "null.marker";

/// Every property of the input.
const KEYS: [&str; 9] = [
    "parse.key",
    "parse.headers",
    "ignore.error",
    KEY_SEPARATOR,
    HEADERS_DELIMITER,
    HEADERS_SEPARATOR,
    HEADERS_KEY_SEPARATOR,
    LINE_SEPARATOR,
    NULL_MARKER,
];

/// The room in a line for what is not stored, such as separators.
const SEPARATOR_BYTES: usize = 4 << 10;

/// A separator, and the property that sets it.
struct Separator {
    property: &'static str,
    text: String,
}

/// The layout of a line: `name:value,name:value<TAB>key<TAB>value`, of which headers and key are optional.
pub struct Format {
    has_key: bool,
    has_headers: bool,
    /// `ignore.error`: a part whose separator is missing is null instead of an error.
    is_lenient: bool,
    after_key: Separator,
    after_headers: Separator,
    between_headers: Separator,
    within_header: Separator,
    null_marker: Option<String>,
    pub line_separator: Option<String>,
    key_encoding: Encoding,
    value_encoding: Encoding,
}

impl Format {
    /// Checks and applies the properties. Of two values for a property, the later applies.
    pub fn new(
        properties: &[(String, String)],
        key_encoding: Encoding,
        value_encoding: Encoding,
    ) -> Result<Self, String> {
        for (key, value) in properties {
            check_property(key, value)?;
        }
        warn_of_unknown(properties);

        let get = |wanted: &str| {
            let found = properties.iter().rfind(|(key, _)| key == wanted);
            found.map(|(_, value)| value.as_str())
        };
        let is_on = |key| {
            let value = get(key).unwrap_or("false");
            let parsed = value.trim().to_ascii_lowercase().parse::<bool>();
            parsed.map_err(|_| format!("{key} must be true or false, not {value:?}"))
        };
        let separator =
            |property, default| Separator { property, text: get(property).unwrap_or(default).to_owned() };

        let format = Self {
            has_key: is_on("parse.key")?,
            has_headers: is_on("parse.headers")?,
            is_lenient: is_on("ignore.error")?,
            after_key: separator(KEY_SEPARATOR, "\t"),
            after_headers: separator(HEADERS_DELIMITER, "\t"),
            between_headers: separator(HEADERS_SEPARATOR, ","),
            within_header: separator(HEADERS_KEY_SEPARATOR, ":"),
            null_marker: get(NULL_MARKER).map(str::to_owned),
            line_separator: get(LINE_SEPARATOR).map(str::to_owned),
            key_encoding,
            value_encoding,
        };

        let expects_keys = get(KEY_SEPARATOR).is_some() || key_encoding != Encoding::Raw;
        if expects_keys && get("parse.key").is_none() {
            say!("warning: the records get no keys without --property parse.key=true");
        }

        format.check_distinct(&[&format.after_key])?;
        format.check_distinct(&[&format.after_headers, &format.between_headers, &format.within_header])?;
        Ok(format)
    }

    /// Requires the separators to differ from each other and from the null marker.
    fn check_distinct(&self, separators: &[&Separator]) -> Result<(), String> {
        let mut seen = Vec::from_iter(self.null_marker.as_ref().map(|marker| (NULL_MARKER, marker)));

        for Separator { property, text } in separators {
            if let Some((other, _)) = seen.iter().find(|(_, other_text)| *other_text == text) {
                return Err(format!("{other} and {property} are both {text:?}: change one of them"));
            }
            seen.push((property, text));
        }
        Ok(())
    }

    /// Whether the input is plain text, in which no separator or encoding was chosen to keep each byte.
    pub fn is_plain_text(&self) -> bool {
        self.line_separator.is_none() && self.is_raw()
    }

    fn is_raw(&self) -> bool {
        self.key_encoding == Encoding::Raw && self.value_encoding == Encoding::Raw
    }

    /// The length above which a line cannot hold a record of `record_bytes`.
    pub fn longest_line(&self, record_bytes: usize) -> usize {
        // Hex is the longest encoding, with two digits for each byte.
        let expansion = if self.is_raw() { 1 } else { 2 };
        record_bytes.saturating_mul(expansion).saturating_add(SEPARATOR_BYTES)
    }

    /// Fills `record` from a line. Errors do not quote the line, which may be long or confidential.
    pub fn parse<'a>(&self, mut line: &'a [u8], mut record: Outgoing<'a>) -> Result<Outgoing<'a>, String> {
        if line.is_empty() && (self.has_key || self.has_headers) && !self.is_lenient {
            return Err("the line is empty, so it has no separator; remove it".to_owned());
        }

        if self.has_headers
            && let Some(headers) = self.take(&mut line, &self.after_headers)?
        {
            let headers = self.unless_null(headers).unwrap_or_default();
            record = self.add_headers(headers, record)?;
        }

        if self.has_key
            && let Some(key) = self.take(&mut line, &self.after_key)?
        {
            let key = self.decode_field("key", key, self.key_encoding)?;
            record = record.key(key.map(Cow::into_owned));
        }

        Ok(match self.decode_field("value", line, self.value_encoding)? {
            Some(Cow::Borrowed(value)) => record.value(value),
            value => record.value(value.map(Cow::into_owned)),
        })
    }

    /// Adds the headers in `rest`, which has the form `name:value,name:value`.
    fn add_headers<'a>(&self, mut rest: &'a [u8], mut record: Outgoing<'a>) -> Result<Outgoing<'a>, String> {
        while !rest.is_empty() {
            let mut header = match self.between_headers.take(&mut rest) {
                Some(header) => header,
                None => std::mem::take(&mut rest),
            };

            let (name, value) = match self.take(&mut header, &self.within_header)? {
                Some(name) => (name, self.unless_null(header)),
                None => (header, None),
            };
            let Some(Ok(name)) = self.unless_null(name).map(str::from_utf8) else {
                return Err("a header's name must be UTF-8 and not the null.marker".to_owned());
            };

            record = record.header(name, value);
        }

        Ok(record)
    }

    /// Like [`Separator::take`], but a missing separator is an error unless the format is lenient.
    fn take<'a>(&self, rest: &mut &'a [u8], separator: &Separator) -> Result<Option<&'a [u8]>, String> {
        let Separator { property, text } = separator;
        match separator.take(rest) {
            None if !self.is_lenient => Err(format!(
                "the {property} {text:?} is missing; correct the line, set --property {property}=..., or \
                 accept such lines with `--property ignore.error=true`"
            )),
            part => Ok(part),
        }
    }

    /// Decodes the key or the value, as `name` says. The null marker gives `None`.
    fn decode_field<'a>(
        &self,
        name: &str,
        text: &'a [u8],
        encoding: Encoding,
    ) -> Result<Option<Cow<'a, [u8]>>, String> {
        let Some(text) = self.unless_null(text) else { return Ok(None) };

        encoding.decode(text).map(Some).map_err(|form| {
            format!("the {name} is not {form}; correct the line, or change --{name}-encoding")
        })
    }

    /// Returns `text` unless it is the null marker.
    fn unless_null<'a>(&self, text: &'a [u8]) -> Option<&'a [u8]> {
        let is_null = self.null_marker.as_ref().is_some_and(|marker| marker.as_bytes() == text);
        if is_null { None } else { Some(text) }
    }
}

impl Separator {
    /// Removes the first part and the separator from `rest`, and returns the part.
    fn take<'a>(&self, rest: &mut &'a [u8]) -> Option<&'a [u8]> {
        let length = find(rest, self.text.as_bytes())?;
        let (part, after) = rest.split_at(length);

        *rest = &after[self.text.len()..];
        Some(part)
    }
}

fn warn_of_unknown(properties: &[(String, String)]) {
    let mut unknown = properties.iter().map(|(key, _)| key).filter(|key| !KEYS.contains(&key.as_str()));

    for key in unknown.by_ref().take(MAX_WARNINGS) {
        say!(
            "warning: {key} is not a property of the input, and is ignored; a producer's needs \
             --producer-property"
        );
    }

    let omitted = unknown.count();
    if omitted > 0 {
        say!("warning: {omitted} more properties of the input are ignored");
    }
}

/// Refuses or warns about a property that is probably a mistake. A misspelled key is an error, because
/// records that were split wrongly cannot be taken back.
fn check_property(key: &str, value: &str) -> Result<(), String> {
    if !KEYS.contains(&key) {
        if let Some(meant) = nearest(key, KEYS.into_iter()) {
            return Err(format!("{key} is not a property of the input: did you mean {meant}?"));
        }
        return Ok(());
    }

    if value.is_empty() && key != NULL_MARKER {
        return Err(format!("{key} is empty: give it a value, in quotes if the shell would interpret it"));
    }

    let resembles_regex = value.len() > 1 && value.contains(['\\', '[']);
    if key == HEADERS_SEPARATOR && resembles_regex {
        return Err(format!("{key} is plain text, not a regular expression: give only the separator itself"));
    }

    if [r"\t", r"\n", r"\r", r"\r\n"].contains(&value) {
        say!(
            "warning: {key} contains a backslash; for the control character, write {key}=$'{value}' in bash"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests;
