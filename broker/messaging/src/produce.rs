//! The operations that append messages for clients. Begin with [`send`].

pub mod deduplication;
pub mod end_transaction;
pub mod recall;
pub mod send;
pub mod send_back;
