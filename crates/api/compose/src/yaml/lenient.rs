//! Docker's YAML parser accepts white space that YAML forbids, and published files rely on that.
//!
//! Each such place gets the spaces that the scanner asks for. Values and line numbers stay as they are.

use yaml_rust2::scanner::{ScanError, Scanner};

use crate::problem::{Location, Result};
use crate::reader::Reader;

/// Each repair scans the text again; beyond this sum the scanner's error stands.
const MAX_SCANNED_BYTES: usize = 4 << 20;
const INDENT: &str = "                                ";

pub(super) fn repair(reader: &mut Reader<'_>, text: &str, file: &Location) -> Result<String> {
    let (mut text, mut scanned) = (text.to_owned(), 0);
    while scanned < MAX_SCANNED_BYTES {
        let mut scanner = Scanner::new(text.chars());
        scanner.by_ref().for_each(drop);
        let error = scanner.get_error();
        let Some(repaired) = error.and_then(|it| repair_one(&text, &it)) else {
            break;
        };
        reader.spend(file, 4 * text.len())?;
        scanned += text.len();
        text = repaired;
    }
    Ok(text)
}

fn repair_one(text: &str, error: &ScanError) -> Option<String> {
    let (line, column) = (error.marker().line(), error.marker().col());
    let earlier = text.split_inclusive('\n').take(line.checked_sub(1)?);
    let start: usize = earlier.map(str::len).sum();
    let (before, after) = text.split_at(start + text[start..].char_indices().nth(column)?.0);
    match error.info() {
        // Between brackets, or before a comment.
        "invalid indentation"
        | "invalid indentation in flow construct"
        | "comments must be separated from other tokens by whitespace" => {
            Some([before, INDENT, after].concat())
        }
        "':' must be followed by a valid YAML whitespace" => {
            Some([before.trim_end_matches('\t'), " ", after].concat())
        }
        "invalid indentation in quoted scalar" => {
            let (quoted, rest) = after.split_at(closing_quote(after)?);
            if quoted.lines().count() * INDENT.len() > MAX_SCANNED_BYTES {
                return None;
            }
            Some([before, &quoted.replace('\n', &format!("\n{INDENT}")), rest].concat())
        }
        _ => None,
    }
}

/// The end of the quoted scalar with which a text begins.
fn closing_quote(text: &str) -> Option<usize> {
    let mut bytes = text.bytes().enumerate().peekable();
    let (_, quote) = bytes.next()?;
    loop {
        let (index, byte) = bytes.next()?;
        let is_escape = match quote {
            b'"' => byte == b'\\',
            _ => byte == quote && bytes.peek().is_some_and(|it| it.1 == quote),
        };
        if is_escape {
            bytes.next();
        } else if byte == quote {
            return Some(index);
        }
    }
}
