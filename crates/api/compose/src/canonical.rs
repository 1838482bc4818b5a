//! Checks one document against the schema, and gives it its long forms, typed scalars and absolute paths.

use std::path::Path;

use crate::problem::{Cause, Result};
use crate::reader::{Reader, resolve};
use crate::scalar;
use crate::shape::{Scalar, Shape};
use crate::tree::{Node, Tag, Value};
use crate::variables::Variables;

/// The directory and the variables that a document refers to.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub(crate) directory: &'a Path,
    pub(crate) variables: &'a Variables,
}

pub(crate) struct Checker<'a, 'r> {
    pub(crate) reader: &'a mut Reader<'r>,
    pub(crate) scope: Scope<'a>,
}

impl Checker<'_, '_> {
    /// Checks the value of `key`. Problems below it are reported to the reader.
    pub(crate) fn check(&mut self, node: &mut Node, shape: Shape, key: &'static str) -> Result<()> {
        if node.is_null() {
            return Ok(());
        }
        match shape {
            Shape::Any => Ok(()),
            Shape::Scalar(kind) => self.scalar(node, kind, key),
            Shape::Short(rewrite, long) => {
                rewrite(self.reader, node)?;
                self.check(node, *long, key)
            }
            Shape::Whole(inner) | Shape::Required(inner) => self.check(node, *inner, key),
            Shape::IntegerOr(_) if node.map().is_none() => self.scalar(node, Scalar::Integer, key),
            Shape::Fields(_) | Shape::IntegerOr(_) => self.fields(node, shape, key),
            Shape::Named(inner) => self.named(node, *inner, key),
            Shape::List(inner) | Shape::Set(inner, _) => {
                if !node.is_list() {
                    return Err(node.expected(key, "a list"));
                }
                for item in node.items_mut() {
                    let step = if item.is_null() && item.tag != Tag::Reset {
                        Err(item.expected(key, "an item"))
                    } else {
                        self.check(item, *inner, key)
                    };
                    self.reader.report(step)?;
                    if key == "volumes" {
                        self.mount(item)?;
                    }
                }
                Ok(())
            }
        }
    }

    fn fields(&mut self, node: &mut Node, shape: Shape, key: &'static str) -> Result<()> {
        let Some(map) = node.map_mut() else {
            return Err(node.expected(key, "a mapping"));
        };
        map.retain(|name, _| !name.starts_with("x-"));
        for (name, child) in map {
            let step = match shape.key(name) {
                Some(key) => self.check(child, key.shape, key.name),
                None => {
                    let known = shape.keys().iter().map(|it| it.name);
                    Err(child.problem(Cause::unknown("key", name, known)))
                }
            };
            self.reader.report(step)?;
        }
        Ok(())
    }

    fn named(&mut self, node: &mut Node, inner: Shape, key: &'static str) -> Result<()> {
        if node.map().is_none() {
            return Err(node.expected(key, "a mapping"));
        }
        let is_object = matches!(inner.long(), Shape::Fields(_));
        for (name, child) in node.entries_mut() {
            let is_allowed = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
            if name.is_empty() || (is_object && !name.chars().all(is_allowed)) {
                let name = Node::new(&child.at, name.as_str());
                let problem = name.expected(key, "a name of letters, digits, `.`, `_` and `-`");
                self.reader.report(Err(problem))?;
            }
            let step = self.check(child, inner, key);
            self.reader.report(step)?;
            if !child.is_null() || child.tag == Tag::Reset {
                continue;
            }
            if matches!(inner.long(), Shape::Scalar(Scalar::Label)) {
                child.value = "".into();
            } else if matches!(inner.long(), Shape::Scalar(Scalar::Inherited))
                && let Some(value) = self.scope.variables.get(name)
            {
                self.reader.spend(&child.at, value.len())?;
                child.value = value.as_str().into();
            }
        }
        Ok(())
    }

    /// The meaning of a mount's source depends on its type.
    fn mount(&mut self, mount: &mut Node) -> Result<()> {
        if let Some(target) = mount["target"].text().filter(|it| it.starts_with('/')) {
            let target = resolve(Path::new("/"), target);
            mount.set("target", &*target.to_string_lossy());
        }
        if mount["type"].as_str() == "bind"
            && let Some(source) = mount.child("source").filter(|it| it.stated().is_some())
        {
            if source.as_str().starts_with('~') {
                let text = "~ is the client's home directory: the nodes need that same path";
                self.reader.warn(&source.at, text);
            }
            source.value = self.path(source)?;
        }
        Ok(())
    }

    fn path(&mut self, node: &Node) -> Result<Value> {
        let text = node.as_str();
        let absolute = |directory, path| resolve(directory, path).to_string_lossy().into_owned();
        let path = if text.starts_with('/') {
            Value::Text(text.to_owned())
        } else if let Some(rest) = text.strip_prefix('~') {
            let home = self.scope.variables.get("HOME");
            let home = home.ok_or_else(|| node.problem(Cause::Missing("the variable HOME")))?;
            self.reader.spend(&node.at, home.len())?;
            Value::Text(absolute(Path::new(home), rest.trim_start_matches('/')))
        } else {
            let directory = self.scope.directory;
            self.reader.spend(&node.at, directory.as_os_str().len())?;
            Value::Local(absolute(directory, text))
        };
        Ok(path)
    }

    fn scalar(&mut self, node: &mut Node, kind: Scalar, key: &'static str) -> Result<()> {
        let text = node.text();
        let text = text.ok_or_else(|| node.expected(key, describe(kind)))?;
        let is_plain = matches!(node.value, Value::Plain(_));
        let integer = || {
            let decimal = || text.parse().ok();
            is_plain
                .then(|| scalar::integer(text))
                .flatten()
                .or_else(decimal)
        };
        let value = match kind {
            Scalar::Label | Scalar::Inherited if is_plain => Some(self.respell(node)),
            Scalar::Context if text.contains("://") || text.starts_with("git@") => {
                Some(text.into())
            }
            Scalar::Text | Scalar::Label | Scalar::Inherited => Some(text.into()),
            Scalar::Choice(words) => words.contains(&text).then(|| text.into()),
            Scalar::Variable => {
                let value = self.scope.variables.get(text);
                self.reader.spend(&node.at, value.map_or(0, String::len))?;
                Some(Value::Variable(Box::new((text.to_owned(), value.cloned()))))
            }
            Scalar::Flag => match text.to_ascii_lowercase().as_str() {
                "true" | "yes" | "y" | "on" => Some(Value::Flag(true)),
                "false" | "no" | "n" | "off" => Some(Value::Flag(false)),
                _ => None,
            },
            Scalar::Count if text == "all" => Some(Value::Integer(-1)),
            Scalar::Integer | Scalar::Count => integer().map(Value::Integer),
            Scalar::Number => scalar::number(text).map(Value::Number),
            Scalar::Size => {
                let with_unit = || api::parse_size(text).ok()?.try_into().ok();
                integer().or_else(with_unit).map(Value::Size)
            }
            Scalar::Duration => scalar::duration(text).map(Value::Duration),
            Scalar::Mode => self.mode(node).map(Value::Mode),
            Scalar::ModeNumber => self.mode(node).map(|it| Value::Integer(it.into())),
            Scalar::Path | Scalar::Context => Some(self.path(node)?),
        };
        node.value = value.ok_or_else(|| node.expected(key, describe(kind)))?;
        Ok(())
    }

    fn respell(&mut self, node: &Node) -> Value {
        let text = node.as_str();
        if ["True", "TRUE", "False", "FALSE"].contains(&text) {
            return Value::Text(text.to_ascii_lowercase());
        }
        let Some(number) = scalar::respelled(text).filter(|it| it != text) else {
            return text.into();
        };
        let warning = "YAML reads this value as a number, which changes its digits: quote it";
        self.reader.warn(&node.at, warning);
        Value::Text(number)
    }

    fn mode(&mut self, node: &Node) -> Option<u32> {
        let text = node.as_str();
        let octal = u32::from_str_radix(text, 8).ok();
        if !matches!(node.value, Value::Plain(_)) {
            return octal.filter(|it| *it <= 0o7777);
        }
        let mode = u32::try_from(scalar::integer(text)?).ok()?;
        if octal.is_some_and(|it| it != mode) {
            let warning =
                format!("mode {text} is decimal, and means 0{mode:o}: write 0{text} for octal");
            self.reader.warn(&node.at, warning);
        }
        (mode <= 0o7777).then_some(mode)
    }
}

fn describe(kind: Scalar) -> String {
    let text = match kind {
        Scalar::Choice(words) => return words.join(" or "),
        Scalar::Text | Scalar::Label | Scalar::Inherited => "a text",
        Scalar::Variable => "the name of a variable",
        Scalar::Flag => "true or false",
        Scalar::Integer => "an integer",
        Scalar::Count => "an integer or all",
        Scalar::Number => "a number such as 0.5",
        Scalar::Size => "a size such as 64m",
        Scalar::Duration => "a duration such as 1m30s",
        Scalar::Mode | Scalar::ModeNumber => "permissions such as 0440",
        Scalar::Path | Scalar::Context => "a path",
    };
    text.to_owned()
}
