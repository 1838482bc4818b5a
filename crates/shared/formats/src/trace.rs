//! Derives the schema of types from their `Deserialize` implementations, which are given made-up values. Each pass
//! takes one way through all enums; passes are repeated until every variant has been visited.

use std::any::type_name;
use std::collections::BTreeMap;

use serde::de::value::StrDeserializer;
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer as _, MapAccess,
    SeqAccess, VariantAccess, Visitor,
};

use crate::error::DecodeError;
use crate::schema::{Field, Schema, Shape, one_or_tuple};

type Result<T> = std::result::Result<T, DecodeError>;

/// A type whose schema could not be derived.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{root}, at `{field}`")]
pub struct TraceError {
    root: String,
    field: String,
    source: DecodeError,
}

/// Collects the schema of types and everything in them.
#[derive(Debug, Default)]
pub struct Tracer {
    schema: Schema,
    /// Indexes of types in the schema, by the names of their visitors: unlike names of types, these are unique.
    visited: BTreeMap<&'static str, usize>,
    enums: BTreeMap<usize, Vec<Progress>>,
    /// Texts for fields that do not take any text.
    texts: BTreeMap<&'static str, &'static str>,
    /// The field that was visited last.
    field: String,
    /// Whether a variant was left out in this pass.
    is_incomplete: bool,
    /// Why this pass ends early.
    dead_end: Option<DeadEnd>,
}

/// A value that cannot be made up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DeadEnd {
    /// Its type has no variants.
    Uninhabited,
    /// The variant that leads there is known: the next pass takes another.
    Known,
}

/// What is known of a variant.
#[derive(Clone, Debug, Default)]
struct Progress {
    shape: Option<Shape>,
    /// Whether all variants in it were visited as well.
    is_complete: bool,
    /// Whether it has no values.
    is_uninhabited: bool,
}

impl Tracer {
    /// A tracer that gives some fields these texts: their types refuse others.
    #[must_use]
    pub fn new(texts: &[(&'static str, &'static str)]) -> Self {
        Self {
            texts: texts.iter().copied().collect(),
            ..Self::default()
        }
    }

    /// Adds a type by this name, which it must not share with another type in the schema.
    ///
    /// # Errors
    /// When the type refuses the made-up values.
    pub fn add<T: DeserializeOwned>(&mut self, name: &str) -> std::result::Result<(), TraceError> {
        let known = self.schema.types.len();
        loop {
            self.is_incomplete = false;
            let mut shape = Shape::Unit;
            let probe = Probe {
                tracer: self,
                shape: &mut shape,
            };
            let visited = T::deserialize(probe);
            if self.dead_end.take() == Some(DeadEnd::Known) {
                continue;
            }
            if let Err(source) = visited {
                return Err(TraceError {
                    root: name.to_owned(),
                    field: self.field.clone(),
                    source,
                });
            }
            if !self.is_incomplete {
                self.name(shape, name, known);
                return Ok(());
            }
        }
    }

    /// Gives a shape this name. The type itself takes it if it was not `known` before: many are called `Result`.
    fn name(&mut self, shape: Shape, name: &str, known: usize) {
        if let Shape::Named(index) = shape
            && index >= known
            && self.schema.rename(index, name)
        {
            return;
        }
        let index = self.schema.reserve(name);
        if shape != Shape::Named(index) {
            self.schema.types[index].1 = shape;
        }
    }

    /// The schema of all types.
    #[must_use]
    pub fn finish(mut self) -> Schema {
        for (index, variants) in self.enums {
            let Shape::Enum(fields) = &mut self.schema.types[index].1 else {
                continue;
            };
            for (field, variant) in fields.iter_mut().zip(variants) {
                field.shape = variant.shape.unwrap_or(Shape::Unit);
            }
        }
        self.schema
    }

    /// The index of a type: a new one if its visitor is not known.
    fn index(&mut self, visitor: &'static str, name: &str) -> usize {
        if let Some(index) = self.visited.get(visitor) {
            return *index;
        }
        let name = plain(name);
        let mut unique = name.clone();
        let mut number = 2;
        while self.schema.has(&unique) {
            unique = format!("{name}{number}");
            number += 1;
        }
        let index = self.schema.reserve(&unique);
        self.visited.insert(visitor, index);
        index
    }
}

/// A name without the characters that have a meaning in the schema's text.
fn plain(name: &str) -> String {
    let name = name.strip_prefix("r#").unwrap_or(name);
    name.chars()
        .filter(|it| it.is_alphanumeric() || *it == '_')
        .collect()
}

/// Makes up one value, and notes its shape.
struct Probe<'a> {
    tracer: &'a mut Tracer,
    shape: &'a mut Shape,
}

impl Probe<'_> {
    fn part<'b>(&'b mut self, shape: &'b mut Shape) -> Probe<'b> {
        Probe {
            tracer: self.tracer,
            shape,
        }
    }

    fn items<'de, V: Visitor<'de>>(
        mut self,
        length: usize,
        visitor: V,
    ) -> Result<(V::Value, Vec<Shape>)> {
        let mut shapes = Vec::new();
        let value = visitor.visit_seq(Items {
            probe: self.part(&mut Shape::Unit),
            shapes: &mut shapes,
            length,
        })?;
        Ok((value, shapes))
    }

    fn tuple<'de, V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value> {
        let Self { tracer, shape } = self;
        let probe = Probe {
            tracer,
            shape: &mut Shape::Unit,
        };
        let (value, shapes) = probe.items(length, visitor)?;
        *shape = match shapes.as_slice() {
            [first, rest @ ..] if length > 1 && rest.iter().all(|it| it == first) => {
                Shape::Array(Box::new(first.clone()), length)
            }
            _ => Shape::Tuple(shapes),
        };
        Ok(value)
    }

    fn structure<'de, V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let mut shapes = Vec::new();
        let value = visitor.visit_map(Fields {
            tracer: self.tracer,
            names: fields.iter(),
            shapes: &mut shapes,
        })?;
        *self.shape = Shape::Struct(shapes);
        Ok(value)
    }
}

macro_rules! simple {
    ($($method:ident $visit:ident $value:expr, $shape:expr;)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            *self.shape = $shape;
            visitor.$visit($value)
        }
    )*};
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = DecodeError;

    simple! {
        deserialize_bool visit_bool false, Shape::Bool;
        deserialize_i8 visit_i8 1, Shape::Signed(8);
        deserialize_i16 visit_i16 1, Shape::Signed(16);
        deserialize_i32 visit_i32 1, Shape::Signed(32);
        deserialize_i64 visit_i64 1, Shape::Signed(64);
        deserialize_i128 visit_i128 1, Shape::Signed(128);
        deserialize_u8 visit_u8 1, Shape::Unsigned(8);
        deserialize_u16 visit_u16 1, Shape::Unsigned(16);
        deserialize_u32 visit_u32 1, Shape::Unsigned(32);
        deserialize_u64 visit_u64 1, Shape::Unsigned(64);
        deserialize_u128 visit_u128 1, Shape::Unsigned(128);
        deserialize_f32 visit_f32 1.0, Shape::F32;
        deserialize_f64 visit_f64 1.0, Shape::F64;
        deserialize_char visit_char 'a', Shape::Char;
        deserialize_bytes visit_bytes &[], Shape::Bytes;
        deserialize_byte_buf visit_bytes &[], Shape::Bytes;
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value> {
        let problem = format!("{} asks for any type", type_name::<V>());
        Err(DecodeError::Type(problem))
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        *self.shape = Shape::Text;
        let text = self.tracer.texts.get(self.tracer.field.as_str());
        visitor.visit_str(text.unwrap_or(&"a"))
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let mut some = Shape::Unit;
        let value = visitor.visit_some(Probe {
            tracer: self.tracer,
            shape: &mut some,
        })?;
        *self.shape = Shape::Option(Box::new(some));
        Ok(value)
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        *self.shape = Shape::Unit;
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let Self { tracer, shape } = self;
        let probe = Probe {
            tracer,
            shape: &mut Shape::Unit,
        };
        let (value, mut shapes) = probe.items(1, visitor)?;
        let item = shapes.pop().ok_or(DecodeError::End)?;
        *shape = Shape::List(Box::new(item));
        Ok(value)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value> {
        self.tuple(length, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.tuple(length, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let mut entry = (Shape::Unit, Shape::Unit);
        let value = visitor.visit_map(Entry {
            tracer: self.tracer,
            entry: &mut entry,
            is_done: false,
        })?;
        *self.shape = Shape::Map(Box::new(entry));
        Ok(value)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let index = self.tracer.index(type_name::<V>(), name);
        let mut shape = Shape::Unit;
        let value = Probe {
            tracer: self.tracer,
            shape: &mut shape,
        }
        .structure(fields, visitor)?;
        self.tracer.schema.types[index].1 = shape;
        *self.shape = Shape::Named(index);
        Ok(value)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let Self { tracer, shape } = self;
        let index = tracer.index(type_name::<V>(), name);
        *shape = Shape::Named(index);
        if !tracer.enums.contains_key(&index) {
            let field = |name: &&str| Field {
                name: (*name).to_owned(),
                shape: Shape::Unit,
            };
            tracer.schema.types[index].1 = Shape::Enum(variants.iter().map(field).collect());
            let progress = vec![Progress::default(); variants.len()];
            tracer.enums.insert(index, progress);
        }
        let progress = tracer.enums[&index].iter();
        let next = progress.clone().position(|it| !it.is_complete);
        let next = next.or_else(|| progress.clone().position(|it| !it.is_uninhabited));
        let Some(next) = next else {
            tracer.dead_end = Some(DeadEnd::Uninhabited);
            return Err(DecodeError::Invalid);
        };
        let before = std::mem::take(&mut tracer.is_incomplete);
        let mut content = Shape::Unit;
        let value = visitor.visit_enum(Variant {
            name: variants[next],
            probe: Probe {
                tracer,
                shape: &mut content,
            },
        });
        let is_uninhabited = tracer.dead_end == Some(DeadEnd::Uninhabited);
        let progress = tracer.enums.entry(index).or_default();
        if value.is_ok() || is_uninhabited {
            progress[next] = Progress {
                shape: Some(content),
                is_complete: is_uninhabited || !tracer.is_incomplete,
                is_uninhabited,
            };
        }
        if is_uninhabited {
            tracer.dead_end = Some(DeadEnd::Known);
        }
        let value = value?;
        let is_complete = progress.iter().all(|it| it.is_complete);
        tracer.is_incomplete |= before || !is_complete;
        Ok(value)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_any(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_any(visitor)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

struct Items<'a> {
    probe: Probe<'a>,
    shapes: &'a mut Vec<Shape>,
    length: usize,
}

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = DecodeError;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        if self.shapes.len() == self.length {
            return Ok(None);
        }
        let mut shape = Shape::Unit;
        let value = seed.deserialize(self.probe.part(&mut shape))?;
        self.shapes.push(shape);
        Ok(Some(value))
    }
}

struct Entry<'a> {
    tracer: &'a mut Tracer,
    entry: &'a mut (Shape, Shape),
    is_done: bool,
}

impl<'de> MapAccess<'de> for Entry<'_> {
    type Error = DecodeError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>> {
        if std::mem::replace(&mut self.is_done, true) {
            return Ok(None);
        }
        let probe = Probe {
            tracer: self.tracer,
            shape: &mut self.entry.0,
        };
        seed.deserialize(probe).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value> {
        seed.deserialize(Probe {
            tracer: self.tracer,
            shape: &mut self.entry.1,
        })
    }
}

struct Fields<'a> {
    tracer: &'a mut Tracer,
    names: std::slice::Iter<'static, &'static str>,
    shapes: &'a mut Vec<Field>,
}

impl<'de> MapAccess<'de> for Fields<'_> {
    type Error = DecodeError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>> {
        let Some(name) = self.names.next() else {
            return Ok(None);
        };
        self.shapes.push(Field {
            name: (*name).to_owned(),
            shape: Shape::Unit,
        });
        seed.deserialize(identifier(name)).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value> {
        let field = self.shapes.last_mut().ok_or(DecodeError::End)?;
        self.tracer.field.clone_from(&field.name);
        seed.deserialize(Probe {
            tracer: self.tracer,
            shape: &mut field.shape,
        })
    }
}

fn identifier(name: &str) -> StrDeserializer<'_, DecodeError> {
    name.into_deserializer()
}

struct Variant<'a> {
    name: &'static str,
    probe: Probe<'a>,
}

impl<'a, 'de> EnumAccess<'de> for Variant<'a> {
    type Error = DecodeError;
    type Variant = Probe<'a>;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Probe<'a>)> {
        Ok((seed.deserialize(identifier(self.name))?, self.probe))
    }
}

impl<'de> VariantAccess<'de> for Probe<'_> {
    type Error = DecodeError;

    fn unit_variant(self) -> Result<()> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value> {
        let Self { tracer, shape } = self;
        let probe = Probe {
            tracer,
            shape: &mut Shape::Unit,
        };
        let (value, shapes) = probe.items(length, visitor)?;
        *shape = one_or_tuple(shapes);
        Ok(value)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.structure(fields, visitor)
    }
}
