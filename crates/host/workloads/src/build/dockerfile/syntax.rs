//! Splits a Dockerfile into instructions.

use super::words::split;
use super::{BadDockerfile, Fault};

#[derive(Clone, Debug)]
pub(super) struct Instruction {
    /// The number of its first line, from 1.
    pub(super) line: usize,
    /// In upper case.
    pub(super) keyword: String,
    /// Names and values, as written.
    pub(super) flags: Vec<(String, String)>,
    pub(super) rest: String,
    pub(super) documents: Vec<Document>,
}

/// A here-document.
#[derive(Clone, Debug)]
pub(super) struct Document {
    pub(super) name: String,
    /// Without the tabs that `<<-` removes.
    pub(super) text: String,
    /// Whether its name is in quotes, which keeps variables as they are.
    pub(super) is_quoted: bool,
}

impl Instruction {
    pub(super) fn refuse(&self, fault: Fault) -> BadDockerfile {
        BadDockerfile {
            line: self.line,
            keyword: self.keyword.clone(),
            fault,
        }
    }

    /// The rest of the line with its here-documents, as a shell reads them.
    pub(super) fn script(&self) -> String {
        self.documents.iter().fold(self.rest.clone(), |text, it| {
            format!("{text}\n{}{}", it.text, it.name)
        })
    }
}

/// The escape character of a Dockerfile.
pub(super) fn escape(text: &str) -> char {
    let mut directives = text
        .lines()
        .map_while(|it| it.strip_prefix('#')?.split_once('='));
    if directives.any(|(name, it)| name.trim().eq_ignore_ascii_case("escape") && it.trim() == "`") {
        '`'
    } else {
        '\\'
    }
}

pub(super) fn instructions(text: &str) -> Result<Vec<Instruction>, BadDockerfile> {
    let has_text =
        |(line, _): &(&str, usize)| !line.trim().is_empty() && !line.trim_start().starts_with('#');
    let (mut all, mut lines, escape) = (Vec::new(), text.lines().zip(1..), escape(text));
    while let Some((mut part, line)) = lines.find(has_text) {
        let mut joined = String::new();
        while let Some(start) = part
            .trim_end()
            .strip_suffix(escape)
            .filter(|it| !it.ends_with(escape))
        {
            joined.push_str(start);
            part = lines.find(has_text).map_or("", |it| it.0);
        }
        let mut instruction = parse(&(joined + part), line, escape);
        if ["RUN", "COPY", "ADD", "ONBUILD"].contains(&instruction.keyword.as_str()) {
            let documents = documents(&instruction.rest, &mut lines.by_ref().map(|it| it.0));
            instruction.documents = documents.map_err(|it| instruction.refuse(it))?;
        }
        all.push(instruction);
    }
    Ok(all)
}

fn parse(text: &str, line: usize, escape: char) -> Instruction {
    let text = text.trim();
    let (keyword, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    let (mut rest, mut flags) = (rest.trim_start(), Vec::new());
    for word in split(rest, escape) {
        let Some(flag) = word.strip_prefix("--") else {
            break;
        };
        rest = rest[word.len()..].trim_start();
        if flag.is_empty() {
            break;
        }
        let (name, value) = flag.split_once('=').unwrap_or((flag, "true"));
        flags.push((name.to_owned(), value.to_owned()));
    }
    Instruction {
        line,
        keyword: keyword.to_uppercase(),
        flags,
        rest: rest.to_owned(),
        documents: Vec::new(),
    }
}

/// Reads the here-documents that an instruction announces.
fn documents(rest: &str, lines: &mut dyn Iterator<Item = &str>) -> Result<Vec<Document>, Fault> {
    let (mut all, mut words) = (Vec::new(), split(rest, '\\').into_iter());
    let mut is_arithmetic = false;
    while let Some(word) = words.next() {
        is_arithmetic = (is_arithmetic || word.contains("((")) && !word.contains("))");
        if is_arithmetic {
            continue;
        }
        let Some(word) = word.trim_start_matches(char::is_numeric).strip_prefix("<<") else {
            continue;
        };
        let (word, tabs) = word
            .strip_prefix('-')
            .map_or((word, &[][..]), |it| (it, &['\t']));
        let word = if word.is_empty() {
            words.next().unwrap_or("<")
        } else {
            word
        };
        // A here-string, or a shift.
        if word.contains(['<', ')']) || word.starts_with(|it: char| it.is_numeric() || it == '$') {
            continue;
        }
        let (name, mut text) = (word.replace(['"', '\'', '\\'], ""), String::new());
        loop {
            let line = lines
                .next()
                .ok_or(Fault::Expected("the end of the here-document"))?
                .trim_start_matches(tabs);
            if line == name {
                break;
            }
            text.extend([line, "\n"]);
        }
        all.push(Document {
            is_quoted: name != word,
            name,
            text,
        });
    }
    Ok(all)
}
