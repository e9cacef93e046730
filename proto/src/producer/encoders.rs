//! Recognizes the keys and values that this process has encoded with the schema of a registry.
//!
//! Such data has its schema id in a prefix: a zero byte and 32 bits. Other producers put the id in a header,
//! which readers prefer. So a header that is copied from an input must go if the output was encoded anew, and
//! must stay if the input's data is forwarded.
//!
//! The prefix alone does not tell these apart. Forwarded Avro data with four null fields and a fifth that is
//! set begins with `00 00 00 00 02`, like the prefix of the id 2. So the id must be that of an encoder, and
//! the rest must be something that this encoder writes.

use std::collections::BTreeMap;
use std::sync::{PoisonError, RwLock};

/// Whether the bytes after a schema id can be an encoder's.
type Fits = Box<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// The encoders by schema id and definition. An id has several if the process uses several registries or
/// contexts. None is removed, because data outlives its encoder.
static ENCODERS: RwLock<BTreeMap<u32, BTreeMap<String, Fits>>> = RwLock::new(BTreeMap::new());

/// Notes an encoder, unless one with this id and `definition` is known. `fits` must accept all that it writes
/// after the id.
pub fn note_encoder(schema_id: u32, definition: &str, fits: impl Fn(&[u8]) -> bool + Send + Sync + 'static) {
    let mut encoders = ENCODERS.write().unwrap_or_else(PoisonError::into_inner);

    let with_id = encoders.entry(schema_id).or_default();
    with_id.entry(definition.to_owned()).or_insert_with(|| Box::new(fits));
}

/// Whether a key or a value is the output of an encoder.
pub(super) fn is_encoded(data: &[u8]) -> bool {
    let Some(([0, id @ ..], payload)) = data.split_first_chunk::<5>() else { return false };

    let encoders = ENCODERS.read().unwrap_or_else(PoisonError::into_inner);
    let with_id = encoders.get(&u32::from_be_bytes(*id));
    with_id.is_some_and(|with_id| with_id.values().any(|fits| fits(payload)))
}
