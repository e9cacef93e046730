//! A state whose memory is only a cache of a copy on disk, without I/O.
//!
//! | Module | Job |
//! |---|---|
//! | `rows` | How a copy stores its header, its entries and the index of their due times |
//! | `ranges` | The keys for which memory needs no disk |
//! | `dirty` | The keys whose entries may differ from those on disk |
//! | `import` | Lets a first restore write without reading |
//! | `cache` | Loads and evicts entries, and collects each checkpoint |
//!
//! A *checkpoint* is one atomic write. Afterwards, the copy has exactly the committed writes before the
//! position in its header.

mod cache;
mod dirty;
mod import;
#[cfg(test)]
mod model;
mod ranges;
mod rows;

pub use cache::{Cache, Lookup, Source};
pub use rows::{Checkpoint, DiskError, Header, MemoryRows, RowVisitor, RowWriter, Rows, Stage};
