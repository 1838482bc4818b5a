//! The patterns of `.dockerignore`, which select the files of a build's context.

use std::io;

use regex::Regex;

/// The lines of a file. The last one that matches decides.
#[derive(Debug, Default)]
pub struct Rules(Vec<Rule>);

/// A line of `.dockerignore`.
#[derive(Debug)]
struct Rule {
    /// Matches a path and all below it.
    pattern: Regex,
    /// For an exception (`!`): its text before the first wildcard.
    exception: Option<String>,
}

impl Rules {
    /// Reads the text of a file.
    ///
    /// # Errors
    /// When a pattern is invalid.
    pub fn parse(text: &str) -> io::Result<Self> {
        rules(text).map(Self)
    }

    /// Whether a relative path is left out.
    #[must_use]
    pub fn excludes(&self, path: &str) -> bool {
        self.0
            .iter()
            .rfind(|it| it.pattern.is_match(path))
            .is_some_and(|it| it.exception.is_none())
    }

    /// Whether an excluded directory may have files that are not.
    #[must_use]
    pub fn has_exception_below(&self, path: &str) -> bool {
        let mut exceptions = self.0.iter().filter_map(|it| it.exception.as_deref());
        exceptions.any(|it| it.starts_with(path) || path.starts_with(it))
    }
}

fn rules(text: &str) -> io::Result<Vec<Rule>> {
    let mut rules = Vec::new();
    for line in text
        .trim_start_matches('\u{feff}')
        .lines()
        .filter(|it| !it.starts_with('#'))
    {
        let line = line.trim();
        let mut parts = Vec::new();
        for part in line.strip_prefix('!').unwrap_or(line).trim().split('/') {
            match part {
                "" | "." => {}
                ".." if parts.last().is_some_and(|it| *it != "..") => drop(parts.pop()),
                part => parts.push(part),
            }
        }
        let glob = parts.join("/");
        if !glob.is_empty() {
            let pattern = Regex::new(&translate(&glob));
            let fixed = glob.split(['*', '?', '[', '\\']).next().map(str::to_owned);
            rules.push(Rule {
                pattern: pattern
                    .map_err(|_| io::Error::other(format!("invalid pattern {line}")))?,
                exception: fixed.filter(|_| line.starts_with('!')),
            });
        }
    }
    Ok(rules)
}

/// The regular expression for a pattern of Go's `filepath.Match`, with `**` for any number of directories.
fn translate(glob: &str) -> String {
    let literal = |it: char| regex::escape(&it.to_string());
    let (mut pattern, mut is_class) = (String::from("(?s)^"), false);
    let mut rest = glob.chars().peekable();
    while let Some(next) = rest.next() {
        pattern += &match next {
            '\\' => literal(rest.next().unwrap_or('\\')),
            '^' | '-' | ']' if is_class => {
                is_class = next != ']';
                next.to_string()
            }
            _ if is_class => literal(next),
            '[' => {
                is_class = true;
                next.to_string()
            }
            '*' if rest.next_if_eq(&'*').is_some() => {
                rest.next_if_eq(&'/').map_or(".*", |_| "(.*/)?").to_owned()
            }
            '*' => "[^/]*".to_owned(),
            '?' => "[^/]".to_owned(),
            _ => literal(next),
        };
    }
    pattern + "(/|$)"
}
