//! Messages that wait before they come to their consumers: for a [`delay`] level, as [`timers`], in [`transactions`],
//! and after a [`pop`]. Begin with `runner`, which drives all four kinds.

mod clock_set_back;
pub mod delay;
mod escape;
pub mod hand_over;
pub mod pop;
mod runner;
pub(crate) mod state;
pub mod timers;
pub mod transactions;
