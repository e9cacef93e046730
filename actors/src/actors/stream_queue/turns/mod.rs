//! When a consumer may deliver: during a turn, through an open gate, and with room for the output. `queue`
//! grants the turns.

pub(super) mod gate_guard;
pub(super) mod messages;
pub(super) mod output_room;
pub(super) mod turn;
