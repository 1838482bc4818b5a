//! Values of Compose files with their places.
//!
//! The YAML reader makes texts, lists and mappings; the schema then gives scalars their types.

use std::collections::BTreeMap;
use std::ops::Index;
use std::time::Duration;

use crate::problem::{Cause, Location, Problem, Result};

pub(crate) type Map = BTreeMap<String, Node>;

/// Estimated memory of a node, with its entry in its parent.
pub(crate) const NODE_BYTES: usize = 128;
/// The same of a mapping's first allocation.
pub(crate) const MAP_BYTES: usize = 1024;

static MISSING: Node = Node {
    at: Location {
        file: None,
        line: 0,
    },
    tag: Tag::None,
    value: Value::Null,
};

#[derive(Clone, Debug, Default)]
pub(crate) struct Node {
    /// In a mapping, the line of its key.
    pub(crate) at: Location,
    pub(crate) tag: Tag,
    pub(crate) value: Value,
}

/// The effect of a value on that of an earlier file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tag {
    #[default]
    None,
    Reset,
    Override,
}

#[derive(Clone, Debug, Default)]
pub(crate) enum Value {
    #[default]
    Null,
    Text(String),
    /// A scalar without quotes, which YAML may read as a number or a Boolean.
    Plain(String),
    /// An absolute path that was written as a relative one, and so is the client's.
    Local(String),
    /// The name and value of a variable. Only the name is shown.
    Variable(Box<(String, Option<String>)>),
    Flag(bool),
    Integer(i64),
    Number(f64),
    Size(i64),
    Duration(Duration),
    Mode(u32),
    List(Vec<Node>),
    Map(Map),
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

/// A missing key is null.
impl Index<&str> for Node {
    type Output = Self;

    fn index(&self, key: &str) -> &Self {
        self.map().and_then(|it| it.get(key)).unwrap_or(&MISSING)
    }
}

impl Node {
    pub(crate) fn new(at: &Location, value: impl Into<Value>) -> Self {
        Self {
            at: at.clone(),
            tag: Tag::None,
            value: value.into(),
        }
    }

    pub(crate) const fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    pub(crate) const fn is_true(&self) -> bool {
        matches!(self.value, Value::Flag(true))
    }

    pub(crate) const fn is_false(&self) -> bool {
        matches!(self.value, Value::Flag(false))
    }

    pub(crate) const fn is_list(&self) -> bool {
        matches!(self.value, Value::List(_))
    }

    pub(crate) fn text(&self) -> Option<&str> {
        let (Value::Text(text) | Value::Plain(text) | Value::Local(text)) = &self.value else {
            return None;
        };
        Some(text)
    }

    /// Its text; empty if it is missing.
    pub(crate) fn as_str(&self) -> &str {
        self.text().unwrap_or_default()
    }

    /// Its text, unless that is empty.
    pub(crate) fn stated(&self) -> Option<String> {
        self.text().filter(|it| !it.is_empty()).map(str::to_owned)
    }

    pub(crate) fn integer(&self) -> Option<i64> {
        if let Value::Mode(mode) = self.value {
            return Some(mode.into());
        }
        let (Value::Integer(number) | Value::Size(number)) = self.value else {
            return None;
        };
        Some(number)
    }

    /// Its integer in the range of a type.
    pub(crate) fn ranged<T: TryFrom<i64>>(&self) -> Result<Option<T>> {
        let number = self.integer().map(T::try_from).transpose();
        number.map_err(|_| self.problem(Cause::Syntax("the number is out of range")))
    }

    /// The same with 0 for a missing one.
    pub(crate) fn or_zero<T: TryFrom<i64> + Default>(&self) -> Result<T> {
        self.ranged().map(Option::unwrap_or_default)
    }

    pub(crate) const fn number(&self) -> Option<f64> {
        let Value::Number(number) = self.value else {
            return None;
        };
        Some(number)
    }

    /// Its duration, rounded up.
    pub(crate) fn millis(&self) -> Option<u64> {
        let Value::Duration(time) = self.value else {
            return None;
        };
        u64::try_from(time.as_nanos().div_ceil(1_000_000)).ok()
    }

    pub(crate) fn items(&self) -> &[Self] {
        let Value::List(items) = &self.value else {
            return &[];
        };
        items
    }

    pub(crate) fn items_mut(&mut self) -> &mut [Self] {
        let Value::List(items) = &mut self.value else {
            return &mut [];
        };
        items
    }

    pub(crate) fn texts(&self) -> Vec<String> {
        let items = self.items().iter();
        items.map(|it| it.as_str().to_owned()).collect()
    }

    pub(crate) const fn map(&self) -> Option<&Map> {
        let Value::Map(map) = &self.value else {
            return None;
        };
        Some(map)
    }

    pub(crate) const fn map_mut(&mut self) -> Option<&mut Map> {
        let Value::Map(map) = &mut self.value else {
            return None;
        };
        Some(map)
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (&str, &Self)> {
        let entries = self.map().into_iter().flatten();
        entries.map(|(key, node)| (key.as_str(), node))
    }

    pub(crate) fn entries_mut(&mut self) -> impl Iterator<Item = (&String, &mut Self)> {
        self.map_mut().into_iter().flatten()
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        self.entries().map(|(key, _)| key)
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        self.map().is_some_and(|it| it.contains_key(key))
    }

    /// Its entries as texts.
    pub(crate) fn pairs(&self) -> BTreeMap<String, String> {
        let pair = |(key, node): (&str, &Self)| (key.to_owned(), node.as_str().to_owned());
        self.entries().map(pair).collect()
    }

    pub(crate) fn child(&mut self, key: &str) -> Option<&mut Self> {
        self.map_mut()?.get_mut(key)
    }

    /// The value of a key, which is added as null if it is missing.
    pub(crate) fn entry(&mut self, key: &str) -> &mut Self {
        if self.map().is_none() {
            self.value = Value::Map(Map::new());
        }
        let missing = Self::new(&self.at, Value::Null);
        let map = self.map_mut().expect("the node is a mapping");
        map.entry(key.to_owned()).or_insert(missing)
    }

    pub(crate) fn set(&mut self, key: &str, value: impl Into<Value>) {
        self.entry(key).value = value.into();
    }

    pub(crate) fn set_default(&mut self, key: &str, value: impl Into<Value>) {
        if self[key].is_null() {
            self.set(key, value);
        }
    }

    pub(crate) fn take(&mut self, key: &str) -> Self {
        let removed = self.map_mut().and_then(|it| it.remove(key));
        removed.unwrap_or_default()
    }

    /// Estimated memory of a copy.
    pub(crate) fn weight(&self) -> usize {
        let entries = self.entries().map(|(key, node)| key.len() + node.weight());
        let items = self.items().iter().map(Self::weight);
        let own = self.map().map_or(self.as_str().len(), |_| MAP_BYTES);
        NODE_BYTES + own + entries.chain(items).sum::<usize>()
    }

    pub(crate) fn depth(&self) -> usize {
        let children = self.entries().map(|(_, node)| node).chain(self.items());
        1 + children.map(Self::depth).max().unwrap_or_default()
    }

    pub(crate) fn problem(&self, cause: impl Into<Cause>) -> Problem {
        self.at.problem(cause)
    }

    pub(crate) fn expected(&self, key: &'static str, expected: impl Into<String>) -> Problem {
        let found = match self.text() {
            Some(text) => format!("{:?}", &text[..text.floor_char_boundary(80)]),
            None if self.is_list() => "a list".to_owned(),
            None if self.map().is_some() => "a mapping".to_owned(),
            None if self.is_null() => "nothing".to_owned(),
            None => "another value".to_owned(),
        };
        self.problem(Cause::Expected {
            key,
            expected: expected.into(),
            found,
        })
    }

    /// The refusal of this value of a key.
    pub(crate) fn unsupported(&self, key: &str, reason: &'static str) -> Problem {
        let what = format!("{key} {:?}", self.as_str());
        self.problem(Cause::unsupported(what, reason))
    }
}
