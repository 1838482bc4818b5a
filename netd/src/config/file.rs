//! The configuration file.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use topology::raw::Field;

use super::settings::{Kind, SETTINGS, Setting};
use super::{ConfigErrors, Given};
use agent::document;

/// Read when it exists and no other is named.
const DEFAULT: &str = "/etc/netd/netd.toml";

/// Reads the named file, or the default one.
///
/// # Errors
/// When the file cannot be read. Errors in its content are kept, and reported with all others.
pub(super) fn read(named: Option<&Path>) -> Result<Given, ConfigErrors> {
    let file = named.unwrap_or(Path::new(DEFAULT));
    match fs::read_to_string(file) {
        Ok(text) => Ok(parse(file, &text)),
        Err(error) if named.is_none() && error.kind() == ErrorKind::NotFound => {
            Ok(Given::default())
        }
        Err(error) => Err(ConfigErrors(vec![format!("{}: {error}", file.display())])),
    }
}

pub(super) fn parse(file: &Path, text: &str) -> Given {
    let by = |line: usize| format!("{}:{line}", file.display());
    let (mut given, mistakes) = document::read(text, |reader, root| {
        let mut given = Given::default();
        for &Setting { key, kind, .. } in SETTINGS {
            let found = match kind {
                Kind::Text | Kind::List => as_text(reader.string(root, key)),
                Kind::Number => as_text(reader.integer(root, key)),
                Kind::Switch => as_text(reader.boolean(root, key)),
            };
            if let Some((value, line)) = found {
                given.add(key, value, by(line));
            }
        }
        given
    });
    given.errors = mistakes
        .iter()
        .map(|it| format!("{}: {}", by(it.object), it.cause))
        .collect();
    given
}

/// A value as the command line would have it, and its line.
fn as_text(field: Field<impl ToString>) -> Option<(String, usize)> {
    match field {
        Field::Given(it) => Some((it.value.to_string(), it.line)),
        Field::Absent | Field::Malformed => None,
    }
}
