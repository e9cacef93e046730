//! The simulation itself: what it finds, what it reports, and where it runs.

mod mistakes;
