//! The requests to `AvroJudge.java`, and its answers.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::ChildStdout;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use troupe_cluster::JavaChild;

use super::Difference;

/// A value as Java has read it, with what its schema says about it.
#[derive(Debug, Deserialize, PartialEq)]
pub enum Datum {
    Null,
    Boolean(bool),
    /// The name of the type or logical type, the number, and the text of a date or a time.
    Integer(String, i64, Option<String>),
    /// The number's bits.
    Float(i32),
    /// The number's bits.
    Double(i64),
    String(String),
    Bytes(Vec<u8>),
    Fixed(Vec<u8>),
    /// The unscaled number, and the text.
    Decimal(Vec<u8>, String),
    BigDecimal(String),
    Uuid(String),
    Duration([u8; 12]),
    /// All symbols, and the index of this one.
    Enum(Vec<String>, usize),
    /// The full names of all branches, and the index of this one.
    Union(Vec<String>, usize, Box<Datum>),
    Array(Vec<Datum>),
    Map(BTreeMap<String, Datum>),
    /// The simple name, and the fields.
    Record(String, Vec<Field>),
}

#[derive(Debug, Deserialize)]
pub struct Field {
    pub name: String,
    pub value: Datum,
    /// The value has the same encoding as the field's default, so a writer may omit it.
    pub is_default: bool,
}

impl PartialEq for Field {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, &self.value) == (&other.name, &other.value)
    }
}

#[derive(Debug, Deserialize, PartialEq)]
pub struct Reading {
    pub value: Datum,
    /// The stated differences that apply to the value.
    pub differences: Vec<Difference>,
}

pub struct Java {
    child: JavaChild,
    answers: BufReader<ChildStdout>,
}

impl Java {
    pub fn start() -> Self {
        let mut child = troupe_cluster::avro_judge().unwrap();
        Self { answers: BufReader::new(child.stdout.take().unwrap()), child }
    }

    /// Encodes a random value.
    pub fn write(&mut self, writer: &[String], seed: u64) -> Result<Vec<u8>, String> {
        self.ask(&json!({ "writer": writer, "seed": seed }))
    }

    pub fn read(
        &mut self,
        writer: &[String],
        reader: Option<&[String]>,
        data: &[u8],
    ) -> Result<Reading, String> {
        self.ask(&json!({ "writer": writer, "reader": reader, "data": data }))
    }

    fn ask<T: DeserializeOwned>(&mut self, request: &Value) -> Result<T, String> {
        self.child.stdin.as_mut().unwrap().write_all(format!("{request}\n").as_bytes()).unwrap();
        let mut answer = String::new();
        self.answers.read_line(&mut answer).unwrap();
        serde_json::from_str(&answer).unwrap_or_else(|error| {
            let log = fs::read_to_string(self.child.log()).unwrap();
            panic!("Java answers {request} with {answer:?}: {error}\n{log}")
        })
    }
}
