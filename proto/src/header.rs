//! Typed custom headers (`CommandCustomHeader`), which are read from and written to a frame's `extFields`.
//!
//! RocketMQ does not enforce its "required" annotation: a missing field gets Java's default, and the handler fails
//! later. Baton reports at once which field of which header is missing or has the wrong type. The handler answers with
//! the code that RocketMQ would have used.

mod auth;
mod broker;
mod challenge;
mod client;
mod controller;
mod namesrv;
mod pop;
mod proxy;

pub use auth::*;
pub use broker::*;
pub use challenge::*;
pub use client::*;
pub use controller::*;
pub use namesrv::*;
pub use pop::*;
pub use proxy::*;

pub use crate::remoting::PackedFields;

/// A custom header of a [`crate::remoting::Frame`].
pub trait PackedHeader: Sized {
    /// Reads the header. Fails if a field is missing or has the wrong type.
    fn unpack(ext: &PackedFields) -> Result<Self, HeaderError>;
    fn pack(&self, ext: &mut PackedFields);
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    #[error("{header}: field `{field}` is missing")]
    Missing { header: &'static str, field: &'static str },
    #[error("{header}: field `{field}` is `{value}`: want {want}")]
    IllTyped { header: &'static str, field: &'static str, value: String, want: &'static str },
}

/// The type of a field, and its text form. `parse` returns `None` if the text is of another type.
pub trait Field: Sized {
    const WANT: &'static str;
    fn parse(text: &str) -> Option<Self>;
    fn write(&self, text: &mut String);
}

macro_rules! integer_field {
    ($($t:ty => $want:literal),*) => {$(
        impl Field for $t {
            const WANT: &'static str = $want;
            fn parse(text: &str) -> Option<Self> { text.parse().ok() }
            fn write(&self, text: &mut String) { text.push_str(itoa::Buffer::new().format(*self)) }
        }
    )*};
}
integer_field!(i32 => "an integer of 32 bits", i64 => "an integer of 64 bits");

impl Field for String {
    const WANT: &'static str = "text";
    fn parse(text: &str) -> Option<Self> {
        Some(text.to_owned())
    }
    fn write(&self, text: &mut String) {
        text.push_str(self);
    }
}

/// Reads `true` in any case, as `Boolean.parseBoolean` does, and `1` as true. Everything else is false.
///
/// C++ clients up to 2.2.0 send `1`. RocketMQ's brokers take it for false, and store a batch as one unreadable message.
impl Field for bool {
    const WANT: &'static str = "true or false";
    fn parse(text: &str) -> Option<Self> {
        Some(text == "1" || text.eq_ignore_ascii_case("true"))
    }
    fn write(&self, text: &mut String) {
        text.push_str(if *self { "true" } else { "false" });
    }
}

/// How a struct member maps to a field: `T` must be there, `Option<T>` may be absent.
pub trait Member: Sized {
    fn get(ext: &PackedFields, header: &'static str, field: &'static str) -> Result<Self, HeaderError>;
    fn put(&self, ext: &mut PackedFields, field: &'static str);
}

impl<T: Field> Member for T {
    fn get(ext: &PackedFields, header: &'static str, field: &'static str) -> Result<Self, HeaderError> {
        Option::<T>::get(ext, header, field)?.ok_or(HeaderError::Missing { header, field })
    }
    fn put(&self, ext: &mut PackedFields, field: &'static str) {
        ext.insert_with(field, |text| self.write(text));
    }
}

impl<T: Field> Member for Option<T> {
    fn get(ext: &PackedFields, header: &'static str, field: &'static str) -> Result<Self, HeaderError> {
        let Some(text) = ext.get(field) else { return Ok(None) };
        T::parse(text).map(Some).ok_or_else(|| HeaderError::IllTyped {
            header,
            field,
            value: text.to_owned(),
            want: T::WANT,
        })
    }
    fn put(&self, ext: &mut PackedFields, field: &'static str) {
        if let Some(value) = self {
            value.put(ext, field);
        }
    }
}

/// Declares a header: `header! { /// doc  pub struct Name { field: Type = "wireName", … } }`. `Option<T>` members may
/// be absent.
macro_rules! header {
    ($(
        $(#[$doc:meta])*
        pub struct $name:ident { $($(#[$fdoc:meta])* $field:ident: $ty:ty = $wire:literal),* $(,)? }
    )*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct $name { $($(#[$fdoc])* pub $field: $ty),* }

        impl $name {
            /// Names of all fields, as they travel.
            pub const FIELDS: &'static [&'static str] = &[$($wire),*];
        }

        impl $crate::header::PackedHeader for $name {
            #[allow(unused_variables)] // a header without fields reads nothing
            fn unpack(ext: &$crate::remoting::PackedFields) -> Result<Self, $crate::header::HeaderError> {
                Ok($name { $($field: $crate::header::Member::get(ext, stringify!($name), $wire)?),* })
            }
            #[allow(unused_variables)] // a header without fields writes nothing
            fn pack(&self, ext: &mut $crate::remoting::PackedFields) {
                $($crate::header::Member::put(&self.$field, ext, $wire);)*
            }
        }
    )*};
}
pub(crate) use header;

#[cfg(test)]
mod tests;
