//! An actor that the application has started, and to which several streams may deliver.

pub(super) mod target;
