//! Comments and docstrings that tell the reader something.

use super::{Source, assert_no_problems, sources};

/// Minimum length of a docstring. A shorter one only repeats the name.
const MIN_DOCSTRING_WORDS: usize = 3;

/// Consecutive lines of line comments.
#[derive(Debug, PartialEq, Eq)]
struct CommentBlock {
    /// Number of the first line.
    line: usize,
    text: String,
    is_docstring: bool,
}

fn comment_blocks(text: &str) -> Vec<CommentBlock> {
    let mut blocks: Vec<CommentBlock> = Vec::new();
    let mut continues = false;
    for (index, line) in text.lines().enumerate() {
        let Some(comment) = line.trim_start().strip_prefix("//") else {
            continues = false;
            continue;
        };
        let content = comment.strip_prefix(['/', '!']);
        let is_docstring = content.is_some();
        let words = content.unwrap_or(comment).trim();
        match blocks.last_mut().filter(|_| continues) {
            Some(block) => {
                block.text.push(' ');
                block.text.push_str(words);
            }
            None => blocks.push(CommentBlock { line: index + 1, text: words.to_owned(), is_docstring }),
        }
        continues = true;
    }
    blocks.iter_mut().for_each(|block| block.text = block.text.trim().to_owned());
    blocks
}

fn short_docstrings(sources: &[Source]) -> Vec<String> {
    let mut problems = Vec::new();
    for Source { path, text } in sources {
        for CommentBlock { line, text, is_docstring } in comment_blocks(text) {
            if is_docstring && text.split_whitespace().count() < MIN_DOCSTRING_WORDS {
                problems
                    .push(format!("{path}:{line}: '{text}' is too short; describe the item or delete this"));
            }
        }
    }
    problems
}

/// Whether a word refers to a numbered item of an unknown document: a capital letter, a dot and a number, or
/// two capital letters and a number with hyphens.
fn is_reference(word: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_letter = |text: &str| text.len() == 1 && text.bytes().all(|byte| byte.is_ascii_uppercase());
    match (word.split('.').collect::<Vec<_>>().as_slice(), word.split('-').collect::<Vec<_>>().as_slice()) {
        ([chapter, number], _) => is_letter(chapter) && is_number(number),
        (_, [part, chapter, number]) => is_letter(part) && is_letter(chapter) && is_number(number),
        _ => false,
    }
}

fn unknown_references(sources: &[Source]) -> Vec<String> {
    let mut problems = Vec::new();
    for Source { path, text } in sources {
        for block in comment_blocks(text) {
            let words =
                block.text.split(|letter: char| !letter.is_ascii_alphanumeric() && !".-".contains(letter));
            for word in words.map(|word| word.trim_matches(['.', '-'])).filter(|word| is_reference(word)) {
                problems.push(format!(
                    "{path}:{}: readers do not have the document of '{word}'; give the reason instead",
                    block.line
                ));
            }
        }
    }
    problems
}

#[test]
fn docstrings_are_not_too_short() {
    assert_no_problems(&short_docstrings(&sources()));
}

#[test]
fn comments_refer_to_known_documents() {
    assert_no_problems(&unknown_references(&sources()));
}

#[test]
fn comment_blocks_are_consecutive_lines() {
    let text = "//! A module\n//! with two lines.\n\nlet a = 1; // Not a block.\n    // What remains.\n    let b = 2;\n";
    let block = |line, text: &str, is_docstring| CommentBlock { line, text: text.to_owned(), is_docstring };
    let expected = [block(1, "A module with two lines.", true), block(5, "What remains.", false)];
    assert_eq!(comment_blocks(text), expected);
}

#[test]
fn short_docstrings_are_found() {
    let text = "/// Which.\na: u8,\n/// Size in bytes.\nb: u8,\n// Why not.\n";
    let problems = short_docstrings(&[Source::new("a.rs", text)]);
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(problems[0].starts_with("a.rs:1: 'Which.'"), "{problems:?}");
}

#[test]
fn unknown_references_are_found() {
    let text = "// Wait for the next allocation (E.7), see M-D-02.\nlet a = \"E.7\";\n// Version 1.11 of V8, RFC-7231, B7 and e.g. this.\n";
    let problems = unknown_references(&[Source::new("a.rs", text)]);
    assert_eq!(problems.len(), 2, "{problems:?}");
    assert!(problems[0].contains("'E.7'") && problems[1].contains("'M-D-02'"), "{problems:?}");
}
