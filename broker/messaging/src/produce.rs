//! The operations that append messages for clients. Begin with [`send`].

pub mod end_transaction;
pub mod recall;
pub mod send;
pub mod send_back;
