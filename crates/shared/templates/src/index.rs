//! Go's function `index`, for maps of strings.

use gtmpl_ng::{FuncError, Value, funcs};

/// `index COLLECTION KEY…`. As in Go, a missing key of a map gives the empty string, also if the map itself is absent. The
/// engine's own function gives `<no value>` or fails.
pub(crate) fn index(arguments: &[Value]) -> Result<Value, FuncError> {
    match arguments {
        [Value::Object(map) | Value::Map(map), Value::String(key)] => {
            Ok(map.get(key).cloned().unwrap_or_else(|| "".into()))
        }
        [Value::NoValue | Value::Nil, Value::String(_)] => Ok("".into()),
        [_, _, .., key @ Value::String(_)] => {
            let inner = funcs::index(&arguments[..arguments.len() - 1])?;
            index(&[inner, key.clone()])
        }
        _ => funcs::index(arguments),
    }
}
