//! Settings as text, and readers that parse them. A reader returns `None` for a setting that has
//! neither a value nor a default, and for an invalid value, which it records as an error.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::str::FromStr;

use super::settings::declared;

/// Raw values by key, each with its origin.
#[derive(Clone, Debug, Default)]
pub(crate) struct Given {
    pub(super) values: BTreeMap<&'static str, (String, String)>,
    pub(super) errors: Vec<String>,
    pub(super) is_instance_implied: bool,
}

impl Given {
    /// Flags and environment ahead of the file.
    pub(super) fn over(mut self, below: Self) -> Self {
        for (key, value) in below.values {
            self.values.entry(key).or_insert(value);
        }
        self.errors.extend(below.errors);
        self
    }

    pub(super) fn add(&mut self, key: &'static str, value: String, origin: String) {
        self.values.insert(key, (value, origin));
    }

    /// Whether a value is given; a default does not count.
    pub(super) fn is_set(&self, key: &str) -> bool {
        self.values.contains_key(declared(key).key)
    }

    /// Records an error, if the setting is given.
    pub(super) fn wrong(&mut self, key: &str, why: impl Display) {
        if let Some((value, origin)) = self.values.get(declared(key).key) {
            self.errors.push(format!("{origin}: `{value}`: {why}"));
        }
    }

    /// The given value, or the default.
    pub(super) fn text(&self, key: &str) -> Option<String> {
        let given = self.values.get(key).map(|(value, _)| value.as_str());
        given.or(declared(key).default).map(str::to_owned)
    }

    pub(super) fn path(&self, key: &str) -> Option<PathBuf> {
        self.text(key).map(PathBuf::from)
    }

    pub(super) fn read<T, E: Display>(
        &mut self,
        key: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Option<T> {
        let parsed = parse(&self.text(key)?);
        parsed.map_err(|why| self.wrong(key, why)).ok()
    }

    pub(super) fn parsed<T: FromStr<Err: Display>>(&mut self, key: &str) -> Option<T> {
        self.read(key, str::parse)
    }

    /// Like [`Self::parsed`], with `why` in place of the parser's error.
    pub(super) fn parsed_or<T: FromStr>(&mut self, key: &str, why: &str) -> Option<T> {
        self.read(key, |text| text.parse().map_err(|_| why))
    }

    pub(super) fn address(&mut self, key: &str) -> Option<IpAddr> {
        self.parsed_or(key, "an address such as 192.0.2.1 or fd00::1 is needed")
    }

    pub(super) fn number(&mut self, key: &str, range: RangeInclusive<u32>) -> Option<u32> {
        let (least, most) = (range.start(), range.end());
        self.read(key, |text| {
            let number = text.parse().ok().filter(|number| range.contains(number));
            number.ok_or_else(|| format!("a number from {least} to {most} is needed"))
        })
    }

    /// One of two words, each with its meaning.
    pub(super) fn either<T>(&mut self, key: &str, one: (&str, T), other: (&str, T)) -> Option<T> {
        self.read(key, |text| match text {
            _ if text == one.0 => Ok(one.1),
            _ if text == other.0 => Ok(other.1),
            _ => Err(format!("`{}` or `{}` is needed", one.0, other.0)),
        })
    }

    /// A comma-separated list, empty by default; `why` is the error if `parse` refuses an element.
    pub(super) fn list<T>(&mut self, key: &str, parse: fn(&str) -> Option<T>, why: &str) -> Vec<T> {
        let list = self.read(key, |text| {
            let parts = text.split(',').map(str::trim).filter(|it| !it.is_empty());
            parts.map(parse).collect::<Option<_>>().ok_or(why)
        });
        list.unwrap_or_default()
    }
}
