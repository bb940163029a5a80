//! Flags of Mesos that have no function in Meseta.

/// Advice for flags that load or select modules.
pub const NO_MODULES: &str = "Meseta loads no modules; remove the flag, and see 'meseta help operations/plugins' for what replaces them";

/// A flag of Mesos that Meseta does not need or does not support.
#[derive(Clone, Copy, Debug)]
pub struct MesosFlag {
    pub(super) name: &'static str,
    /// Former names, which Mesos accepts too.
    pub(super) aliases: &'static [&'static str],
    pub(super) is_switch: bool,
    /// Values that request nothing, which are mostly Mesos's defaults. They are accepted silently.
    harmless: &'static [&'static str],
    /// Whether the other values are rejected. Otherwise they cause a warning.
    pub(super) is_rejected: bool,
    /// Explains why the flag has no effect, or what to do instead. It has no final period.
    pub(super) advice: &'static str,
}

impl MesosFlag {
    /// Declares a flag that has no effect, for this reason. Each value is accepted with a warning.
    pub const fn ineffective(name: &'static str, reason: &'static str) -> Self {
        Self { name, aliases: &[], is_switch: false, harmless: &[], is_rejected: false, advice: reason }
    }

    /// Declares a switch that has no effect, for this reason.
    pub const fn ineffective_switch(name: &'static str, reason: &'static str) -> Self {
        Self { is_switch: true, ..Self::ineffective(name, reason) }
    }

    /// Declares a flag whose function is missing. It is rejected with this advice, unless it has one of the
    /// `harmless` values or none.
    pub const fn unsupported(
        name: &'static str,
        harmless: &'static [&'static str],
        advice: &'static str,
    ) -> Self {
        Self { name, aliases: &[], is_switch: false, harmless, is_rejected: true, advice }
    }

    /// Declares a switch that must have this value. The other one is rejected with this advice.
    pub const fn fixed_switch(name: &'static str, value: bool, advice: &'static str) -> Self {
        let harmless: &[&str] = if value { &["true", "1"] } else { &["false", "0"] };
        Self { is_switch: true, ..Self::unsupported(name, harmless, advice) }
    }

    /// Adds the former names of the flag.
    pub const fn aliases(self, aliases: &'static [&'static str]) -> Self {
        Self { aliases, ..self }
    }

    /// Returns whether a value requests nothing. An empty value of a text does not either.
    pub(super) fn is_harmless(&self, value: &str) -> bool {
        self.harmless.contains(&value) || (value.is_empty() && !self.is_switch)
    }
}
