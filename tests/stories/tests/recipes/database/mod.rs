//! database.md: storing each record once.

mod sqlite;
mod stored_offsets;
mod unique_key;
