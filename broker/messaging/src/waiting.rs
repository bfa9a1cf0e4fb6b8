//! Messages that wait before they come to their consumers: for a `delay` level, as `timers`, in `transactions`,
//! and after a `pop`. Begin with `runner`, which drives all four kinds. `dead_letters` wait for an operator,
//! and so do `parked` messages, whose topic is deleted.
//! `retry_transfer` brings retries to a group that has changed between pulls and pops.

mod clock_set_back;
mod dead_letters;
pub(crate) mod delay;
mod escape;
pub(crate) mod hand_over;
pub(crate) mod parked;
pub(crate) mod pop;
pub(crate) mod retry_transfer;
mod runner;
pub(crate) mod state;
pub(crate) mod timers;
pub(crate) mod transactions;

pub use dead_letters::{first_dead_letter_position, move_dead_letters, send_dead_letters_away};
pub use delay::{first_delayed_position, log_position};
pub use hand_over::pass_on_progress;
pub use pop::table::GroupQueue;
pub use timers::{first_timer_position, recall_handle, timers_delivered_before};
pub use transactions::first_half_position;
