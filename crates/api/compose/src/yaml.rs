//! YAML events to trees, with aliases, `<<`, the tags `!reset` and `!override`, and limits.

mod lenient;

use std::collections::BTreeMap;
use std::str::Chars;

use yaml_rust2::parser::{self, Event, Parser};
use yaml_rust2::scanner::{ScanError, TScalarStyle};

use crate::problem::{Cause, Location, Problem, Result};
use crate::reader::{MAX_DEPTH, Reader};
use crate::tree::{MAP_BYTES, Map, NODE_BYTES, Node, Tag, Value};

/// The parser queues all tokens of a flow collection before its first event, so they are bounded beforehand.
const MAX_INDICATORS: usize = 150_000;
const MAX_KEY_BYTES: usize = 1024;
const TOO_DEEP: Cause = Cause::Limit("YAML is nested more than 32 levels deep");

/// The documents of a file, without empty ones.
pub(crate) fn parse(reader: &mut Reader<'_>, text: &str, file: &Location) -> Result<Vec<Node>> {
    if text
        .bytes()
        .filter(|it| b",:?[]{}&*!\"'".contains(it))
        .count()
        > MAX_INDICATORS
    {
        let cause = Cause::Limit("the file has more than 150,000 punctuation marks");
        return Err(file.problem(cause));
    }
    let text = &lenient::repair(reader, text, file)?;
    let mut builder = Builder {
        reader,
        parser: Parser::new_from_str(text),
        text,
        file,
        anchors: BTreeMap::new(),
    };
    let mut documents = Vec::new();
    loop {
        let (event, _) = builder.next()?;
        if event == Event::StreamEnd {
            return Ok(documents);
        }
        if event == Event::DocumentStart {
            let first = builder.next()?;
            documents.extend(Some(builder.node(first, 0)?).filter(|it| !it.is_null()));
        }
    }
}

struct Builder<'a, 'r> {
    reader: &'a mut Reader<'r>,
    parser: Parser<Chars<'a>>,
    text: &'a str,
    file: &'a Location,
    anchors: BTreeMap<usize, Node>,
}

impl Builder<'_, '_> {
    fn next(&mut self) -> Result<(Event, Location)> {
        let next = self.parser.next_token();
        let (event, mark) = next.map_err(|error| self.invalid(&error))?;
        Ok((event, self.file.on_line(mark.line())))
    }

    fn invalid(&self, error: &ScanError) -> Problem {
        let line = error.marker().line();
        // The parser may notice wrong white space on the line before or after it.
        let lines = (1..).zip(self.text.lines());
        for (line, text) in lines.skip(line.saturating_sub(2)).take(3) {
            let text = if text.trim_start_matches(' ').starts_with('\t') {
                "a tab indents this line: YAML takes only spaces"
            } else if text.trim_start_matches(' ').starts_with('\u{a0}') || text.contains(":\u{a0}")
            {
                "this line has a no-break space where YAML needs a plain one"
            } else {
                continue;
            };
            return self.file.on_line(line).problem(Cause::Syntax(text));
        }
        let cause = Cause::Yaml(error.info().to_owned());
        self.file.on_line(line).problem(cause)
    }

    fn node(&mut self, (event, at): (Event, Location), depth: usize) -> Result<Node> {
        if depth >= MAX_DEPTH {
            return Err(at.problem(TOO_DEEP));
        }
        self.reader.spend(&at, NODE_BYTES)?;
        let (value, anchor, tag) = match event {
            Event::Alias(anchor) => return self.alias(anchor, &at, depth),
            Event::Scalar(text, style, anchor, tag) => {
                let is_text = tag.as_ref().is_some_and(|it| it.suffix == "str");
                let value = match text.as_str() {
                    _ if is_text || style != TScalarStyle::Plain => Value::Text(text),
                    "" | "~" | "null" | "Null" | "NULL" => Value::Null,
                    _ => Value::Plain(text),
                };
                (value, anchor, tag)
            }
            Event::SequenceStart(anchor, tag) => (self.list(depth + 1)?, anchor, tag),
            Event::MappingStart(anchor, tag) => {
                self.reader.spend(&at, MAP_BYTES)?;
                (self.map(depth + 1)?, anchor, tag)
            }
            Event::Nothing
            | Event::StreamStart
            | Event::StreamEnd
            | Event::DocumentStart
            | Event::DocumentEnd
            | Event::SequenceEnd
            | Event::MappingEnd => return Err(at.problem(Cause::Missing("a value"))),
        };
        let tag = tag.map_or(Ok(Tag::None), |it| read_tag(&it, &at))?;
        let value = if tag == Tag::Reset {
            Value::Null
        } else {
            value
        };
        let node = Node { at, tag, value };
        if anchor != 0 {
            let copy = self.reader.copy(&node.at, &node)?;
            self.anchors.insert(anchor, copy);
        }
        Ok(node)
    }

    fn alias(&mut self, anchor: usize, at: &Location, depth: usize) -> Result<Node> {
        let cause = Cause::Syntax("an alias refers to the value that it is part of");
        let node = self.anchors.get(&anchor).ok_or_else(|| at.problem(cause))?;
        if depth + node.depth() > MAX_DEPTH {
            return Err(at.problem(TOO_DEEP));
        }
        self.reader.copy(at, node)
    }

    fn list(&mut self, depth: usize) -> Result<Value> {
        let mut items = Vec::new();
        loop {
            let next = self.next()?;
            if next.0 == Event::SequenceEnd {
                items.shrink_to_fit();
                return Ok(Value::List(items));
            }
            items.push(self.node(next, depth)?);
        }
    }

    fn map(&mut self, depth: usize) -> Result<Value> {
        let mut map = Map::new();
        loop {
            let next = self.next()?;
            if next.0 == Event::MappingEnd {
                break;
            }
            let key = self.node(next, depth)?;
            let Some(name) = key.text().filter(|it| it.len() <= MAX_KEY_BYTES) else {
                let text = "a key must be a short text: quote values that begin with `{`";
                return Err(key.problem(Cause::Syntax(text)));
            };
            let next = self.next()?;
            let mut node = self.node(next, depth)?;
            node.at = key.at.clone();
            if let Some(first) = map.insert(name.to_owned(), node) {
                let (name, line) = (name.to_owned(), first.at.line);
                return Err(key.problem(Cause::Duplicate { key: name, line }));
            }
        }
        if let Some(mut merged) = map.remove("<<") {
            let sources = if merged.is_list() {
                merged.items_mut()
            } else {
                std::slice::from_mut(&mut merged)
            };
            for source in sources {
                let Some(entries) = source.map_mut().map(std::mem::take) else {
                    return Err(source.expected("<<", "a mapping or a list of mappings"));
                };
                for (key, node) in entries {
                    map.entry(key).or_insert(node);
                }
            }
        }
        Ok(Value::Map(map))
    }
}

fn read_tag(tag: &parser::Tag, at: &Location) -> Result<Tag> {
    match (tag.handle.as_str(), tag.suffix.as_str()) {
        ("!", "reset") => Ok(Tag::Reset),
        ("!", "override") => Ok(Tag::Override),
        (
            "tag:yaml.org,2002:",
            "str" | "int" | "float" | "bool" | "null" | "map" | "seq" | "merge",
        ) => Ok(Tag::None),
        _ => Err(at.problem(Cause::Syntax(
            "the only tags are !reset and !override: quote values that begin with `!`",
        ))),
    }
}
