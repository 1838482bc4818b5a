//! The language of Consul's parameter `filter`, over the JSON objects of an answer.
//!
//! ```text
//! any  = all {"or" all}
//! all  = term {"and" term}
//! term = "not" term | "(" any ")" | VALUE ["not"] "in" FIELD
//!      | FIELD ("==" VALUE | "!=" VALUE | "is" ["not"] "empty" | ["not"] ("contains" | "matches") VALUE)
//! ```

use regex::{Regex, RegexBuilder};
use serde_json::Value;

const MAX_DEPTH: usize = 32;
/// Limits of regular expressions: their number, and the compiled size of each in bytes.
const MAX_PATTERNS: usize = 16;
const MAX_PATTERN_BYTES: usize = 256 << 10;
/// Fields for the proxies of Consul's mesh, which are always empty here.
const EMPTY_FIELDS: [&str; 2] = ["Kind", "ServiceKind"];

/// A text is no filter.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadExpression {
    #[error("expected {expected} at `{rest}`")]
    Syntax {
        expected: &'static str,
        rest: String,
    },
    #[error("there is no field {0} for this operator")]
    Field(String),
    #[error("`{0}` is no regular expression, or too large")]
    Pattern(String),
    #[error("at most {MAX_DEPTH} levels and {MAX_PATTERNS} regular expressions are allowed")]
    TooComplex,
}

type Result<T> = std::result::Result<T, BadExpression>;

#[derive(Debug)]
pub(super) enum Expression {
    Any(Vec<Self>),
    All(Vec<Self>),
    Not(Box<Self>),
    /// In a list of objects, one with the `wanted` result is enough: `a != b` is not `not a == b`.
    Match {
        path: Vec<String>,
        test: Test,
        wanted: bool,
    },
}

#[derive(Debug)]
pub(super) enum Test {
    Equals(String),
    Contains(String),
    Matches(Regex),
    IsEmpty,
}

impl Expression {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let mut parser = Parser {
            rest: text,
            patterns: 0,
        };
        let expression = parser.any(0)?;
        parser
            .rest
            .trim()
            .is_empty()
            .then_some(expression)
            .ok_or_else(|| parser.expected("`and` or `or`"))
    }

    /// Refuses fields that objects like `example` lack: a misspelt one would select nothing, or everything.
    pub(super) fn check(&self, example: &Value) -> Result<()> {
        match self {
            Self::Any(all) | Self::All(all) => all.iter().try_for_each(|it| it.check(example)),
            Self::Not(inner) => inner.check(example),
            Self::Match { path, test, .. } => {
                let is_entry = matches!(&path[..], [.., map, _] if map.ends_with("Meta") || map == "TaggedAddresses");
                let is_known = if is_entry {
                    holds(example, &path[..path.len() - 1], &Value::is_object)
                } else {
                    holds(example, path, &|it| test.apply(it).is_some())
                };
                is_known
                    .then_some(())
                    .ok_or_else(|| BadExpression::Field(path.join(".")))
            }
        }
    }

    pub(super) fn matches(&self, object: &Value) -> bool {
        match self {
            Self::Any(all) => all.iter().any(|it| it.matches(object)),
            Self::All(all) => all.iter().all(|it| it.matches(object)),
            Self::Not(inner) => !inner.matches(object),
            // A missing entry of a map is empty, and equals nothing.
            Self::Match { path, test, wanted } => holds(object, path, &|it| {
                test.apply(it).unwrap_or(matches!(test, Test::IsEmpty)) == *wanted
            }),
        }
    }
}

/// Whether a condition holds for any value at a path.
fn holds(value: &Value, path: &[String], condition: &dyn Fn(&Value) -> bool) -> bool {
    match (value, path) {
        (_, []) => condition(value),
        (Value::Array(all), _) => all.iter().any(|it| holds(it, path, condition)),
        (Value::Object(all), [name])
            if EMPTY_FIELDS.contains(&&**name) && !all.contains_key(name) =>
        {
            condition(&"".into())
        }
        (_, [name, rest @ ..]) => holds(&value[name], rest, condition),
    }
}

impl Test {
    /// `None` for a value of another type.
    fn apply(&self, value: &Value) -> Option<bool> {
        Some(match (self, value) {
            (Self::Equals(wanted), Value::String(text)) => text == wanted,
            (Self::Equals(wanted), Value::Number(number)) => {
                number.as_i64() == Some(wanted.parse().ok()?)
            }
            (Self::Equals(wanted), Value::Bool(flag)) => *flag == wanted.parse::<bool>().ok()?,
            (Self::Contains(wanted), Value::String(text)) => text.contains(wanted),
            (Self::Contains(wanted), Value::Array(all)) => all.iter().any(|it| it == wanted),
            (Self::Contains(wanted), Value::Object(all)) => all.contains_key(wanted),
            (Self::Matches(pattern), Value::String(text)) => pattern.is_match(text),
            (Self::IsEmpty, Value::String(text)) => text.is_empty(),
            (Self::IsEmpty, Value::Array(all)) => all.is_empty(),
            (Self::IsEmpty, Value::Object(all)) => all.is_empty(),
            _ => return None,
        })
    }
}

struct Parser<'a> {
    rest: &'a str,
    patterns: usize,
}

impl Parser<'_> {
    fn any(&mut self, depth: usize) -> Result<Expression> {
        let all = |parser: &mut Self| parser.list("and", |it| it.term(depth)).map(Expression::All);
        self.list("or", all).map(Expression::Any)
    }

    fn list<T>(
        &mut self,
        separator: &str,
        item: impl Fn(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut all = vec![item(self)?];
        while self.take(separator) {
            all.push(item(self)?);
        }
        Ok(all)
    }

    fn term(&mut self, depth: usize) -> Result<Expression> {
        if depth > MAX_DEPTH {
            return Err(BadExpression::TooComplex);
        }
        if self.take("not") {
            return Ok(Expression::Not(self.term(depth + 1)?.into()));
        }
        if self.take("(") {
            let inner = self.any(depth + 1)?;
            return self.require(")").map(|()| inner);
        }
        let mut path = self.path()?;
        let operator = ["==", "!=", "is"].into_iter().find(|it| self.take(it));
        let wanted = match operator {
            Some("is") | None => !self.take("not"),
            Some(comparison) => comparison == "==",
        };
        let test = match operator {
            Some("is") => self.require("empty").map(|()| Test::IsEmpty)?,
            Some(_) => Test::Equals(self.value()?),
            None if self.take("in") => {
                Test::Contains(std::mem::replace(&mut path, self.path()?).join("."))
            }
            None if self.take("contains") => Test::Contains(self.value()?),
            None if self.take("matches") => Test::Matches(self.pattern()?),
            None => return Err(self.expected("an operator")),
        };
        Ok(Expression::Match { path, test, wanted })
    }

    fn pattern(&mut self) -> Result<Regex> {
        self.patterns += 1;
        if self.patterns > MAX_PATTERNS {
            return Err(BadExpression::TooComplex);
        }
        let text = self.value()?;
        RegexBuilder::new(&text)
            .size_limit(MAX_PATTERN_BYTES)
            .build()
            .map_err(|_| BadExpression::Pattern(text))
    }

    /// A value needs no quotes if it looks like a field.
    fn value(&mut self) -> Result<String> {
        Ok(self.path()?.join("."))
    }

    /// `a.b["c"]`
    fn path(&mut self) -> Result<Vec<String>> {
        let mut path = self.list(".", Self::word)?;
        while self.take("[") {
            path.push(self.word()?);
            self.require("]")?;
        }
        Ok(path)
    }

    /// A name, a number or a quoted text.
    fn word(&mut self) -> Result<String> {
        let text = self.rest.trim_start();
        let found = if text.starts_with('"') {
            let mut texts = serde_json::Deserializer::from_str(text).into_iter::<String>();
            texts
                .next()
                .and_then(|it| Some((it.ok()?, &text[texts.byte_offset()..])))
        } else if let Some(raw) = text.strip_prefix('`') {
            raw.split_once('`')
                .map(|(word, rest)| (word.to_owned(), rest))
        } else {
            let (word, rest) = text.split_at(text.find(|it| !is_letter(it)).unwrap_or(text.len()));
            (!word.is_empty()).then(|| (word.to_owned(), rest))
        };
        let (word, rest) = found.ok_or_else(|| self.expected("a field or a value"))?;
        self.rest = rest;
        Ok(word)
    }

    fn take(&mut self, token: &str) -> bool {
        let rest = self.rest.trim_start().strip_prefix(token);
        let rest = rest.filter(|it| !token.ends_with(is_letter) || !it.starts_with(is_letter));
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn require(&mut self, token: &'static str) -> Result<()> {
        self.take(token)
            .then_some(())
            .ok_or_else(|| self.expected(token))
    }

    fn expected(&self, expected: &'static str) -> BadExpression {
        BadExpression::Syntax {
            expected,
            rest: self.rest.trim().to_owned(),
        }
    }
}

fn is_letter(it: char) -> bool {
    it.is_ascii_alphanumeric() || "_-/".contains(it)
}
