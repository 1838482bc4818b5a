//! The engine for Go templates, with Swarm's functions and with limits.

use std::cell::RefCell;
use std::collections::BTreeMap;

use gtmpl_ng::{Context, Func, FuncError, Limits, Template, Value};
use model::spec::Labels;

/// Maximum size of an expanded template.
pub(super) const MAX_OUTPUT_BYTES: usize = 4 << 20;
/// Maximum iterations of all loops and nested templates together.
const MAX_ITERATIONS: usize = 10_000;

/// Maximum depth of blocks, their `else` branches and parentheses together.
const MAX_DEPTH: usize = 32;

const FUNCTIONS: [(&str, Func); 2] = [("join", join), ("index", index)];
const FILE_FUNCTIONS: [(&str, Func); 3] = [
    ("env", |arguments| call("env", arguments)),
    ("secret", |arguments| call("secret", arguments)),
    ("config", |arguments| call("config", arguments)),
];

thread_local! {
    /// Set while a template is rendered: the engine's functions are pointers, which capture nothing.
    static CURRENT: RefCell<Option<Functions>> = const { RefCell::new(None) };
}

/// The results of `env`, `secret` and `config`, by their arguments.
#[derive(Clone, Debug)]
pub(super) struct Functions {
    pub(super) environment: BTreeMap<String, String>,
    pub(super) secrets: BTreeMap<String, String>,
    pub(super) configs: BTreeMap<String, String>,
}

impl Functions {
    /// `None` if the task has no such file, or it is not text.
    pub(super) fn call(&self, function: &str, name: &str) -> Option<&str> {
        let files = match function {
            "secret" => &self.secrets,
            "config" => &self.configs,
            _ => return Some(self.environment.get(name).map_or("", String::as_str)),
        };
        files.get(name.trim_start_matches('/')).map(String::as_str)
    }
}

/// Parses the template of a secret or config.
pub(super) fn check(text: &str) -> Result<(), String> {
    parse(text, &FILE_FUNCTIONS).map(drop)
}

/// Renders a template with fields, which are named by their paths, and the service's labels.
pub(super) fn render(
    text: &str,
    (fields, labels): (&BTreeMap<&str, String>, &Labels),
    functions: Option<Functions>,
) -> Result<String, String> {
    let further = functions.as_ref().map_or(&[][..], |_| &FILE_FUNCTIONS);
    let template = parse(text, further)?;
    let mut root = Value::Object([].into());
    let labels = labels.iter().map(|(name, it)| (name.clone(), it.into()));
    insert(&mut root, "Service.Labels", Value::Object(labels.collect()));
    for (path, value) in fields {
        insert(&mut root, path.trim_start_matches('.'), value.into());
    }
    CURRENT.set(functions);
    let rendered = template.render(&Context::from(root));
    CURRENT.set(None);
    rendered.map_err(|error| reason(&error.to_string()))
}

fn parse(text: &str, further: &[(&str, Func)]) -> Result<Template, String> {
    if depth(text) > MAX_DEPTH {
        return Err(format!("nested more than {MAX_DEPTH} levels deep"));
    }
    let limits = Limits::default().with_output_bytes(MAX_OUTPUT_BYTES);
    let mut template = Template::with_limits(limits.with_total_iterations(MAX_ITERATIONS));
    template.add_funcs(&FUNCTIONS);
    template.add_funcs(further);
    let parsed = template.parse(text);
    parsed.map_err(|error| reason(&error.to_string()))?;
    Ok(template)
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
        return format!("no field `{}`", rest.split('`').next().unwrap_or(rest));
    }
    match *first.splitn(6, ':').collect::<Vec<_>>() {
        ["template", _, line, _, _, message] => format!("line {line}: {}", message.trim()),
        _ => first.to_owned(),
    }
}

fn insert(place: &mut Value, path: &str, value: Value) {
    let Value::Object(fields) = place else { return };
    let Some((name, rest)) = path.split_once('.') else {
        fields.insert(path.to_owned(), value);
        return;
    };
    let inner = fields.entry(name.to_owned());
    insert(
        inner.or_insert_with(|| Value::Object([].into())),
        rest,
        value,
    );
}

/// `join SEPARATOR TEXT…`
fn join(arguments: &[Value]) -> Result<Value, FuncError> {
    let texts: Vec<_> = arguments.iter().map(ToString::to_string).collect();
    let missing = || FuncError::AtLeastXArgs("join".to_owned(), 1);
    let (separator, texts) = texts.split_first().ok_or_else(missing)?;
    Ok(texts.join(separator).into())
}

/// `index LABELS NAME`. As in Go, a missing label is empty; the engine's own function gives `<no value>`.
fn index(arguments: &[Value]) -> Result<Value, FuncError> {
    let [Value::Object(labels), Value::String(name)] = arguments else {
        return Err(FuncError::Generic("index needs labels and a name".into()));
    };
    Ok(labels.get(name).cloned().unwrap_or_else(|| "".into()))
}

fn call(function: &str, arguments: &[Value]) -> Result<Value, FuncError> {
    let [Value::String(name)] = arguments else {
        return Err(FuncError::Generic(format!("{function} needs one name")));
    };
    let value = CURRENT.with_borrow(|it| it.as_ref()?.call(function, name).map(Value::from));
    value.ok_or_else(|| FuncError::Generic(format!("the task has no such {function} with text")))
}
