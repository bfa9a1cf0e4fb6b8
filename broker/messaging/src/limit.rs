//! Limits that are too high for a test to reach, with smaller values for tests.

pub(crate) type Limit<T> = catalog::Limit<T, { cfg!(test) }>;
