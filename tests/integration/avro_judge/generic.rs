//! The generic values that correspond to Java's.

use kafka_troupe::avro::apache_avro::{Decimal, types::Value};

use super::java::Datum;

pub fn value(datum: &Datum) -> Value {
    match datum {
        Datum::Null => Value::Null,
        Datum::Boolean(it) => Value::Boolean(*it),
        Datum::Integer(kind, number, _) => integer(kind, *number),
        Datum::Float(bits) => Value::Float(f32::from_bits(*bits as u32)),
        Datum::Double(bits) => Value::Double(f64::from_bits(*bits as u64)),
        Datum::String(text) => Value::String(text.clone()),
        Datum::Bytes(bytes) => Value::Bytes(bytes.clone()),
        Datum::Fixed(bytes) => Value::Fixed(bytes.len(), bytes.clone()),
        Datum::Decimal(unscaled, _) => Value::Decimal(Decimal::new(unscaled).unwrap()),
        Datum::BigDecimal(text) => Value::BigDecimal(text.parse().unwrap()),
        Datum::Uuid(text) => Value::Uuid(text.parse().unwrap()),
        Datum::Duration(bytes) => Value::Duration(bytes.into()),
        Datum::Enum(symbols, index) => Value::Enum(*index as u32, symbols[*index].clone()),
        Datum::Union(_, index, it) => Value::Union(*index as u32, Box::new(value(it))),
        Datum::Array(items) => Value::Array(items.iter().map(value).collect()),
        Datum::Map(entries) => Value::Map(entries.iter().map(|(key, it)| (key.clone(), value(it))).collect()),
        Datum::Record(_, fields) => {
            Value::Record(fields.iter().map(|it| (it.name.clone(), value(&it.value))).collect())
        }
    }
}

fn integer(kind: &str, number: i64) -> Value {
    match kind {
        "int" => Value::Int(number as i32),
        "long" => Value::Long(number),
        "date" => Value::Date(number as i32),
        "time-millis" => Value::TimeMillis(number as i32),
        "time-micros" => Value::TimeMicros(number),
        "timestamp-millis" => Value::TimestampMillis(number),
        "timestamp-micros" => Value::TimestampMicros(number),
        "timestamp-nanos" => Value::TimestampNanos(number),
        "local-timestamp-millis" => Value::LocalTimestampMillis(number),
        "local-timestamp-micros" => Value::LocalTimestampMicros(number),
        "local-timestamp-nanos" => Value::LocalTimestampNanos(number),
        other => panic!("Java has read an integer of the unknown type {other}"),
    }
}

/// Like `==`, but `NaN` equals itself, and the sign of a zero and the scale of a big decimal matter.
pub fn same(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Float(a), Value::Float(b)) => a.to_bits() == b.to_bits(),
        (Value::Double(a), Value::Double(b)) => a.to_bits() == b.to_bits(),
        (Value::BigDecimal(a), Value::BigDecimal(b)) => {
            a == b && a.fractional_digit_count().max(0) == b.fractional_digit_count().max(0)
        }
        (Value::Union(i, a), Value::Union(j, b)) => i == j && same(a, b),
        (Value::Array(a), Value::Array(b)) => a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same(a, b)),
        (Value::Map(a), Value::Map(b)) => {
            a.len() == b.len() && a.iter().all(|(key, a)| b.get(key).is_some_and(|b| same(a, b)))
        }
        (Value::Record(a), Value::Record(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.0 == b.0 && same(&a.1, &b.1))
        }
        _ => a == b,
    }
}
