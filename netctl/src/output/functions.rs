//! The effect of Docker's template functions on headers.

use templates::{Func, FuncError, Value};

/// Where a header keeps the word for an object as a whole: a key that no template can write.
pub(super) const OWN_WORD: &str = "";

/// These replace others while the header is made: a header is a word, whatever is done to the values below.
pub(super) const HEADER_FUNCTIONS: &[(&str, Func)] = &[
    ("index", element),
    ("len", word),
    ("json", word),
    ("split", word),
    ("join", word),
    ("title", word),
    ("lower", word),
    ("upper", word),
    ("truncate", word),
];

/// Header text for an element of a list.
fn element(arguments: &[Value]) -> Result<Value, FuncError> {
    match arguments {
        [Value::Array(elements), ..] if elements.len() == 1 => Ok(elements[0].clone()),
        [word, ..] => Ok(word.clone()),
        [] => Err(FuncError::AtLeastXArgs("function".into(), 1)),
    }
}

/// Header text for a value, regardless of the function applied to it.
fn word(arguments: &[Value]) -> Result<Value, FuncError> {
    let element = element(arguments)?;
    if let Value::Object(fields) = &element
        && let Some(word) = fields.get(OWN_WORD)
    {
        return Ok(word.clone());
    }
    Ok(element)
}
