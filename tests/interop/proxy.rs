//! RocketMQ's clients through `mqproxy`. They are told its address, and nothing else.

mod features;
mod losses;
mod users;
