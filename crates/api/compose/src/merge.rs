//! Merges documents in their long forms.
//!
//! Tags and repeated items stay in the tree until [`settle`], so that a merge takes time only for the later document.

use std::collections::HashMap;

use crate::problem::{Cause, Result};
use crate::reader::Reader;
use crate::shape::Shape;
use crate::tree::{Node, Tag, Value};

pub(crate) fn merge(base: &mut Node, mut later: Node, shape: Shape) {
    if later.tag != Tag::None || matches!(shape, Shape::Whole(_)) {
        *base = later;
    } else if let (Value::List(items), Value::List(more)) = (&mut base.value, &mut later.value) {
        items.append(more);
    } else if let (Some(map), Some(more)) = (base.map_mut(), later.map_mut()) {
        for (key, node) in std::mem::take(more) {
            match map.get_mut(&key) {
                Some(earlier) if key != "logging" || !is_other_driver(earlier, &node) => {
                    merge(earlier, node, shape.child(&key));
                }
                Some(_) | None => drop(map.insert(key, node)),
            }
        }
    } else if !later.is_null() {
        *base = later;
    }
}

/// Options of one log driver mean nothing to another.
fn is_other_driver(earlier: &Node, later: &Node) -> bool {
    let drivers = earlier["driver"].text().zip(later["driver"].text());
    drivers.is_some_and(|(one, other)| one != other)
}

/// Removes tags, reset values, null fields and repeated items, and reports missing keys.
pub(crate) fn settle(reader: &mut Reader<'_>, node: &mut Node, shape: Shape) -> Result<()> {
    node.tag = Tag::None;
    if let Some(map) = node.map_mut() {
        let is_named = shape.keys().is_empty();
        map.retain(|_, it| it.tag != Tag::Reset && (is_named || !it.is_null()));
        for (key, child) in map {
            settle(reader, child, shape.child(key))?;
        }
        for key in shape.keys() {
            if matches!(key.shape, Shape::Required(_)) && !node.has(key.name) {
                reader.report(Err(node.problem(Cause::Missing(key.name))))?;
            }
        }
    }
    if let Value::List(items) = &mut node.value {
        let mut places = HashMap::new();
        for mut item in std::mem::take(items) {
            if item.tag == Tag::Reset {
                continue;
            }
            settle(reader, &mut item, shape.element().unwrap_or(Shape::Any))?;
            let mut place = items.len();
            if let Shape::Set(_, identity) = shape.long() {
                place = *places.entry(identity(&item)).or_insert(place);
            }
            match items.get_mut(place) {
                Some(earlier) => *earlier = item,
                None => items.push(item),
            }
        }
    }
    Ok(())
}
