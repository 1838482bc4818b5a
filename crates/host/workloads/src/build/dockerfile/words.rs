//! Quotes and variables in the words of a Dockerfile.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

use super::Fault;

pub(super) type Variables = BTreeMap<String, String>;

/// Maximum nesting of `${…}`.
const MAX_DEPTH: usize = 32;
/// Maximum length of an expanded text in bytes.
const MAX_LENGTH: usize = 16 << 20;

/// Expands words with the variables of one instruction.
pub(super) struct Expander {
    pub(super) variables: Variables,
    pub(super) escape: char,
}

/// The surroundings of a text.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Within {
    Word,
    DoubleQuotes,
    Braces,
    /// Between the slashes of `${NAME/old/new}`.
    Pattern,
    /// Quotes are text there.
    Document,
}

impl Expander {
    /// Removes quotes, and replaces variables.
    pub(super) fn word(&self, text: &str) -> Result<String, Fault> {
        self.expand(&mut text.chars().peekable(), Within::Word, 0)
    }

    /// Replaces the variables of a here-document.
    pub(super) fn document(&self, text: &str) -> Result<String, Fault> {
        self.expand(&mut text.chars().peekable(), Within::Document, 0)
    }

    /// A list in JSON or with blanks.
    pub(super) fn list(&self, text: &str) -> Result<Vec<String>, Fault> {
        let words: Vec<String> = serde_json::from_str(text)
            .unwrap_or_else(|_| text.split_whitespace().map(str::to_owned).collect());
        words.iter().map(|it| self.word(it)).collect()
    }

    /// `A=1 B="2 3"`, or `A 2 3` for one.
    pub(super) fn pairs(&self, text: &str) -> Result<Vec<(String, String)>, Fault> {
        let words = split(text, self.escape);
        let pairs = match words[..] {
            [] => return Err(Fault::Expected("NAME=VALUE")),
            [name, _, ..] if !name.contains('=') => vec![Some((name, text[name.len()..].trim()))],
            _ => words.iter().map(|it| it.split_once('=')).collect(),
        };
        let expanded = pairs.into_iter().map(|pair| {
            let (name, value) = pair
                .filter(|it| !it.0.is_empty())
                .ok_or(Fault::Expected("NAME=VALUE"))?;
            Ok((self.word(name)?, self.word(value)?))
        });
        expanded.collect()
    }

    fn expand(
        &self,
        rest: &mut Peekable<Chars<'_>>,
        within: Within,
        depth: usize,
    ) -> Result<String, Fault> {
        let (mut text, is_bare) = (
            String::new(),
            matches!(within, Within::Word | Within::Braces | Within::Pattern),
        );
        while let Some(next) = rest.next() {
            match next {
                '"' if within == Within::DoubleQuotes => return Ok(text),
                '}' if within == Within::Braces => return Ok(text),
                '/' if within == Within::Pattern => return Ok(text),
                '"' if is_bare => text += &self.expand(rest, Within::DoubleQuotes, depth)?,
                '\'' if is_bare => {
                    text.extend(std::iter::from_fn(|| rest.next_if(|it| *it != '\'')));
                    rest.next().ok_or(Fault::Expected("a closing quote"))?;
                }
                '$' => text += &self.variable(rest, depth)?,
                _ if next != self.escape => text.push(next),
                _ if within == Within::DoubleQuotes => text.push(
                    rest.next_if(|it| ['"', '$', next].contains(it))
                        .unwrap_or(next),
                ),
                _ => text.extend(rest.next()),
            }
            if text.len() > MAX_LENGTH {
                return Err(Fault::TooLong);
            }
        }
        match within {
            Within::Word | Within::Document => Ok(text),
            Within::DoubleQuotes => Err(Fault::Expected("a closing quote")),
            Within::Braces => Err(Fault::Expected("a closing brace")),
            Within::Pattern => Err(Fault::Expected("${NAME/OLD/NEW}")),
        }
    }

    /// The value of what follows a `$`.
    fn variable(&self, rest: &mut Peekable<Chars<'_>>, depth: usize) -> Result<String, Fault> {
        let has_braces = rest.next_if_eq(&'{').is_some();
        let name = String::from_iter(std::iter::from_fn(|| {
            rest.next_if(|it| it.is_alphanumeric() || *it == '_')
        }));
        let value = self.variables.get(&name);
        if !has_braces && name.is_empty() {
            return Ok("$".to_owned());
        }
        if !has_braces || rest.next_if_eq(&'}').is_some() {
            return Ok(value.cloned().unwrap_or_default());
        }
        if depth == MAX_DEPTH {
            return Err(Fault::TooLong);
        }
        let needs_text = rest.next_if_eq(&':').is_some();
        let value = value.filter(|it| !needs_text || !it.is_empty()).cloned();
        let operator = rest.next().ok_or(Fault::Expected("a closing brace"))?;
        let is_doubled = "#%/".contains(operator) && rest.next_if_eq(&operator).is_some();
        let old = (operator == '/')
            .then(|| self.expand(rest, Within::Pattern, depth + 1))
            .transpose()?;
        let word = self.expand(rest, Within::Braces, depth + 1)?;
        match operator {
            '-' => Ok(value.unwrap_or(word)),
            '+' => Ok(value.map(|_| word).unwrap_or_default()),
            '?' => value.ok_or(Fault::Unset(name, word)),
            '#' | '%' | '/' if !needs_text => edit(
                &value.unwrap_or_default(),
                (operator, is_doubled),
                old.as_ref().unwrap_or(&word),
                &word,
            ),
            _ => Err(Fault::Expected(
                "one of - + ? # % / after the name of a variable",
            )),
        }
    }
}

/// `${VALUE#word}`, `${VALUE%word}`, `${VALUE/word}`, or one with its operator doubled.
fn edit(
    value: &str,
    (operator, is_doubled): (char, bool),
    glob: &str,
    new: &str,
) -> Result<String, Fault> {
    let any = if operator == '#' && !is_doubled {
        ".*?"
    } else {
        ".*"
    };
    let glob = regex::escape(glob).replace(r"\*", any).replace(r"\?", ".");
    let (pattern, new) = match (operator, is_doubled) {
        ('#', _) => (format!("^{glob}"), String::new()),
        ('%', true) => (format!("{glob}$"), String::new()),
        ('%', false) => (format!("^(.*){glob}$"), "$1".to_owned()),
        _ => (glob, new.replace('$', "$$")),
    };
    if value.len().saturating_mul(new.len()) > MAX_LENGTH {
        return Err(Fault::TooLong);
    }
    let pattern = regex::Regex::new(&pattern).map_err(|_| Fault::TooLong)?;
    let limit = usize::from((operator, is_doubled) != ('/', true));
    Ok(pattern.replacen(value, limit, new).into_owned())
}

/// Splits a text at the blanks outside of quotes.
pub(super) fn split(text: &str, escape: char) -> Vec<&str> {
    let (mut quote, mut is_escaped) = (None, false);
    let words = text.split(|next: char| {
        match quote {
            _ if std::mem::take(&mut is_escaped) => {}
            None | Some('"') if next == escape => is_escaped = true,
            Some(open) => quote = (next != open).then_some(open),
            None if next == '"' || next == '\'' => quote = Some(next),
            None => return next.is_whitespace(),
        }
        false
    });
    words.filter(|it| !it.is_empty()).collect()
}

/// The word that buildah reads as this text.
pub(super) fn literal(text: &str) -> String {
    let escaped = text.chars().flat_map(|it| {
        let is_special = it.is_whitespace() || "\\$\"'<".contains(it);
        is_special.then_some('\\').into_iter().chain([it])
    });
    let word = String::from_iter(escaped);
    // A line loses the blanks at its end, and goes on after a backslash.
    if word.is_empty() || word.ends_with(|it: char| it == '\\' || it.is_whitespace()) {
        word + "\"\""
    } else {
        word
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_expanded_as_by_a_shell() {
        let variables =
            [("V", "v1.2.3"), ("E", "")].map(|(name, it)| (name.to_owned(), it.to_owned()));
        let expander = Expander {
            variables: variables.into(),
            escape: '\\',
        };
        for (word, expected) in [
            (r#"$V-"${V}\"\a"'$V'\$V $"#, r#"v1.2.3-v1.2.3"\a$V$V $"#),
            (r"${V//\//-}", "v1.2.3"),
            ("${E-a} ${E:-b} ${U-${V}} ${E+c} ${E:+d}", " b v1.2.3 c "),
            (
                "${V#*.} ${V##*.} ${V%.*} ${V%%.*} ${V/./_} ${V//./_}",
                "2.3 3 v1.2 v1 v1_2.3 v1_2_3",
            ),
        ] {
            assert_eq!(expander.word(word).unwrap(), expected);
            assert_eq!(expander.word(&literal(word)).unwrap(), word);
        }
        for bad in [
            "'a",
            "\"a",
            "${V",
            "${U?}",
            "${V:1}",
            &"${U-".repeat(100_000),
        ] {
            expander.word(bad).unwrap_err();
        }
    }
}
