//! Offer constraints that are ready for evaluation. Source of the sentences: Mesos,
//! `src/master/allocator/mesos/offer_constraints_filter.cpp` and `src/master/validation.cpp`.

use std::collections::{BTreeMap, BTreeSet};

use protocol::constraints::{AttributeConstraint, OfferConstraints, Predicate, Selector};
use protocol::pattern::{Alphabet, check_cost};
use protocol::validate::Invalid;
use protocol::{AgentInfo, AttributeValue, Role};
use regex_automata::meta::Regex;
use regex_automata::nfa::thompson;
use regex_automata::util::syntax;

use crate::limits::{MAX_OFFER_CONSTRAINT_BYTES, MAX_OFFER_CONSTRAINTS, MAX_OFFER_PATTERN_MEMORY_BYTES};

/// Memory of a compiled expression here, relative to that in RE2, in which Mesos measures the limit.
const MEMORY_FACTOR: usize = 4;
/// Maximum memory for the lazily built automaton of an expression, in bytes.
const MAX_AUTOMATON_BYTES: usize = 16 << 10;

/// Limits for the regular expressions in offer constraints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegexLimits {
    /// Maximum memory of a compiled expression, in bytes (`--offer_constraints_re2_max_mem`).
    pub max_bytes: usize,
    /// Maximum number of instructions of a compiled expression (`--offer_constraints_re2_max_program_size`).
    pub max_program_size: usize,
}

impl Default for RegexLimits {
    fn default() -> Self {
        Self { max_bytes: 4096, max_program_size: 100 }
    }
}

/// Valid offer constraints with their compiled regular expressions.
#[derive(Clone, Debug, Default)]
pub struct CompiledConstraints {
    source: OfferConstraints,
    /// The compiled regular expressions, by their patterns.
    regexes: BTreeMap<String, Regex>,
}

impl PartialEq for CompiledConstraints {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}

impl Eq for CompiledConstraints {}

impl CompiledConstraints {
    /// Validates and compiles the constraints of a framework with these roles.
    ///
    /// # Errors
    /// The reason for the framework.
    pub fn new(
        source: OfferConstraints,
        roles: &BTreeSet<Role>,
        limits: &RegexLimits,
    ) -> Result<Self, Invalid> {
        if let Some(role) = source.0.keys().find(|role| !roles.contains(*role)) {
            return Err(Invalid(format!(
                "Offer constraints specify `role_constraints` for a role '{role}'not contained in the set of roles"
            )));
        }
        let regexes = compile(&source, limits);
        let regexes = regexes.map_err(|reason| format!("Offer constraints are not valid: {reason}"))?;
        Ok(Self { source, regexes })
    }

    /// Returns the constraints as the framework has sent them.
    pub fn source(&self) -> &OfferConstraints {
        &self.source
    }

    /// Returns whether there are constraints for a role.
    pub(super) fn any(&self, role: &Role) -> bool {
        self.source.0.contains_key(role)
    }

    /// Returns whether the constraints for a role exclude an agent.
    pub(super) fn exclude(&self, role: &Role, agent: &AgentInfo) -> bool {
        let is_met = |group: &Vec<_>| group.iter().all(|constraint| self.is_met(constraint, agent));
        self.source.0.get(role).is_some_and(|groups| !groups.iter().any(is_met))
    }

    fn is_met(
        &self,
        AttributeConstraint { selector, predicate }: &AttributeConstraint,
        agent: &AgentInfo,
    ) -> bool {
        let text = match selector {
            Selector::Hostname => Some(&agent.hostname),
            Selector::Region => agent.domain.as_ref().map(|domain| &domain.region),
            Selector::Zone => agent.domain.as_ref().map(|domain| &domain.zone),
            Selector::Attribute(name) => {
                match agent.attributes.0.iter().find(|attribute| attribute.name == *name) {
                    Some(attribute) => match &attribute.value {
                        AttributeValue::Text(text) => Some(text),
                        AttributeValue::Scalar(_) | AttributeValue::Ranges(_) => {
                            return *predicate != Predicate::NotExists;
                        }
                    },
                    None => None,
                }
            }
        };
        let matches = |pattern: &String| {
            text.is_some_and(|text| self.regexes.get(pattern).is_some_and(|regex| regex.is_match(text)))
        };
        match predicate {
            Predicate::Exists => text.is_some(),
            Predicate::NotExists => text.is_none(),
            Predicate::TextEquals(value) => text == Some(value),
            Predicate::TextNotEquals(value) => text != Some(value),
            Predicate::TextMatches(pattern) => matches(pattern),
            Predicate::TextNotMatches(pattern) => !matches(pattern),
        }
    }
}

/// Validates constraints and compiles their regular expressions.
fn compile(source: &OfferConstraints, limits: &RegexLimits) -> Result<BTreeMap<String, Regex>, Invalid> {
    for (role, groups) in &source.0 {
        if groups.is_empty() {
            return Err(Invalid(format!(
                "'OfferConstraints::role_constraints' has an empty 'RoleConstraints::groups' for role {role}"
            )));
        }
        if groups.iter().any(Vec::is_empty) {
            return Err(Invalid(format!(
                "'OfferConstraints::RoleConstraints::groups' for role {role}contains an empty RoleConstraints::Group"
            )));
        }
    }
    if source.iter().nth(MAX_OFFER_CONSTRAINTS).is_some() {
        return Err(Invalid(format!("there are more than {MAX_OFFER_CONSTRAINTS}")));
    }
    if source.text_bytes() > MAX_OFFER_CONSTRAINT_BYTES {
        return Err(Invalid(format!("their texts have more than {MAX_OFFER_CONSTRAINT_BYTES} bytes")));
    }
    let mut regexes = BTreeMap::new();
    let mut memory = 0;
    for (role, groups) in &source.0 {
        for constraint in groups.iter().flatten() {
            if let Predicate::TextMatches(pattern) | Predicate::TextNotMatches(pattern) =
                &constraint.predicate
                && !regexes.contains_key(pattern)
            {
                let regex = compile_regex(pattern, limits).map_err(|reason| {
                    format!("A role {role} has an invalid 'AttributeConstraint': {reason}")
                })?;
                // Besides the automaton, a search retains tables of about the size of the expression.
                memory += 2 * regex.memory_usage() + MAX_AUTOMATON_BYTES;
                if memory > MAX_OFFER_PATTERN_MEMORY_BYTES {
                    return Err(Invalid(format!(
                        "their regular expressions need more than {MAX_OFFER_PATTERN_MEMORY_BYTES} bytes of memory"
                    )));
                }
                regexes.insert(pattern.clone(), regex);
            }
        }
    }
    Ok(regexes)
}

/// Compiles an expression that matches whole texts.
fn compile_regex(pattern: &str, limits: &RegexLimits) -> Result<Regex, Invalid> {
    let failed = |reason: &str| format!("Failed to construct regex from pattern '{pattern}': {reason}");
    // As in RE2, classes such as \w have no letters outside of ASCII: they would not fit into the limits.
    let alphabet = if pattern.is_ascii() { Alphabet::Bytes } else { Alphabet::Unicode };
    check_cost(pattern, alphabet).map_err(|problem| failed(&problem.to_string()))?;
    let syntax = syntax::Config::new().unicode(alphabet == Alphabet::Unicode).utf8(false);
    let config = thompson::Config::new().nfa_size_limit(Some(limits.max_bytes.saturating_mul(MEMORY_FACTOR)));
    let program = thompson::NFA::compiler().syntax(syntax).configure(config).build(pattern);
    let program = program.map_err(|error| match (error.size_limit(), std::error::Error::source(&error)) {
        (Some(_), _) => failed("pattern too large - compile failed"),
        (None, Some(syntax_error)) => {
            // The last line has the problem, the others the pattern.
            let text = syntax_error.to_string();
            failed(text.lines().last().unwrap_or_default().trim_start_matches("error: "))
        }
        (None, None) => failed(&error.to_string()),
    })?;
    let size = program.states().len();
    if size > limits.max_program_size {
        let max = limits.max_program_size;
        return Err(Invalid(format!(
            "Regex '{pattern}' is too complex: program size of {size} is larger than maximum of {max} allowed"
        )));
    }
    let config = Regex::config().utf8_empty(false).hybrid_cache_capacity(MAX_AUTOMATON_BYTES);
    let whole = format!("^(?:{pattern})$");
    let regex = Regex::builder().configure(config).syntax(syntax).build(&whole);
    regex.map_err(|error| Invalid(failed(&error.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use Predicate::{Exists, NotExists, TextEquals, TextMatches, TextNotEquals, TextNotMatches};

    type Groups = Vec<Vec<AttributeConstraint>>;

    fn attribute(name: &str, predicate: Predicate) -> AttributeConstraint {
        AttributeConstraint { selector: Selector::Attribute(name.into()), predicate }
    }

    fn create(
        roles: impl IntoIterator<Item = (&'static str, Groups)>,
    ) -> Result<CompiledConstraints, Invalid> {
        let source =
            OfferConstraints(roles.into_iter().map(|(role, groups)| (role.into(), groups)).collect());
        CompiledConstraints::new(source, &["a".into(), "b".into()].into(), &RegexLimits::default())
    }

    fn agent(attributes: &str) -> AgentInfo {
        AgentInfo {
            attributes: attributes.parse().unwrap(),
            ..AgentInfo::new("host-1".into(), 5051, Default::default())
        }
    }

    /// Checks the attributes of agents that the constraints accept and exclude.
    #[track_caller]
    fn check(groups: Groups, accepted: &[&str], excluded: &[&str]) {
        let constraints = create([("a", groups.clone())]).unwrap();
        for attributes in accepted {
            assert!(
                !constraints.exclude(&"a".into(), &agent(attributes)),
                "{groups:?} excludes {attributes}"
            );
        }
        for attributes in excluded {
            assert!(constraints.exclude(&"a".into(), &agent(attributes)), "{groups:?} accepts {attributes}");
        }
    }

    /// The cases of Mesos's `offer_constraints_filter_tests.cpp`, by the names of its tests.
    #[test]
    fn constraints_are_evaluated_as_in_mesos() {
        let one = |predicate| vec![vec![attribute("bar", predicate)]];
        // NamedAttributeExists, NamedAttributeNotExists
        check(one(Exists), &["bar:123", "foo:123;bar:456"], &["foo:123"]);
        check(one(NotExists), &["foo:123"], &["bar:123", "foo:123;bar:456"]);
        // NamedAttributeTextEquals, NamedAttributeTextNotEquals
        let baz = || "baz".to_owned();
        check(one(TextEquals(baz())), &["bar:baz", "bar:123", "bar:[1-17]"], &["bar:zab", "foo:baz"]);
        check(one(TextNotEquals(baz())), &["bar:123", "bar:[1-17]", "bar:zab", "foo:baz"], &["bar:baz"]);
        // TwoAttributesWithTheSameName
        let unsuitable = ["bar:foo;bar:baz", "bar:foo;bar:123"];
        check(one(TextEquals(baz())), &["bar:baz;bar:foo", "bar:123;bar:foo"], &unsuitable);
        // NamedAttributeTextMatches, NamedAttributeTextNotMatches
        let regex = || "[a-d]+".to_owned();
        check(one(TextMatches(regex())), &["bar:abcd", "bar:123", "bar:[1-17]"], &["bar:bcde", "foo:abcd"]);
        let accepted = ["bar:123", "bar:[1-17]", "bar:bcde", "foo:abcd"];
        check(one(TextNotMatches(regex())), &accepted, &["bar:abcd"]);
        // TwoConstraintsInGroup
        let foo = attribute("foo", Exists);
        let no_bar = attribute("bar", NotExists);
        let both = vec![vec![foo.clone(), no_bar.clone()]];
        check(both, &["foo:123", "baz:123;foo:456"], &["", "bar:456", "bar:123;foo:456"]);
        // TwoGroups
        check(vec![vec![foo], vec![no_bar]], &["", "baz:123", "bar:123;foo:456"], &["bar:123"]);
    }

    #[test]
    fn pseudoattributes_are_selected() {
        let one = |selector, predicate| vec![vec![AttributeConstraint { selector, predicate }]];
        check(one(Selector::Hostname, TextMatches("host-[0-9]".into())), &["", "hostname:x"], &[]);
        check(one(Selector::Hostname, TextMatches("host".into())), &[], &["", "hostname:host"]);
        check(one(Selector::Region, NotExists), &["", "region:r"], &[]);
        check(one(Selector::Zone, Exists), &[], &["", "zone:z"]);
        let domain = protocol::FaultDomain { region: "r1".into(), zone: "z1".into() };
        let agent = AgentInfo { domain: Some(domain), ..agent("") };
        for (selector, value, excluded) in [
            (Selector::Region, "r1", false),
            (Selector::Region, "z1", true),
            (Selector::Zone, "z1", false),
            (Selector::Zone, "r1", true),
        ] {
            let constraints = create([("a", one(selector, TextEquals(value.into())))]).unwrap();
            assert_eq!(constraints.exclude(&"a".into(), &agent), excluded, "{value}");
        }
    }

    #[test]
    fn each_role_has_its_own_constraints() {
        let exists = |name| vec![vec![attribute(name, Exists)]];
        // TwoRoles
        let constraints = create([("a", exists("foo")), ("b", exists("bar"))]).unwrap();
        let excluded = |role: &str, attributes| constraints.exclude(&role.into(), &agent(attributes));
        assert!(excluded("a", "bar:123") && !excluded("a", "foo:123"));
        assert!(!excluded("b", "bar:123") && excluded("b", "foo:123"));
        assert!(!excluded("c", "bar:123"));
        // DefaultOfferConstraints
        assert!(!CompiledConstraints::default().exclude(&"a".into(), &agent("foo:123")));
    }

    #[test]
    fn expressions_match_whole_texts() {
        let one = |pattern: &str| vec![vec![attribute("bar", TextMatches(pattern.into()))]];
        check(one("a|ab"), &["bar:a", "bar:ab"], &["bar:abc", "bar:xa"]);
        check(one("(?i)A.c"), &["bar:abc"], &["bar:abcd"]);
        check(one(r"\w+-\d{1,3}"), &["bar:node-12"], &["bar:node-1234"]);
        check(one("ü[äö]+"), &["bar:üäö"], &["bar:ü"]);
    }

    #[test]
    fn invalid_constraints_are_rejected() {
        let regex = |pattern: &str| [("a", vec![vec![attribute("bar", TextNotMatches(pattern.into()))]])];
        let invalid = "Offer constraints are not valid: ";
        let in_role = format!("{invalid}A role a has an invalid 'AttributeConstraint': ");
        let construct = |pattern| format!("{in_role}Failed to construct regex from pattern '{pattern}': ");
        // InvalidTextMatches, InvalidTextNotMatches, RegexTooComplex
        let cases = [
            (create(regex("[a-d")), construct("[a-d")),
            (create(regex("a)|(b")), construct("a)|(b")),
            (create(regex(r"(?iu)\p{Any}{0}")), construct(r"(?iu)\p{Any}{0}") + "it uses the flag 'u'"),
            (
                create([("a", vec![(0..MAX_OFFER_CONSTRAINTS).map(|n| attribute("x", TextMatches(n.to_string()))).collect()])]),
                format!("{invalid}their regular expressions need more than"),
            ),
            (create(regex("(?=a)")), construct("(?=a)")),
            (create(regex("(a+){50}")), format!("{in_role}Regex '(a+){{50}}' is too complex: program size of ")),
            (create(regex("(a+){500}")), construct("(a+){500}") + "pattern too large - compile failed"),
            (
                create([("a", vec![])]),
                format!("{invalid}'OfferConstraints::role_constraints' has an empty 'RoleConstraints::groups' for role a"),
            ),
            (
                create([("a", vec![vec![]])]),
                format!("{invalid}'OfferConstraints::RoleConstraints::groups' for role acontains an empty RoleConstraints::Group"),
            ),
            (
                create([("c", vec![])]),
                "Offer constraints specify `role_constraints` for a role 'c'not contained in the set of roles".into(),
            ),
            (
                create([("a", vec![vec![attribute("x", Exists); MAX_OFFER_CONSTRAINTS + 1]])]),
                format!("{invalid}there are more than {MAX_OFFER_CONSTRAINTS}"),
            ),
            (
                create(regex(&"a".repeat(MAX_OFFER_CONSTRAINT_BYTES))),
                format!("{invalid}their texts have more than {MAX_OFFER_CONSTRAINT_BYTES} bytes"),
            ),
        ];
        for (result, expected) in cases {
            let reason = result.unwrap_err();
            assert!(reason.0.starts_with(&expected), "{reason}\nexpected: {expected}");
        }
        assert_eq!(create(regex("(a+){10}")).map(|_| ()), Ok(()));
    }
}
