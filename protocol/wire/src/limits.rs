//! Limits of the decoders.

/// Maximum nesting of arrays and objects in JSON requests. Source: stout's parser.
pub(crate) const MAX_JSON_DEPTH: usize = 200;
/// Maximum nesting of messages. Source: the default of protobuf, which prost shares.
pub(crate) const MAX_MESSAGE_DEPTH: usize = 100;
/// Maximum number of bytes of a request that an error message repeats, and maximum length of the list of missing
/// fields. Not in Mesos, which repeats everything.
pub(crate) const MAX_ERROR_BYTES: usize = 64 << 10;
/// Maximum memory that the elements of all lists and maps in a message may use after decoding, in bytes, without
/// their texts. An element of two bytes can use thousands. The limit allows for fifty thousand tasks in one call. Not
/// in Mesos.
pub(crate) const MAX_DECODED_BYTES: usize = 256 << 20;
/// Maximum number of times that the bytes of a message may be copied to merge fields that were sent in several
/// pieces. Protobuf allows such pieces, but no known program sends them at every level of nested messages. Not in
/// Mesos.
pub(crate) const MAX_MERGE_COPIES: usize = 4;
