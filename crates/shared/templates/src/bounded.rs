//! Templates of clients, with limits on their depth, work and output.

use gtmpl_ng::{Context, Func, Limits, Template, Value};

use crate::index::index;

/// Maximum size of an expanded template.
pub const MAX_OUTPUT_BYTES: usize = 4 << 20;
/// Maximum iterations of all loops and nested templates together.
const MAX_ITERATIONS: usize = 10_000;

/// Maximum depth of blocks, their `else` branches and parentheses together.
const MAX_DEPTH: usize = 32;

/// The beginning of the reason for an unknown field.
pub(crate) const NO_FIELD: &str = "no field";

/// Parses a template that a daemon is to render.
///
/// # Errors
/// The reason, when it is malformed or too deep.
pub fn parse(text: &str, functions: &[(&str, Func)]) -> Result<Template, String> {
    if depth(text) > MAX_DEPTH {
        return Err(format!("nested more than {MAX_DEPTH} levels deep"));
    }
    let limits = Limits::default().with_output_bytes(MAX_OUTPUT_BYTES);
    let mut template = Template::with_limits(limits.with_total_iterations(MAX_ITERATIONS));
    template.add_funcs(&[("index", index as Func)]);
    template.add_funcs(functions);
    let parsed = template.parse(text);
    parsed.map_err(|error| reason(&error.to_string()))?;
    Ok(template)
}

/// Renders it with these fields.
///
/// # Errors
/// The reason, when a field is missing, a function fails or a limit is reached.
pub fn render(template: &Template, fields: Value) -> Result<String, String> {
    template
        .render(&Context::from(fields))
        .map_err(|error| reason(&error.to_string()))
}

/// The deepest nesting in a template. The engine's parser recurses without a limit into parentheses and `else if`, and
/// would overflow the stack.
fn depth(text: &str) -> usize {
    let (mut deepest, mut depth, mut outer) = (0, 0, Vec::new());
    let mut rest = text;
    while let Some((_, action)) = rest.split_once("{{") {
        let action = action.trim_start_matches('-').trim_start();
        if let Some(comment) = action.strip_prefix("/*") {
            rest = comment.split_once("*/").map_or("", |it| it.1);
            continue;
        }
        let is_delimiter = |it: char| !it.is_alphanumeric() && it != '_';
        match action.split(is_delimiter).next() {
            Some("if" | "range" | "with" | "define" | "block") => {
                outer.push(depth);
                depth += 1;
            }
            Some("else") => depth += 1,
            Some("end") => depth = outer.pop().unwrap_or(0),
            _ => {}
        }
        let (parentheses, after) = parentheses(action);
        deepest = deepest.max(depth + parentheses);
        rest = after;
    }
    deepest
}

/// The deepest nesting of parentheses in an action, and the text after it. Strings end where the engine ends them.
fn parentheses(action: &str) -> (usize, &str) {
    let (mut deepest, mut depth) = (0, 0_usize);
    let (mut quote, mut previous) = (None, ' ');
    for (index, letter) in action.char_indices() {
        match (quote, letter) {
            (Some(end), _) if letter == end && (end == '`' || previous != '\\') => quote = None,
            (None, '"' | '`' | '\'') => quote = Some(letter),
            (None, '(') => depth += 1,
            (None, ')') => depth = depth.saturating_sub(1),
            (None, '}') if previous == '}' => return (deepest, &action[index + 1..]),
            _ => {}
        }
        deepest = deepest.max(depth);
        previous = letter;
    }
    (deepest, "")
}

/// Rewrites the engine's `template: :LINE:COLUMN:LENGTH:MESSAGE`, without the values that it lists after an unknown field.
fn reason(error: &str) -> String {
    let first = error.lines().next().unwrap_or_default();
    if let Some((_, rest)) = first.split_once("no field `") {
        return format!("{NO_FIELD} `{}`", rest.split('`').next().unwrap_or(rest));
    }
    match *first.splitn(6, ':').collect::<Vec<_>>() {
        ["template", _, line, _, _, message] => format!("line {line}: {}", message.trim()),
        _ => first.to_owned(),
    }
}
