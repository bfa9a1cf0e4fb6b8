//! The numbers that replication rests on. Each has a type of its own, so that none can stand in for another.
//!
//! On the wire, on disk and in texts they are the bare numbers.

use crate::header::Field;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($raw:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $raw);

        impl $name {
            pub const MIN: $name = $name(<$raw>::MIN);
            pub const MAX: $name = $name(<$raw>::MAX);

            /// The bare number, for codecs, logs and metrics.
            #[inline]
            pub const fn get(self) -> $raw {
                self.0
            }

            #[inline]
            pub const fn to_be_bytes(self) -> [u8; size_of::<$raw>()] {
                self.0.to_be_bytes()
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(&self.0, f)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl FromStr for $name {
            type Err = ParseIntError;

            fn from_str(text: &str) -> Result<$name, ParseIntError> {
                text.parse().map($name)
            }
        }

        impl Field for $name {
            const WANT: &'static str = <$raw>::WANT;

            fn parse(text: &str) -> Option<$name> {
                text.parse().ok()
            }

            fn write(&self, text: &mut String) {
                self.0.write(text);
            }
        }
    };
}

number! {
    /// The id of one replica of a broker set. The controllers assign it. Nameservers and clients know the master as
    /// [`MASTER_ID`].
    BrokerId(i64)
}

/// The id under which nameservers and clients see the master of a set.
pub const MASTER_ID: BrokerId = BrokerId(0);

impl BrokerId {
    /// Stands for the id of a replica that has none yet.
    pub const UNASSIGNED: BrokerId = BrokerId(0);
    /// The smallest id that controllers assign.
    pub const FIRST: BrokerId = BrokerId(1);

    /// The ids that controllers assign before `end`.
    pub fn all_below(end: BrokerId) -> impl Iterator<Item = BrokerId> {
        (BrokerId::FIRST.0..end.0).map(BrokerId)
    }

    /// The next larger id. The largest id has none, and stays.
    pub const fn next(self) -> BrokerId {
        BrokerId(self.0.saturating_add(1))
    }
}

number! {
    /// The number of a mastership of a broker set. It grows with each committed election.
    Epoch(i32)
}

impl Epoch {
    /// The last epoch of a log that has none, as in RocketMQ.
    pub const NONE: Epoch = Epoch(-1);
    /// The epoch of a set that has never had a master, and of a set with fixed roles.
    pub const ZERO: Epoch = Epoch(0);
    pub const FIRST: Epoch = Epoch(1);
    /// Every epoch is smaller. No set has had a billion elections, so such a number is damaged or invented, and no
    /// epoch could follow it.
    pub const LIMIT: Epoch = Epoch(1_000_000_000);

    pub const fn next(self) -> Epoch {
        self.skip(1)
    }

    pub const fn previous(self) -> Epoch {
        self.skip(-1)
    }

    /// The epoch that so many elections lead to.
    pub const fn skip(self, elections: i32) -> Epoch {
        Epoch(self.0.saturating_add(elections))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn texts_and_json_have_the_bare_numbers() {
        let epochs = BTreeMap::from([(BrokerId(2), Epoch::NONE)]);
        assert_eq!(format!("{epochs:?} {:>3}", Epoch(7)), "{2: -1}   7");
        assert_eq!(crate::json::to_vec(&epochs), br#"{"2":-1}"#);
        assert_eq!(crate::json::from_slice::<BTreeMap<_, _>>(br#"{2:"-1"}"#).ok(), Some(epochs));
        assert_eq!("7".parse(), Ok(Epoch(7)));
    }
}
