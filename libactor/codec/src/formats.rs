//! A way for a crate to name the types that later releases must read.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// An encoding that is not derived by serde. The functions return `None` if they fail.
#[derive(Debug)]
pub struct CustomCodec<T> {
    /// Returns the bytes of a value.
    pub encode: fn(&T) -> Option<Vec<u8>>,
    /// Returns the value that the bytes encode.
    pub decode: fn(&[u8]) -> Option<T>,
}

/// Receives the outermost types of a crate's stored records, and of the messages of programs that users build, so that a test
/// can compare them with those of an earlier release. The types can stay private, and a program that has no such test contains no code for them.
///
/// A name identifies a format across releases, so it must never change.
pub trait FormatList {
    /// Adds a type that is encoded as a message.
    fn message<T: Serialize + DeserializeOwned + 'static>(&mut self, name: &str);

    /// Adds a type that is encoded as JSON.
    fn json<T: Serialize + DeserializeOwned + 'static>(&mut self, name: &str);

    /// Adds a type with another encoding.
    fn custom<T: DeserializeOwned + 'static>(&mut self, name: &str, codec: CustomCodec<T>);

    /// Adds a text that must never change, such as a statement that creates a table.
    fn constant(&mut self, name: &str, text: &str);
}
