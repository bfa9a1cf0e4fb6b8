//! An operator gives the manual's commands in any order, beside messages of each kind and one fault at a time.
//!
//! `step` draws the steps of a seed. `run` carries each out on a [`Site`], which is real processes or the simulation,
//! and compares the result with the `model`. `seeds` shrinks a failure to the steps that it needs.
//!
//! A new command needs its [`Step`], its rule in the model, its arm in `run`, and its [`Command`] on a site.

mod clients;
mod model;
mod run;
mod seeds;
mod site;
mod step;

pub use clients::QUEUES;
pub use seeds::{check_seeds, play};
pub use site::{Answered, ClusterFile, Command, FILLER, LOG_FILE_BYTES, Site};
pub use step::{Damage, GROUPS, Set, Step, TOPICS};
