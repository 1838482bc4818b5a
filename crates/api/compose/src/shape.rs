//! The vocabulary of the schema: forms of values, and the effect of keys on a cluster.

use crate::problem::Result;
use crate::reader::Reader;
use crate::tree::Node;

/// A key of a mapping.
pub(crate) struct Key {
    pub(crate) name: &'static str,
    pub(crate) shape: Shape,
    pub(crate) support: Support,
}

/// The effect of a key. Keys below one that is not applied share its effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Support {
    Applied,
    /// It is ignored with a warning, for this reason.
    Warned(&'static str),
    /// It is an error, for this reason.
    Refused(&'static str),
}

/// The form of a value, which also decides how it merges.
#[derive(Clone, Copy)]
pub(crate) enum Shape {
    /// It is not checked.
    Any,
    Scalar(Scalar),
    /// A mapping with these keys, and with extensions.
    Fields(&'static [Key]),
    /// A mapping with names of the user's choice.
    Named(&'static Self),
    /// A list; later files append to it.
    List(&'static Self),
    /// The same, and an item replaces an earlier one of the same identity.
    Set(&'static Self, fn(&Node) -> String),
    /// A shape with a short form, which the function rewrites.
    Short(fn(&mut Reader<'_>, &mut Node) -> Result<()>, &'static Self),
    /// A shape whose value a later file replaces, also by null.
    Whole(&'static Self),
    /// A shape whose key must be there after all files have merged.
    Required(&'static Self),
    /// An integer, or a mapping with these keys.
    IntegerOr(&'static [Key]),
}

#[derive(Clone, Copy)]
pub(crate) enum Scalar {
    Text,
    Choice(&'static [&'static str]),
    /// A value of a label or an option: unquoted numbers and Booleans are respelled, and null is empty.
    Label,
    /// The same, but null is the client's variable with the key's name.
    Inherited,
    /// The name of a variable of the client.
    Variable,
    Flag,
    Integer,
    /// An integer, or `all` for -1.
    Count,
    Number,
    Size,
    Duration,
    /// Permissions, shown as an octal text.
    Mode,
    /// Permissions, shown as a number.
    ModeNumber,
    /// A path of the client.
    Path,
    /// The same, or a URL.
    Context,
}

impl Shape {
    /// The shape without its wrappers.
    pub(crate) const fn long(self) -> Self {
        if let Self::Short(_, inner) | Self::Whole(inner) | Self::Required(inner) = self {
            inner.long()
        } else {
            self
        }
    }

    /// The keys of a mapping.
    pub(crate) const fn keys(self) -> &'static [Key] {
        if let Self::Fields(keys) | Self::IntegerOr(keys) = self.long() {
            keys
        } else {
            &[]
        }
    }

    /// The shape of all items or named entries.
    pub(crate) const fn element(self) -> Option<Self> {
        if let Self::Named(inner) | Self::List(inner) | Self::Set(inner, _) = self.long() {
            Some(*inner)
        } else {
            None
        }
    }

    pub(crate) fn key(self, name: &str) -> Option<&'static Key> {
        self.keys().iter().find(|it| it.name == name)
    }

    /// The shape of the value of a key.
    pub(crate) fn child(self, name: &str) -> Self {
        let field = self.key(name).map(|it| it.shape);
        field.or(self.element()).unwrap_or(Self::Any)
    }
}
