//! Marks a value that a message often contains many times at one address, such as the executor of
//! all tasks in a launch. A serializer may copy the bytes that it has written for that address. The
//! mark is a newtype, so it is not part of any encoding.

use serde::{Serialize, Serializer};

/// The name of the newtype as which [`Repeated`] is serialized.
pub const NAME: &str = "Repeated";

/// A marked value. It must live as long as the whole message: the address of a temporary value may
/// be reused for a different one.
#[derive(Debug)]
pub struct Repeated<'a, T: ?Sized>(pub &'a T);

impl<T: Serialize + ?Sized> Serialize for Repeated<'_, T> {
    #[inline]
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_newtype_struct(NAME, self.0)
    }
}
