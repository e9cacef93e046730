//! The simulation itself: what it finds, what it reports, and where it runs.

mod causes;
mod coverage;
mod effects;
mod killing;
mod manual;
mod mistakes;
