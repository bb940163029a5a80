//! The GPUs that a task requests: a number or a part, a type, and a minimum of memory.

use std::fmt;
use std::str::FromStr;

use protocol::Scalar;
use protocol::gpus::{GpuModel, MAX_MODEL_BYTES, WHOLE_GPU, is_part};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::validate::{Validity, require};
use super::written::Notation;
use super::{TaskSize, TaskTemplate, ValueError, Written};

/// The smallest part of a GPU, in thousandths. Each process needs some hundred megabytes of the device for its context.
const MIN_PART: u64 = 10;

/// A whole number of GPUs, or a part of one GPU.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct GpuCount {
    millis: u64,
}

impl GpuCount {
    /// Returns the amount of the resource `gpus`.
    pub fn amount(self) -> Scalar {
        Scalar::from_millis(self.millis)
    }

    /// Returns the number of devices that the task sees. A part counts as one.
    pub fn devices(self) -> u32 {
        u32::try_from(self.millis.div_ceil(WHOLE_GPU)).unwrap_or(u32::MAX)
    }

    /// Reports whether no GPU is requested.
    pub fn is_zero(self) -> bool {
        self.millis == 0
    }

    /// Reports whether this is a part of one GPU.
    pub fn is_part(self) -> bool {
        is_part(self.amount())
    }

    /// Returns a multiple. More than one GPU is rounded up to whole GPUs.
    pub fn times(self, factor: u32) -> Self {
        let product = Self { millis: self.millis.saturating_mul(factor.into()) };
        if product.is_part() { product } else { product.devices().into() }
    }
}

impl From<u32> for GpuCount {
    fn from(count: u32) -> Self {
        Self { millis: u64::from(count) * WHOLE_GPU }
    }
}

impl FromStr for GpuCount {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        let invalid = || ValueError::GpuCount(text.to_owned());
        let number: f64 = text.parse().map_err(|_| invalid())?;
        // Rounding down lets six tasks with a sixth each share a device.
        let millis = (number * WHOLE_GPU as f64 + 1e-6) as u64;
        let is_whole = number.fract() == 0.0 && (0.0..=f64::from(u32::MAX)).contains(&number);
        if is_whole || (MIN_PART..WHOLE_GPU).contains(&millis) { Ok(Self { millis }) } else { Err(invalid()) }
    }
}

impl fmt::Display for GpuCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.amount(), f)
    }
}

/// A whole number is written as an integer.
impl Serialize for GpuCount {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.is_part() {
            serializer.serialize_f64(self.amount().as_f64())
        } else {
            serializer.serialize_u32(self.devices())
        }
    }
}

struct GpuCountVisitor;

impl de::Visitor<'_> for GpuCountVisitor {
    type Value = GpuCount;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number such as 2 or 0.25; a model belongs into gpu_type")
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<GpuCount, E> {
        number.to_string().parse().map_err(E::custom)
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<GpuCount, E> {
        number.to_string().parse().map_err(E::custom)
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<GpuCount, E> {
        number.to_string().parse().map_err(E::custom)
    }
}

impl<'de> Deserialize<'de> for GpuCount {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // Jobs are JSON or TOML, which pass on any number despite this hint.
        deserializer.deserialize_u32(GpuCountVisitor)
    }
}

/// Words from the name of a model, such as `a100` or `A100-80GB`. A `|` separates alternatives.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GpuType {
    /// The letters and digits of each alternative, in lower case.
    alternatives: Vec<String>,
}

impl Notation for GpuType {
    fn read(text: &str) -> Result<Self, ValueError> {
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || " -_.+/|".contains(letter);
        let squash = |name: &str| {
            name.to_ascii_lowercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "")
        };
        let alternatives: Vec<String> = text.split('|').map(squash).collect();
        if text.len() > MAX_MODEL_BYTES
            || !text.chars().all(is_allowed)
            || alternatives.iter().any(String::is_empty)
        {
            return Err(ValueError::GpuType(text.to_owned()));
        }
        Ok(Self { alternatives })
    }
}

/// Reports whether a text consists of some of these words, each complete and in their order.
fn consists_of(text: &str, words: &[String]) -> bool {
    let mut rests = std::collections::BTreeSet::from([text]);
    for word in words {
        let shorter: Vec<&str> =
            rests.iter().copied().filter_map(|rest| rest.strip_prefix(word.as_str())).collect();
        rests.extend(shorter);
    }
    rests.contains("")
}

impl GpuType {
    /// Reports whether the type names a model. A MIG instance is only a slice of its GPU, so the name of that GPU alone
    /// does not match it.
    pub fn matches(&self, model: &GpuModel) -> bool {
        let words = model.words();
        let of_parent = words.iter().position(|word| word == "mig").unwrap_or(0);
        self.alternatives
            .iter()
            .any(|text| consists_of(text, &words) && !consists_of(text, &words[..of_parent]))
    }
}

/// The value of `--gpus`: `N`, `TYPE:N`, or `TYPE` for one GPU.
#[derive(Clone, Debug, PartialEq)]
pub struct GpuRequest {
    /// The number or the part.
    pub count: GpuCount,
    /// Absent for any model other than a slice.
    pub gpu_type: Option<Written<GpuType>>,
}

impl FromStr for GpuRequest {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        // Docker's `--gpus=all` names no model.
        let is_type = text.contains(|letter: char| letter.is_ascii_alphabetic()) && text != "all";
        match text.rsplit_once(':') {
            Some((name, count)) => Ok(Self { count: count.parse()?, gpu_type: Some(name.parse()?) }),
            None if is_type => Ok(Self { count: GpuCount::from(1), gpu_type: Some(text.parse()?) }),
            None => Ok(Self { count: text.parse()?, gpu_type: None }),
        }
    }
}

/// The models that a task accepts.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct GpuFilter {
    gpu_type: Option<GpuType>,
    /// The minimum memory of the whole device.
    memory_bytes: u64,
}

impl GpuFilter {
    /// Reports whether a model has the type and enough memory. A slice suits only a task whose type names it.
    pub fn accepts(&self, model: &GpuModel) -> bool {
        u64::from(model.memory_gb) << 30 >= self.memory_bytes
            && self.gpu_type.as_ref().map_or(!model.is_slice(), |wanted| wanted.matches(model))
    }
}

impl TaskSize {
    /// Sets the number of GPUs, and their type if the request names one.
    pub fn request_gpus(&mut self, request: GpuRequest) {
        self.gpus = request.count;
        if let Some(gpu_type) = request.gpu_type {
            self.gpu_type = Some(Box::new(gpu_type));
        }
    }

    /// Returns the models that suit the task. For a part of a GPU, that part must have the requested memory.
    pub fn gpu_filter(&self) -> GpuFilter {
        let bytes = self.gpu_mem.as_deref().map_or(0, |size| size.bytes());
        let part = if self.gpus.is_part() { self.gpus.millis } else { WHOLE_GPU };
        GpuFilter {
            gpu_type: self.gpu_type.as_deref().map(|written| GpuType::clone(written)),
            memory_bytes: bytes.saturating_mul(WHOLE_GPU) / part,
        }
    }

    /// Reports whether a model suits the task.
    pub fn accepts_gpu(&self, model: &GpuModel) -> bool {
        self.gpu_filter().accepts(model)
    }

    /// Reports whether the task requests a type, a minimum of memory, or a part of a GPU.
    pub fn has_gpu_details(&self) -> bool {
        self.gpus.is_part() || self.gpu_type.is_some() || self.gpu_mem.is_some()
    }
}

impl TaskTemplate {
    pub(super) fn validate_gpus(&self) -> Validity {
        let size = &self.resources;
        let sidecars_have_gpus = self.sidecars.iter().any(|sidecar| !sidecar.resources.gpus.is_zero());
        require(
            !size.has_gpu_details() || !size.gpus.is_zero() || sidecars_have_gpus,
            "resources.gpus",
            "is 0, so a type or a memory size of GPUs has no effect: request a GPU, for example with --gpus=1",
        )?;
        require(
            !size.gpus.is_part() || !sidecars_have_gpus,
            "resources.gpus",
            "must be a whole number if a sidecar has GPUs too",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn model(name: &str, memory_gb: u32) -> GpuModel {
        GpuModel { name: name.to_owned(), memory_gb }
    }

    fn size(json: &str) -> TaskSize {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn types_match_whole_words_of_a_model() {
        for (name, matching, others) in [
            ("NVIDIA A100-SXM4-80GB", "a100 A100-80GB a100_sxm4 nvidia h100|a100", "a10 a1000 100 a100-40gb"),
            ("NVIDIA A10", "a10", "a100 a10g"),
            ("NVIDIA GeForce RTX 2080 Ti", "rtx2080ti 2080_ti rtx_2080", "rtx208"),
            ("NVIDIA A100-SXM4-40GB MIG 1g.5gb", "1g.5gb a100_1g.5gb mig", "a100 2g.10gb"),
            ("AMD Instinct MI300X", "mi300x amd", "mi300"),
        ] {
            let model = model(name, 0);
            let matches = |text: &str| GpuType::read(text).unwrap().matches(&model);
            assert!(matching.split(' ').all(matches), "{name}");
            assert!(!others.split(' ').any(matches), "{name}");
            assert!(matches(&model.short_name()), "{name}");
        }
    }

    #[test]
    fn count_is_whole_or_a_part_of_one_gpu() {
        for (text, count) in
            [("2", "2"), ("a100:2", "2"), ("a100", "1"), ("t4:.29", "0.29"), ("0.16667", "0.166")]
        {
            assert_eq!(text.parse::<GpuRequest>().unwrap().count.to_string(), count);
        }
        for text in ["", "1.5", "-1", "0.0001", "a100:", ":2", "a:b:1", "a:nan", "a:1e30", "all"] {
            assert!(text.parse::<GpuRequest>().is_err(), "{text}");
        }
    }

    #[test]
    fn whole_numbers_and_parts_are_written_as_numbers() {
        assert_eq!(serde_json::to_string(&size(r#"{"gpus": 2.0}"#).gpus).unwrap(), "2");
        let part = size(r#"{"gpus": 0.25}"#);
        assert_eq!(size(&serde_json::to_string(&part).unwrap()), part);
    }

    #[test]
    fn memory_of_a_part_is_that_part_of_the_device() {
        let half = size(r#"{"gpus": 0.5, "gpu_mem": "20GB"}"#);
        assert!(half.accepts_gpu(&model("a", 40)));
        assert!(!half.accepts_gpu(&model("a", 24)));
    }
}
