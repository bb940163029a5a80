//! Collects the structure and the bytes of the present program's formats.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use libactor::codec::{self, CustomCodec, FormatList};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::schema::{FormatKind, RecordedFormat, Release, ValueShape};
use crate::tracer::Exploration;

/// Decodes a value with the present program, and encodes it again.
type Rewriter = Box<dyn Fn(&[u8]) -> Result<Vec<u8>, String>>;

#[derive(Default)]
pub(crate) struct FormatRecorder {
    pub(crate) release: Release,
    pub(crate) exploration: Exploration,
    pub(crate) problems: Vec<String>,
    rewriters: BTreeMap<String, Rewriter>,
    /// The cases that the samples of each encoding have, so that shared types are sampled only once.
    covered: BTreeMap<String, BTreeSet<String>>,
}

impl FormatKind {
    pub(crate) fn bytes_of(self, sample: &str) -> Vec<u8> {
        if self == Self::Json { sample.into() } else { STANDARD.decode(sample).unwrap() }
    }

    fn sample_of(self, bytes: &[u8]) -> String {
        if self != Self::Json {
            return STANDARD.encode(bytes);
        }
        let mut value: serde_json::Value = serde_json::from_slice(bytes).unwrap();
        value.sort_all_objects();
        value.to_string()
    }
}

impl FormatRecorder {
    /// Returns a sample after the present program has read and written it.
    pub(crate) fn rewrite(&self, name: &str, sample: &str) -> Result<String, String> {
        let kind = self.release.formats[name].kind;
        self.rewriters[name](&kind.bytes_of(sample)).map(|bytes| kind.sample_of(&bytes))
    }

    /// Adds a format with encoded values.
    pub(crate) fn add(
        &mut self,
        name: &str,
        format: RecordedFormat,
        values: Vec<Result<Vec<u8>, String>>,
        rewriter: Rewriter,
    ) {
        let mut samples = Vec::new();
        for bytes in values {
            // A decoder may normalize an invented value.
            match bytes.and_then(|bytes| rewriter(&bytes)) {
                Ok(bytes) => samples.push(format.kind.sample_of(&bytes)),
                Err(error) => {
                    self.problems.push(format!("{name}: the program cannot read what it writes: {error}"))
                }
            }
        }
        assert!(self.release.formats.insert(name.to_owned(), format).is_none(), "'{name}' is listed twice");
        self.release.samples.insert(name.to_owned(), samples);
        self.release.types.clone_from(&self.exploration.types);
        self.rewriters.insert(name.to_owned(), rewriter);
    }

    pub(crate) fn trace<T: DeserializeOwned>(
        &mut self,
        name: &str,
        kind: FormatKind,
        encode: impl Fn(&T) -> Result<Vec<u8>, String> + 'static,
        decode: impl Fn(&[u8]) -> Result<T, String> + 'static,
    ) {
        let mut format = RecordedFormat { kind, shape: ValueShape::Example };
        let mut values = Vec::new();
        match self.exploration.invent::<T>() {
            Ok(invention) => {
                let encoding = if kind == FormatKind::Custom { name.to_owned() } else { format!("{kind:?}") };
                let covered = self.covered.entry(encoding).or_default();
                format.shape = invention.shape;
                for (value, cases) in invention.values {
                    if values.is_empty() || !cases.is_subset(covered) {
                        values.push(encode(&value));
                        covered.extend(cases);
                    }
                }
            }
            Err(problem) => self.problems.push(format!("{name}: {problem}")),
        }
        self.add(name, format, values, Box::new(move |bytes| encode(&decode(bytes)?)));
    }
}

impl FormatList for FormatRecorder {
    fn message<T: Serialize + DeserializeOwned + 'static>(&mut self, name: &str) {
        // Nodes find the receiver of a message by this name. Only a name with a dot was chosen for that.
        if let Some(on_wire) = libactor::message_name::<T>().filter(|on_wire| on_wire.contains('.')) {
            self.constant(&format!("name of {name}"), on_wire);
        }
        self.trace::<T>(
            name,
            FormatKind::Message,
            |value| codec::with_encoded(value, usize::MAX, <[u8]>::to_vec).map_err(|error| error.to_string()),
            |bytes| codec::decode(bytes).map_err(|error| error.to_string()),
        );
    }

    fn json<T: Serialize + DeserializeOwned + 'static>(&mut self, name: &str) {
        self.trace::<T>(
            name,
            FormatKind::Json,
            |value| serde_json::to_vec(value).map_err(|error| error.to_string()),
            |bytes| serde_json::from_slice(bytes).map_err(|error| error.to_string()),
        );
    }

    fn custom<T: DeserializeOwned + 'static>(&mut self, name: &str, codec: CustomCodec<T>) {
        self.trace::<T>(
            name,
            FormatKind::Custom,
            move |value| (codec.encode)(value).ok_or_else(|| "its encoder fails".to_owned()),
            move |bytes| (codec.decode)(bytes).ok_or_else(|| "its decoder fails".to_owned()),
        );
    }

    fn constant(&mut self, name: &str, text: &str) {
        assert!(
            self.release.constants.insert(name.to_owned(), text.to_owned()).is_none(),
            "'{name}' is listed twice"
        );
    }
}
