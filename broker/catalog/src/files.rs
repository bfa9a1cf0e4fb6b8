//! The tables on disk, in the store's folder `config`. Begin with [`writer`].

mod journal_file;
mod journal_line;
pub mod json_file;
pub(crate) mod lost;
pub mod missing_tables;
mod progress_files;
pub(crate) mod progress_journal;
mod settings_journal;
mod table_checksum;
pub mod table_sizes;
pub mod timer_checkpoint;
pub(crate) mod writer;
