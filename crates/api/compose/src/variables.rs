//! Interpolation of `$NAME` and `${NAME:-default}`, and files of variables.

use std::collections::BTreeMap;
use std::path::Path;

use crate::problem::{Cause, Location, Result};
use crate::reader::{MAX_DEPTH, Reader};
use crate::tree::{NODE_BYTES, Node, Value};

/// The variable with the name of the stack.
pub(crate) const NAME_VARIABLE: &str = "COMPOSE_PROJECT_NAME";

pub(crate) type Variables = BTreeMap<String, String>;

/// Sets of variables; the first one that has a name wins.
pub(crate) type Layers<'a> = &'a [&'a Variables];

const BAD_VARIABLE: Cause = Cause::Syntax(
    "invalid variable: expected ${NAME}, optionally with :-, -, :?, ?, :+ or +; write $$ for a dollar sign",
);

/// The part of a Compose file that a node belongs to, as far as that decides on unset variables.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Section {
    File,
    Services,
    Service,
    Volumes,
    Volume,
    /// An empty text there would select other data or another port.
    MountOrPort,
    Other,
}

impl Section {
    fn child(self, key: &str) -> Self {
        match (self, key) {
            (Self::File, "services") => Self::Services,
            (Self::File, "volumes") => Self::Volumes,
            (Self::Services, _) => Self::Service,
            (Self::Volumes, _) => Self::Volume,
            (Self::Service, "volumes" | "tmpfs" | "ports")
            | (Self::Volume, "name" | "external" | "driver_opts")
            | (Self::MountOrPort, _) => Self::MountOrPort,
            _ => Self::Other,
        }
    }
}

/// Interpolates all values of a tree. Keys stay as they are.
pub(crate) fn interpolate(
    reader: &mut Reader<'_>,
    (node, section): (&mut Node, Section),
    from: &Variables,
) -> Result<()> {
    if let Some(text) = node.text().filter(|it| it.contains('$')) {
        let origin = Origin {
            at: &node.at,
            layers: &[from],
            unset: if section == Section::MountOrPort {
                Unset::Refuse
            } else {
                Unset::Warn
            },
        };
        node.value = Value::Text(expand(reader, text, origin, 0)?);
    }
    for item in node.items_mut() {
        let step = interpolate(reader, (item, section), from);
        reader.report(step)?;
    }
    for (key, child) in node.entries_mut() {
        let step = interpolate(reader, (child, section.child(key)), from);
        reader.report(step)?;
    }
    Ok(())
}

fn find<'a>(layers: Layers<'a>, name: &str) -> Option<&'a str> {
    layers
        .iter()
        .find_map(|it| it.get(name))
        .map(String::as_str)
}

/// The place of a text, and the variables that it refers to.
#[derive(Clone, Copy)]
struct Origin<'a> {
    at: &'a Location,
    layers: Layers<'a>,
    unset: Unset,
}

/// The answer to a variable that has neither a value nor a default.
#[derive(Clone, Copy)]
enum Unset {
    Warn,
    /// The text may be a password with a dollar sign, whose rest looks like a name.
    WarnWithoutName,
    Refuse,
}

fn expand(reader: &mut Reader<'_>, text: &str, origin: Origin<'_>, depth: usize) -> Result<String> {
    let Origin { at, layers, .. } = origin;
    if depth > MAX_DEPTH {
        return Err(at.problem(Cause::Limit(
            "variables are nested more than 32 levels deep",
        )));
    }
    reader.spend(at, text.len())?;
    let (mut expanded, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once('$') {
        expanded.push_str(before);
        let (name, operation);
        if let Some(braced) = after.strip_prefix('{') {
            let end = closing_brace(braced).ok_or_else(|| at.problem(BAD_VARIABLE))?;
            (name, operation) = split_name(&braced[..end]);
            rest = &braced[end + 1..];
            if name.is_empty() {
                return Err(at.problem(BAD_VARIABLE));
            }
        } else {
            ((name, rest), operation) = (split_name(after), "");
            if name.is_empty() {
                expanded.push('$');
                rest = after.strip_prefix('$').unwrap_or(after);
                continue;
            }
        }
        let value = find(layers, name);
        reader.spend(at, value.map_or(0, str::len))?;
        reader.values.extend(value.map(str::to_owned));
        let (value, operator) = match operation.strip_prefix(':') {
            Some(operator) => (value.filter(|it| !it.is_empty()), operator),
            None => (value, operation),
        };
        match (operator.split_at_checked(1), value) {
            (None, None) if operation.is_empty() => match origin.unset {
                Unset::Warn => {
                    reader.warn(at, format!("variable {name} is not set, and is left empty"));
                }
                Unset::WarnWithoutName => {
                    let text = "a variable in this value is not set, and is left empty: single quotes keep a `$`";
                    reader.warn(at, text);
                }
                Unset::Refuse => {
                    let message = format!(
                        "it is in a mount or port; set it, or give it a default: ${{{name}:-VALUE}}"
                    );
                    let name = name.to_owned();
                    return Err(at.problem(Cause::Variable { name, message }));
                }
            },
            (None, Some(value)) if operation.is_empty() => expanded.push_str(value),
            (Some(("-" | "?", _)), Some(value)) => expanded.push_str(value),
            (Some(("+", _)), None) => {}
            (Some(("-" | "+", other)), _) => {
                expanded.push_str(&expand(reader, other, origin, depth + 1)?);
            }
            (Some(("?", message)), None) => {
                let message = expand(reader, message, origin, depth + 1)?;
                let name = name.to_owned();
                return Err(at.problem(Cause::Variable { name, message }));
            }
            _ => return Err(at.problem(BAD_VARIABLE)),
        }
    }
    expanded.push_str(rest);
    Ok(expanded)
}

fn split_name(text: &str) -> (&str, &str) {
    if text.starts_with(|it: char| it.is_ascii_digit()) {
        return ("", text);
    }
    let end = text.find(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    text.split_at(end.unwrap_or(text.len()))
}

/// The brace that matches one before the text; the last one if they are unbalanced.
fn closing_brace(text: &str) -> Option<usize> {
    let mut open = 1_usize;
    let is_end = |byte: u8| {
        open = open + usize::from(byte == b'{') - usize::from(byte == b'}');
        open == 0
    };
    text.bytes().position(is_end).or_else(|| text.rfind('}'))
}

/// The syntax of a file of variables.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// With quotes, comments after values, and interpolation.
    Compose,
    /// Values are literal.
    Raw,
}

/// Adds the variables of a file that is named at `at`. Values refer to `outer`, and then to earlier ones.
///
/// Messages quote nothing of the file, which may hold passwords.
pub(crate) fn read_file(
    reader: &mut Reader<'_>,
    (at, path): (&Location, &Path),
    format: Format,
    outer: Layers<'_>,
    variables: &mut Variables,
) -> Result<()> {
    let (text, file) = reader.text(at, path)?;
    let (mut rest, mut line) = (text.as_str(), 1);
    loop {
        let start = rest.trim_start();
        line += rest[..rest.len() - start.len()].matches('\n').count();
        let first = start.split('\n').next().unwrap_or_default();
        if first.is_empty() {
            return Ok(());
        }
        rest = &start[first.len()..];
        if first.starts_with('#') {
            continue;
        }
        let at = file.on_line(line);
        // Quoted values may share a line, which is then searched once for each.
        reader.spend(&at, first.len())?;
        let separators: &[char] = match format {
            Format::Compose => &['=', ':'],
            Format::Raw => &['='],
        };
        let end = first.find(separators);
        let name = read_name(&first[..end.unwrap_or(first.len())]);
        let cause =
            Cause::Syntax("expected NAME=VALUE, with a name of letters, digits, _, . and -");
        let name = name.ok_or_else(|| at.problem(cause))?;
        let layers = [outer, &[&*variables]].concat();
        let value = match (end, format) {
            (None, _) => find(outer, name).map(str::to_owned),
            (Some(end), Format::Raw) => Some(first[end + 1..].to_owned()),
            (Some(end), Format::Compose) => {
                let cause = Cause::Syntax("the quote is not closed");
                let value = read_value(&start[end + 1..]).ok_or_else(|| at.problem(cause))?;
                rest = value.1;
                line += start[..start.len() - rest.len()].matches('\n').count();
                let origin = Origin {
                    at: &at,
                    layers: &layers,
                    unset: Unset::WarnWithoutName,
                };
                Some(expand(reader, &value.0, origin, 0)?)
            }
        };
        reader.spend(&at, 2 * NODE_BYTES + value.as_ref().map_or(0, String::len))?;
        variables.extend(value.map(|it| (name.to_owned(), it)));
    }
}

fn read_name(text: &str) -> Option<&str> {
    let exported = text.strip_prefix("export");
    let exported = exported.filter(|it| it.starts_with([' ', '\t']));
    let name = exported.unwrap_or(text).trim();
    let is_allowed = |it: char| it.is_alphanumeric() || "_.-[]".contains(it);
    (!name.is_empty() && name.chars().all(is_allowed)).then_some(name)
}

/// A value with literal dollar signs doubled, and the text after it.
fn read_value(text: &str) -> Option<(String, &str)> {
    let text = text.trim_start_matches([' ', '\t', '\u{a0}']);
    let mut letters = text.chars();
    let Some(quote) = letters.next().filter(|it| ['"', '\''].contains(it)) else {
        let (line, rest) = text.split_at(text.find('\n').unwrap_or(text.len()));
        let value = line.split(" #").next().unwrap_or_default();
        return Some((value.trim_end().to_owned(), rest));
    };
    let mut value = String::new();
    loop {
        match letters.next()? {
            '\\' => match (letters.next()?, quote) {
                (letter, _) if letter == quote => value.push(quote),
                ('$', '"') => value.push_str("$$"),
                ('$', _) => value.push_str("\\$$"),
                (letter, '"') if let Some(index) = "abfnrtv\\".find(letter) => {
                    value.push(char::from(b"\x07\x08\x0c\n\r\t\x0b\\"[index]));
                }
                (letter, _) => value.extend(['\\', letter]),
            },
            '$' if quote == '\'' => value.push_str("$$"),
            letter if letter == quote => return Some((value, letters.as_str())),
            letter => value.push(letter),
        }
    }
}
