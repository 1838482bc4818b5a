//! The one type for an object that is left out or refused while others go on.

use std::fmt;

/// An object, named as its reader would look for it, and the reason why it has failed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Failure<Object, Cause = String> {
    pub object: Object,
    pub cause: Cause,
}

/// A line of a file, from 1; 0 for the whole file.
pub type Line = usize;

impl<Object: fmt::Display, Cause: fmt::Display> fmt::Display for Failure<Object, Cause> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.object, self.cause)
    }
}
