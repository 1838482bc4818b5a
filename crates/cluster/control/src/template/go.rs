//! Go templates with Swarm's fields and functions.

use std::cell::RefCell;
use std::collections::BTreeMap;

use model::spec::Labels;
use templates::{Func, FuncError, Template, Value};

const FUNCTIONS: [(&str, Func); 1] = [("join", join)];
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
    let rendered = templates::render(&template, root);
    CURRENT.set(None);
    rendered
}

fn parse(text: &str, further: &[(&str, Func)]) -> Result<Template, String> {
    templates::parse(text, &[&FUNCTIONS, further].concat())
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

fn call(function: &str, arguments: &[Value]) -> Result<Value, FuncError> {
    let [Value::String(name)] = arguments else {
        return Err(FuncError::Generic(format!("{function} needs one name")));
    };
    let value = CURRENT.with_borrow(|it| it.as_ref()?.call(function, name).map(Value::from));
    value.ok_or_else(|| FuncError::Generic(format!("the task has no such {function} with text")))
}
