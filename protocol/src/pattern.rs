//! The regular expressions that a master compiles for its clients.
//!
//! The limit for the size of a compiled expression applies only after its classes have been expanded. A class of Unicode
//! has thousands of ranges, and ignoring its case visits a million characters. A short text could thus take minutes.

use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{self, Ast, ClassPerl, ClassPerlKind, ClassSetItem, Flag, Flags, Visitor};

use crate::limits::MAX_PATTERN_BYTES;

/// The alphabet in which a pattern is compiled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alphabet {
    /// Classes and the case of letters concern only ASCII.
    Bytes,
    /// Classes can contain any character.
    Unicode,
}

/// The reason why a pattern would take too long to compile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CostlyPattern {
    /// The pattern exceeds [`MAX_PATTERN_BYTES`].
    #[error("it has more than {MAX_PATTERN_BYTES} bytes")]
    TooLong,
    /// The pattern needs the tables of Unicode.
    #[error(
        "it uses the flag 'u', or classes or the case of letters beyond ASCII; list the characters instead"
    )]
    UnicodeTables,
}

/// Checks that the time to compile a pattern follows its length. The compiler reports errors of syntax.
///
/// # Errors
/// The pattern is too long, or needs the tables of Unicode.
pub fn check_cost(pattern: &str, alphabet: Alphabet) -> Result<(), CostlyPattern> {
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err(CostlyPattern::TooLong);
    }
    Parser::new().parse(pattern).map_or(Ok(()), |tree| ast::visit(&tree, alphabet))
}

fn refuse_if(needs_tables: bool) -> Result<(), CostlyPattern> {
    if needs_tables { Err(CostlyPattern::UnicodeTables) } else { Ok(()) }
}

impl Alphabet {
    fn check_flags(self, flags: &Flags) -> Result<(), CostlyPattern> {
        let is_set = |flag| flags.flag_state(flag) == Some(true);
        refuse_if(is_set(Flag::Unicode) || (self == Self::Unicode && is_set(Flag::CaseInsensitive)))
    }

    fn check_class(self, class: &ClassPerl) -> Result<(), CostlyPattern> {
        refuse_if(self == Self::Unicode && class.kind != ClassPerlKind::Space)
    }
}

impl Visitor for Alphabet {
    type Output = ();
    type Err = CostlyPattern;

    fn finish(self) -> Result<(), CostlyPattern> {
        Ok(())
    }

    fn visit_pre(&mut self, node: &Ast) -> Result<(), CostlyPattern> {
        match node {
            Ast::Flags(set) => self.check_flags(&set.flags),
            Ast::Group(group) => group.flags().map_or(Ok(()), |flags| self.check_flags(flags)),
            Ast::ClassPerl(class) => self.check_class(class),
            other => refuse_if(matches!(other, Ast::ClassUnicode(_))),
        }
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), CostlyPattern> {
        match item {
            ClassSetItem::Perl(class) => self.check_class(class),
            other => refuse_if(matches!(other, ClassSetItem::Unicode(_))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_that_need_the_tables_of_unicode_are_refused() {
        for (pattern, alphabet, is_accepted) in [
            (r"(?i)rack-\d+[\w.]*", Alphabet::Bytes, true),
            (r"(?iu)(?:\p{Any}){0}", Alphabet::Bytes, false),
            (r"(?x)( ?u:\w)", Alphabet::Bytes, false),
            (r"ü[äö]+\s", Alphabet::Unicode, true),
            (r"ü[\w]", Alphabet::Unicode, false),
            (r"ü[\pL]", Alphabet::Unicode, false),
            (r"(?i)[ü-\x{10FFFF}]", Alphabet::Unicode, false),
        ] {
            assert_eq!(check_cost(pattern, alphabet).is_ok(), is_accepted, "{pattern}");
        }
        let long = "a".repeat(MAX_PATTERN_BYTES + 1);
        assert_eq!(check_cost(&long, Alphabet::Bytes), Err(CostlyPattern::TooLong));
    }
}
