//! The images that a Dockerfile refers to: in `FROM`, `COPY --from` and `RUN --mount=from=`. All else is left to buildah.

use std::collections::{BTreeMap, BTreeSet};

use api::BuildSpec;
use images::Platform;

use super::{BuildError, check_platform, invalid};

type Variables = BTreeMap<String, String>;

/// A Dockerfile, cut at the names of images.
#[derive(Debug, Default)]
pub(super) struct Dockerfile {
    parts: Vec<Part>,
    stages: Vec<Stage>,
    /// Indexes of the stages that the target needs.
    needed: BTreeSet<usize>,
}

#[derive(Debug)]
enum Part {
    Text(String),
    /// A name, and the index of its stage.
    Image(String, usize),
}

#[derive(Debug, Default)]
struct Stage {
    /// In lower case.
    name: Option<String>,
    /// Indexes of the stages that it reads.
    sources: Vec<usize>,
    /// The value of `FROM --platform`.
    platform: Option<String>,
    variables: Variables,
}

impl Dockerfile {
    pub(super) fn parse(text: &str, spec: &BuildSpec) -> Result<Self, BuildError> {
        let (mut file, mut global) = (Self::default(), platform_variables());
        for (source, line) in instructions(text.trim_start_matches('\u{feff}')) {
            let (keyword, rest) = first_word(&line);
            match keyword.to_uppercase().as_str() {
                "FROM" => file.start_stage(rest, &global)?,
                "COPY" | "RUN" if has_source(rest) && !file.stages.is_empty() => {
                    file.text(keyword);
                    file.flags(rest, &global);
                    // Here-documents.
                    file.text(&source.documents);
                }
                other => {
                    if other == "ARG" {
                        let known = global.clone();
                        let scope = file.stages.last_mut().map(|it| &mut it.variables);
                        declare(rest, scope.unwrap_or(&mut global), &known, &spec.arguments);
                    }
                    file.text(&source.lines);
                    file.text(&source.documents);
                }
            }
        }
        let target = match &spec.target {
            Some(name) => file
                .stage(name)
                .ok_or_else(|| invalid("target stage", name))?,
            None => file.stages.len().saturating_sub(1),
        };
        file.need(target)?;
        Ok(file)
    }

    /// The images that the target needs.
    pub(super) fn images(&self) -> BTreeSet<&str> {
        let names = self.parts.iter().filter_map(|part| match part {
            Part::Image(name, stage) if self.needed.contains(stage) => Some(name.as_str()),
            Part::Image(..) | Part::Text(_) => None,
        });
        names.collect()
    }

    /// The text with IDs for names. Other images are those of stages that buildah skips.
    pub(super) fn with(&self, ids: &[(&str, String)]) -> String {
        let id = |name: &str| ids.iter().find(|it| it.0 == name).map(|it| it.1.as_str());
        let texts = self.parts.iter().map(|part| match part {
            Part::Text(text) => text,
            Part::Image(name, _) => id(name).unwrap_or("scratch"),
        });
        texts.collect()
    }

    fn need(&mut self, target: usize) -> Result<(), BuildError> {
        self.needed.insert(target);
        // A stage reads earlier ones only.
        for (index, stage) in self.stages.iter().enumerate().rev() {
            if self.needed.contains(&index) {
                stage.platform.as_deref().map_or(Ok(()), check_platform)?;
                self.needed.extend(&stage.sources);
            }
        }
        Ok(())
    }

    fn text(&mut self, text: &str) {
        self.parts.push(Part::Text(text.to_owned()));
    }

    fn stage(&self, name: &str) -> Option<usize> {
        let name = Some(name.to_lowercase());
        self.stages.iter().position(|it| it.name == name)
    }

    fn start_stage(&mut self, rest: &str, global: &Variables) -> Result<(), BuildError> {
        let mut words: Vec<_> = rest.split_whitespace().collect();
        let platform = words.first().and_then(|it| it.strip_prefix("--platform="));
        let platform = platform.map(|it| expand(it, global));
        let (base, name) = match words.split_off(platform.is_some().into())[..] {
            [base] => (base, None),
            [base, word, name] if word.eq_ignore_ascii_case("as") => (base, Some(name)),
            _ => return Err(invalid("FROM instruction", rest)),
        };
        self.stages.push(Stage {
            platform: platform.filter(|it| !it.is_empty()),
            ..Stage::default()
        });
        self.text("FROM ");
        self.source(&expand(base, global));
        let name = name.map(str::to_lowercase);
        self.text(
            &name
                .iter()
                .map(|it| format!(" AS {it}"))
                .collect::<String>(),
        );
        self.text("\n");
        if let Some(stage) = self.stages.last_mut() {
            stage.name = name;
        }
        Ok(())
    }

    /// Adds the flags of `COPY` or `RUN`, and the rest of the line.
    fn flags(&mut self, mut rest: &str, global: &Variables) {
        let mut variables = global.clone();
        variables.extend(
            self.stages
                .last()
                .into_iter()
                .flat_map(|it| it.variables.clone()),
        );
        while rest.starts_with("--") {
            let flag;
            (flag, rest) = first_word(rest);
            for (index, field) in flag.split(',').enumerate() {
                self.text(if index == 0 { " " } else { "," });
                let keys = ["--from=", "--mount=from=", "from="];
                match keys
                    .iter()
                    .find_map(|key| Some((key, field.strip_prefix(key)?)))
                {
                    Some((key, name)) => {
                        self.text(key);
                        self.source(&expand(name, &variables));
                    }
                    None => self.text(field),
                }
            }
        }
        self.text(&format!(" {rest}\n"));
    }

    /// Adds a reference of the last stage to an earlier one, or to an image.
    fn source(&mut self, name: &str) {
        let own = self.stages.len().saturating_sub(1);
        let stage = self.stage(name).or_else(|| name.parse().ok());
        match stage.filter(|it| *it < own) {
            Some(stage) => {
                self.stages[own].sources.push(stage);
                self.text(&name.to_lowercase());
            }
            None if name == "scratch" => self.text(name),
            None => self.parts.push(Part::Image(name.to_owned(), own)),
        }
    }
}

fn first_word(text: &str) -> (&str, &str) {
    let text = text.trim();
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}

fn has_source(rest: &str) -> bool {
    let mut flags = rest
        .split_whitespace()
        .take_while(|it| it.starts_with("--"));
    flags.any(|it| it.contains("from="))
}

/// The text of an instruction as it was written.
#[derive(Default)]
struct Source {
    lines: String,
    documents: String,
}

/// Splits a Dockerfile. Each instruction, comment or empty line comes with its content in one line.
fn instructions(text: &str) -> Vec<(Source, String)> {
    let directives = text
        .lines()
        .map_while(|it| it.strip_prefix('#')?.split_once('='));
    let mut directives = directives.filter(|it| it.0.trim().eq_ignore_ascii_case("escape"));
    let escape = directives.next().map_or("\\", |it| it.1.trim());
    let (mut all, mut lines) = (Vec::new(), text.split_inclusive('\n').peekable());
    while lines.peek().is_some() {
        let (mut source, mut joined) = (Source::default(), String::new());
        for line in lines.by_ref() {
            source.lines.push_str(line);
            let is_blank = line.trim().is_empty() || line.trim_start().starts_with('#');
            match line.trim_end().strip_suffix(escape) {
                _ if is_blank && joined.is_empty() => break,
                _ if is_blank => {}
                Some(start) => joined.push_str(start),
                None => {
                    joined.push_str(line.trim_end());
                    break;
                }
            }
        }
        for end in delimiters(&joined) {
            // `<<` may also be a shift, or be quoted.
            let Some(last) = lines.clone().position(|it| it.trim() == end) else {
                continue;
            };
            source.documents.extend(lines.by_ref().take(last + 1));
        }
        all.push((source, joined));
    }
    all
}

/// The words that end the here-documents of an instruction.
fn delimiters(line: &str) -> impl Iterator<Item = &str> {
    let words = line.split_whitespace();
    let words = words.filter_map(|it| it.trim_start_matches(char::is_numeric).strip_prefix("<<"));
    let words = words.map(|it| it.trim_start_matches('-').trim_matches(['"', '\'']));
    words.filter(|it| !it.is_empty())
}

fn platform_variables() -> Variables {
    let own = Platform::own();
    let values = [
        ("PLATFORM", format!("{}/{}", own.os, own.architecture)),
        ("OS", own.os),
        ("ARCH", own.architecture),
    ];
    let of = |side| {
        values
            .clone()
            .map(|(name, it)| (format!("{side}{name}"), it))
    };
    ["BUILD", "TARGET"].into_iter().flat_map(of).collect()
}

/// Applies `ARG` to the variables of its scope.
fn declare(rest: &str, scope: &mut Variables, global: &Variables, given: &Variables) {
    for word in rest.split_whitespace() {
        let (name, default) = word
            .split_once('=')
            .map_or((word, None), |it| (it.0, Some(it.1)));
        let default = default.map(|it| expand(it, scope));
        let value = given.get(name).cloned().or(default);
        let value = value.or_else(|| global.get(name).cloned());
        scope.extend(value.map(|it| (name.to_owned(), it)));
    }
}

/// Removes quotes, and replaces `$A`, `${A}`, `${A:-default}` and `${A:+other}`. Other forms stay, and are no valid names.
fn expand(word: &str, variables: &Variables) -> String {
    /// Longer than any name of an image; it bounds the recursion, too.
    const MAX_LENGTH: usize = 1024;
    let is_name = |it: char| it.is_ascii_alphanumeric() || it == '_';
    let (mut result, mut rest) = (String::new(), word);
    while let Some((before, after)) = rest.split_once('$').filter(|_| word.len() < MAX_LENGTH) {
        result.push_str(before);
        let inner;
        (inner, rest) = braces(after).unwrap_or_else(|| {
            after.split_at(after.find(|it| !is_name(it)).unwrap_or(after.len()))
        });
        let (name, modifier) = inner.split_at(inner.find(|it| !is_name(it)).unwrap_or(inner.len()));
        let (modifier, value) = match modifier.strip_prefix(':') {
            Some(modifier) => (modifier, variables.get(name).filter(|it| !it.is_empty())),
            None => (modifier, variables.get(name)),
        };
        result.push_str(&match (modifier.split_at_checked(1), value) {
            (None | Some(("-" | "?", _)), Some(value)) => value.clone(),
            (Some(("-", other)), None) | (Some(("+", other)), Some(_)) => expand(other, variables),
            (None | Some(("+", _)), None) => String::new(),
            (Some(_), _) => format!("${{{inner}}}"),
        });
        if result.len() > MAX_LENGTH {
            return word.to_owned();
        }
    }
    (result + rest).replace(['"', '\''], "")
}

/// Splits `{inner}rest` at the matching brace.
fn braces(text: &str) -> Option<(&str, &str)> {
    let (text, mut depth) = (text.strip_prefix('{')?, 1);
    let end = text.find(|it| {
        depth += i32::from(it == '{') - i32::from(it == '}');
        depth == 0
    })?;
    Some((&text[..end], &text[end + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(text: &str, spec: &BuildSpec) -> String {
        let file = Dockerfile::parse(text, spec).unwrap();
        let ids = file.images().into_iter().map(|it| (it, format!("<{it}>")));
        file.with(&ids.collect::<Vec<_>>())
    }

    #[test]
    fn images_are_told_from_stages_and_from_text() {
        let spec = BuildSpec {
            arguments: [("TAG".to_owned(), "2".to_owned())].into(),
            ..BuildSpec::default()
        };
        for (text, expected) in [
            ("from a as a\nFROM A", "FROM <a> AS a\nFROM a\n"),
            (
                "ARG TAG=1\nARG B=\"b:$TAG\"\nFROM --platform=$BUILDPLATFORM ${R:+$R/}${C:-${B}}",
                "ARG TAG=1\nARG B=\"b:$TAG\"\nFROM <b:2>\n",
            ),
            (
                "FROM a\nFROM scratch\nCOPY --from=0 a b\nCOPY \\\n# c\n --link --from=b:1 a  b\n",
                "FROM <a>\nFROM scratch\nCOPY --from=0 a b\nCOPY --link --from=<b:1> a  b\n",
            ),
            (
                "FROM a\nRUN --mount=type=bind,from=b,dst=/b cat <<-'E'\nFROM c\n\tE\nRUN a \\\nFROM d",
                "FROM <a>\nRUN --mount=type=bind,from=<b>,dst=/b cat <<-'E'\nFROM c\n\tE\nRUN a \\\nFROM d",
            ),
            ("# escape=`\nFROM `\r\n a\r\n", "# escape=`\nFROM <a>\n"),
            (
                "FROM --platform=plan9/386 a\nFROM b",
                "FROM scratch\nFROM <b>\n",
            ),
        ] {
            assert_eq!(rewritten(text, &spec), expected);
        }
    }

    #[test]
    fn a_target_needs_only_its_own_images() {
        let spec = BuildSpec {
            target: Some("Two".to_owned()),
            ..BuildSpec::default()
        };
        let text = "FROM a AS one\nFROM b\nFROM c AS two\nCOPY --from=one a b\nFROM d";
        let file = Dockerfile::parse(text, &spec).unwrap();
        assert_eq!(Vec::from_iter(file.images()), ["a", "c"]);
        for bad in [
            "FROM",
            "FROM a b",
            "FROM a",
            "FROM --platform=plan9/386 a AS two",
        ] {
            Dockerfile::parse(bad, &spec).unwrap_err();
        }
    }
}
