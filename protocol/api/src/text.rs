//! JSON forms of types of `protocol` whose own serialization is meant for messages between nodes. Each module
//! is for serde's attribute `with`.

/// The state of a task under its name in Mesos, such as `TASK_RUNNING`.
pub mod task_state {
    use protocol::TaskState;
    use serde::{Deserialize, Deserializer, Serializer, de};

    /// Writes the name of a state.
    ///
    /// # Errors
    /// The serializer fails.
    pub fn serialize<S: Serializer>(state: &TaskState, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(state.name())
    }

    /// Reads the name of a state.
    ///
    /// # Errors
    /// No state has this name.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<TaskState, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

/// A UUID in its usual text form, or null.
pub mod optional_uuid {
    use protocol::Uuid;
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

    /// Writes a UUID with dashes.
    ///
    /// # Errors
    /// The serializer fails.
    pub fn serialize<S: Serializer>(uuid: &Option<Uuid>, serializer: S) -> Result<S::Ok, S::Error> {
        uuid.as_ref().map(ToString::to_string).serialize(serializer)
    }

    /// Reads a UUID with or without dashes.
    ///
    /// # Errors
    /// The text does not have 32 hexadecimal digits.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Uuid>, D::Error> {
        let Some(text) = Option::<String>::deserialize(deserializer)? else { return Ok(None) };
        let digits = text.replace('-', "");
        match u128::from_str_radix(&digits, 16) {
            Ok(bits) if digits.len() == 32 => Ok(Some(Uuid(bits.to_be_bytes()))),
            _ => Err(de::Error::custom(format!("'{text}' is not a UUID"))),
        }
    }
}
