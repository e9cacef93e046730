//! Members in processes that end in each way that an application can, or that are killed.
//!
//! The processes are examples of this package, so build them first, as for the module `examples`.

mod ended;
mod killed;
