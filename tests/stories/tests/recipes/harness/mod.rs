//! What the recipes and mistakes of all pages share.

mod cases;
mod checks;
mod outages;
mod scene;

pub(crate) use cases::*;
pub(crate) use checks::*;
pub(crate) use outages::*;
pub(crate) use scene::*;
