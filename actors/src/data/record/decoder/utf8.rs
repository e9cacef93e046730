use std::error::Error;

use super::{Decoder, value};
use crate::data::record::Record;

/// Decodes the value as a `String`. A tombstone or invalid UTF-8 is an error. For a lossy conversion, use
/// [`Record::text`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Utf8;

impl Decoder for Utf8 {
    type Output = String;

    fn decode(&self, record: &Record) -> Result<String, Box<dyn Error + Send + Sync>> {
        Ok(std::str::from_utf8(value(record)?)?.to_owned())
    }
}
