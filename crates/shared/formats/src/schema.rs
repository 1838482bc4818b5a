//! The types of a format.

use std::collections::BTreeMap;
use std::fmt;

/// How a value is encoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    Unit,
    Bool,
    /// Unsigned integer with this number of bits.
    Unsigned(u32),
    /// Signed integer with this number of bits.
    Signed(u32),
    F32,
    F64,
    Char,
    Text,
    Bytes,
    Option(Box<Self>),
    List(Box<Self>),
    Array(Box<Self>, usize),
    Map(Box<(Self, Self)>),
    Tuple(Vec<Self>),
    Struct(Vec<Field>),
    Enum(Vec<Field>),
    /// A type of the schema, by its index.
    Named(usize),
}

/// A field of a struct, or a variant of an enum with its content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) shape: Shape,
}

/// The types of a format, by name. Its text form looks like Rust:
///
/// ```text
/// struct Transaction { id: u128, time: Time, changes: [Change] }
/// enum Change { Put(Object), Remove(Kind, u128, u64) }
/// type Labels = Map<str, str>
/// ```
///
/// A second definition of a struct or an enum extends the first: its fields or variants replace those of the same name,
/// and the others are appended. A line such as `remove Transaction.time` takes a field out of a struct.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schema {
    pub(crate) types: Vec<(String, Shape)>,
    names: BTreeMap<String, usize>,
}

/// What happens to values of fields that a format does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unknown {
    /// They are left out.
    Drop,
    /// They are an error, unless they say nothing: unless they are zero, empty or `None`.
    Refuse,
}

/// A text that is not a schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected {expected} before `{before}`")]
pub struct BadSchema {
    expected: &'static str,
    before: String,
}

impl Schema {
    /// Reads the text form.
    ///
    /// # Errors
    /// When the text is not a schema.
    pub fn parse(text: &str) -> Result<Self, BadSchema> {
        let mut parser = Parser {
            rest: text.trim_start(),
            schema: Self::default(),
        };
        while !parser.rest.is_empty() {
            parser.definition()?;
        }
        let schema = parser.schema;
        // A type that was referred to and never defined still has the shape of a reference to itself.
        let is_undefined = |(index, it): &(usize, &(String, Shape))| it.1 == Shape::Named(*index);
        match schema.types.iter().enumerate().find(is_undefined) {
            Some((_, (name, _))) => Err(BadSchema {
                expected: "a definition",
                before: name.clone(),
            }),
            None => Ok(schema),
        }
    }

    /// The index of a type, which is added without a definition if there is none of this name.
    pub(crate) fn reserve(&mut self, name: &str) -> usize {
        if let Some(index) = self.names.get(name) {
            return *index;
        }
        let index = self.types.len();
        self.types.push((name.to_owned(), Shape::Named(index)));
        self.names.insert(name.to_owned(), index);
        index
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.names.contains_key(name)
    }

    pub(crate) fn root(&self, name: &str) -> Option<&Shape> {
        let (_, shape) = &self.types[*self.names.get(name)?];
        Some(self.resolve(shape))
    }

    /// Gives a type another name, unless that is taken.
    pub(crate) fn rename(&mut self, index: usize, name: &str) -> bool {
        if self.has(name) {
            return false;
        }
        let before = std::mem::replace(&mut self.types[index].0, name.to_owned());
        self.names.remove(&before);
        self.names.insert(name.to_owned(), index);
        true
    }

    /// The text that extends `other` to the types of this schema; empty if it has them all. A type that no text can
    /// extend in this way, since it has lost or reordered its parts, is printed whole.
    #[must_use]
    pub fn beyond(&self, other: &Self) -> String {
        let difference = |(index, (name, _)): (usize, &(String, Shape))| {
            let own = self.definition(index);
            match other.names.get(name) {
                Some(index) => added_lines(&other.definition(*index), own),
                None => own,
            }
        };
        self.types.iter().enumerate().map(difference).collect()
    }

    /// The definition of a named type, or the shape itself.
    pub(crate) fn resolve<'a>(&'a self, mut shape: &'a Shape) -> &'a Shape {
        while let Shape::Named(index) = shape {
            shape = &self.types[*index].1;
        }
        shape
    }
}

/// A definition without the fields or variants that it had `before`.
fn added_lines(before: &str, now: String) -> String {
    if before == now {
        return String::new();
    }
    let name = |line: &str| {
        line.split_whitespace()
            .next()
            .map(first_word)
            .map(str::to_owned)
    };
    let parts = |text: &str| -> Vec<_> {
        let parts = text.lines().filter(|line| line.starts_with(' '));
        parts.map(name).collect()
    };
    if !parts(&now).starts_with(&parts(before)) {
        return now;
    }
    let is_new = |line: &&str| !line.starts_with(' ') || !before.lines().any(|it| it == *line);
    let lines = now.lines().filter(is_new);
    lines.flat_map(|line| [line, "\n"]).collect()
}

fn first_word(text: &str) -> &str {
    let end = text.find(|it: char| !it.is_alphanumeric() && it != '_');
    &text[..end.unwrap_or(text.len())]
}

struct Parser<'a> {
    rest: &'a str,
    schema: Schema,
}

impl Parser<'_> {
    fn definition(&mut self) -> Result<(), BadSchema> {
        let keyword = self.word()?;
        let name = self.word()?;
        let index = self.schema.reserve(&name);
        let shape = match keyword.as_str() {
            "remove" => return self.removal(index),
            "struct" => Shape::Struct(self.fields()?),
            "enum" => Shape::Enum(self.variants()?),
            "type" => {
                self.expect("=")?;
                self.shape()?
            }
            _ => return self.fail("`struct`, `enum`, `type` or `remove`"),
        };
        match (&mut self.schema.types[index].1, shape) {
            (Shape::Struct(parts), Shape::Struct(more))
            | (Shape::Enum(parts), Shape::Enum(more)) => {
                for part in more {
                    match parts.iter_mut().find(|it| it.name == part.name) {
                        Some(before) => *before = part,
                        None => parts.push(part),
                    }
                }
            }
            (before, shape) => *before = shape,
        }
        Ok(())
    }

    /// Reads `.FIELD`, and takes that field out of the struct at `index`.
    fn removal(&mut self, index: usize) -> Result<(), BadSchema> {
        self.expect(".")?;
        let name = self.word()?;
        if let Shape::Struct(fields) = &mut self.schema.types[index].1
            && let Some(place) = fields.iter().position(|field| field.name == name)
        {
            fields.remove(place);
            return Ok(());
        }
        Err(BadSchema {
            expected: "a struct with this field",
            before: name,
        })
    }

    fn fields(&mut self) -> Result<Vec<Field>, BadSchema> {
        self.expect("{")?;
        self.list("}", |parser| {
            let name = parser.word()?;
            parser.expect(":")?;
            let shape = parser.shape()?;
            Ok(Field { name, shape })
        })
    }

    fn variants(&mut self) -> Result<Vec<Field>, BadSchema> {
        self.expect("{")?;
        self.list("}", |parser| {
            let name = parser.word()?;
            let shape = if parser.rest.starts_with('{') {
                Shape::Struct(parser.fields()?)
            } else if parser.take("(") {
                one_or_tuple(parser.list(")", Self::shape)?)
            } else {
                Shape::Unit
            };
            Ok(Field { name, shape })
        })
    }

    fn shape(&mut self) -> Result<Shape, BadSchema> {
        if self.take("(") {
            return Ok(Shape::Tuple(self.list(")", Self::shape)?));
        }
        if self.take("[") {
            let item = Box::new(self.shape()?);
            if !self.take(";") {
                self.expect("]")?;
                return Ok(Shape::List(item));
            }
            let Ok(length) = self.word()?.parse() else {
                return self.fail("a length");
            };
            self.expect("]")?;
            return Ok(Shape::Array(item, length));
        }
        let word = self.word()?;
        Ok(match word.as_str() {
            "unit" => Shape::Unit,
            "bool" => Shape::Bool,
            "f32" => Shape::F32,
            "f64" => Shape::F64,
            "char" => Shape::Char,
            "str" => Shape::Text,
            "bytes" => Shape::Bytes,
            "Option" => {
                self.expect("<")?;
                let some = self.shape()?;
                self.expect(">")?;
                Shape::Option(Box::new(some))
            }
            "Map" => {
                self.expect("<")?;
                let key = self.shape()?;
                self.expect(",")?;
                let value = self.shape()?;
                self.expect(">")?;
                Shape::Map(Box::new((key, value)))
            }
            name => match integer(name) {
                Some(integer) => integer,
                None => Shape::Named(self.schema.reserve(name)),
            },
        })
    }

    /// Items separated by commas, until `end`.
    fn list<T>(
        &mut self,
        end: &'static str,
        mut item: impl FnMut(&mut Self) -> Result<T, BadSchema>,
    ) -> Result<Vec<T>, BadSchema> {
        let mut items = Vec::new();
        while !self.take(end) {
            items.push(item(self)?);
            if !self.take(",") {
                self.expect(end)?;
                break;
            }
        }
        Ok(items)
    }

    fn word(&mut self) -> Result<String, BadSchema> {
        let word = first_word(self.rest);
        if word.is_empty() {
            return self.fail("a word");
        }
        self.rest = self.rest[word.len()..].trim_start();
        Ok(word.to_owned())
    }

    fn take(&mut self, token: &str) -> bool {
        match self.rest.strip_prefix(token) {
            Some(rest) => {
                self.rest = rest.trim_start();
                true
            }
            None => false,
        }
    }

    fn expect(&mut self, token: &'static str) -> Result<(), BadSchema> {
        if self.take(token) {
            Ok(())
        } else {
            self.fail(token)
        }
    }

    fn fail<T>(&self, expected: &'static str) -> Result<T, BadSchema> {
        let before = self.rest.chars().take(20).collect();
        Err(BadSchema { expected, before })
    }
}

/// The content of a variant in parentheses.
pub(crate) fn one_or_tuple(mut items: Vec<Shape>) -> Shape {
    if items.len() == 1 {
        items.remove(0)
    } else {
        Shape::Tuple(items)
    }
}

fn integer(name: &str) -> Option<Shape> {
    let bits = |bits: &str| {
        let bits = bits.parse().ok()?;
        [8, 16, 32, 64, 128].contains(&bits).then_some(bits)
    };
    if let Some(size) = name.strip_prefix('u') {
        return bits(size).map(Shape::Unsigned);
    }
    bits(name.strip_prefix('i')?).map(Shape::Signed)
}

impl fmt::Display for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (0..self.types.len()).try_for_each(|index| f.write_str(&self.definition(index)))
    }
}

impl Schema {
    fn definition(&self, index: usize) -> String {
        let (name, shape) = &self.types[index];
        let (keyword, lines): (_, Vec<String>) = if let Shape::Struct(fields) = shape {
            let line = |it: &Field| format!("    {}: {},\n", it.name, self.text(&it.shape));
            ("struct", fields.iter().map(line).collect())
        } else if let Shape::Enum(variants) = shape {
            let line = |it: &Field| format!("    {}{},\n", it.name, self.content(&it.shape));
            ("enum", variants.iter().map(line).collect())
        } else {
            return format!("type {name} = {}\n", self.text(shape));
        };
        format!("{keyword} {name} {{\n{}}}\n", lines.concat())
    }

    /// What follows the name of a variant.
    fn content(&self, shape: &Shape) -> String {
        if let Shape::Struct(fields) = shape {
            let field = |it: &Field| format!("{}: {}", it.name, self.text(&it.shape));
            let fields: Vec<_> = fields.iter().map(field).collect();
            return format!(" {{ {} }}", fields.join(", "));
        }
        let text = self.text(shape);
        if *shape == Shape::Unit {
            String::new()
        } else if text.starts_with('(') {
            text
        } else {
            format!("({text})")
        }
    }

    fn text(&self, shape: &Shape) -> String {
        match shape {
            Shape::Unit => "unit".to_owned(),
            Shape::Bool => "bool".to_owned(),
            Shape::Unsigned(bits) => format!("u{bits}"),
            Shape::Signed(bits) => format!("i{bits}"),
            Shape::F32 => "f32".to_owned(),
            Shape::F64 => "f64".to_owned(),
            Shape::Char => "char".to_owned(),
            Shape::Text => "str".to_owned(),
            Shape::Bytes => "bytes".to_owned(),
            Shape::Option(some) => format!("Option<{}>", self.text(some)),
            Shape::List(item) => format!("[{}]", self.text(item)),
            Shape::Array(item, length) => format!("[{}; {length}]", self.text(item)),
            Shape::Map(entry) => format!("Map<{}, {}>", self.text(&entry.0), self.text(&entry.1)),
            Shape::Tuple(items) => {
                let items: Vec<_> = items.iter().map(|it| self.text(it)).collect();
                format!("({})", items.join(", "))
            }
            Shape::Named(index) => self.types[*index].0.clone(),
            // Only definitions have these, and they print their fields themselves.
            Shape::Struct(_) | Shape::Enum(_) => String::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "\
struct Change {
    id: u128,
    object: Option<Object>,
    data: [u8],
    address: [u8; 16],
    labels: Map<str, (i64, bool)>,
}
enum Object {
    Gone,
    Node(Change),
    Moved(u16, u16),
    Named { name: str },
}
type Number = u64
";

    #[test]
    fn text_is_read_and_printed_alike() {
        let schema = Schema::parse(TEXT).unwrap();
        assert_eq!(schema.to_string(), TEXT);
        let on_one_line = TEXT.replace('\n', " ");
        assert_eq!(Schema::parse(&on_one_line), Ok(schema));
    }

    #[test]
    fn a_difference_extends_a_schema() {
        let difference = "\
struct Change {
    owner: Owner,
}
enum Object {
    Named { name: str, alias: str },
    Lost,
}
struct Owner {
    id: u64,
}
";
        let before = Schema::parse(TEXT).unwrap();
        let now = Schema::parse(&[TEXT, difference].concat()).unwrap();
        let text = now.to_string();
        assert!(text.contains("bool)>,\n    owner: Owner,\n}"), "{text}");
        assert!(
            text.contains("u16),\n    Named { name: str, alias"),
            "{text}"
        );
        assert_eq!(now.beyond(&before), difference);
        assert_eq!(now.beyond(&now), "");
    }

    #[test]
    fn a_difference_removes_only_a_field_that_exists() {
        let without = |line: &str| Schema::parse(&[TEXT, line].concat());
        let expected = TEXT.replace("    data: [u8],\n", "");
        assert_eq!(without("remove Change.data").unwrap().to_string(), expected);
        for line in [
            "remove Change.date",
            "remove Object.Gone",
            "remove Other.id",
        ] {
            assert!(without(line).is_err(), "{line}");
        }
    }

    #[test]
    fn removed_and_reordered_fields_are_a_difference() {
        let before = Schema::parse("struct A { a: u8, b: u8 }").unwrap();
        for text in ["struct A { a: u8 }", "struct A { b: u8, a: u8 }"] {
            let now = Schema::parse(text).unwrap();
            assert_eq!(now.beyond(&before), now.to_string());
        }
    }

    #[test]
    fn errors_name_the_place() {
        for (text, error) in [
            (
                "union X {}",
                "expected `struct`, `enum`, `type` or `remove` before `{}`",
            ),
            ("struct X { a u8 }", "expected : before `u8 }`"),
            ("type X = [u8; x]", "expected a length before `]`"),
            ("type X = Y", "expected a definition before `Y`"),
        ] {
            assert_eq!(Schema::parse(text).unwrap_err().to_string(), error);
        }
    }
}
