//! Templates over the catalog, with the functions and fields that consul-template has for it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use api::{Catalog, CatalogInstance};
use templates::{Context, Func, FuncError, Value};

use crate::failure::Failure;
use crate::output::TemplateError;

/// Stands for a character that could begin a line of the output.
pub(super) const REPLACEMENT: char = char::REPLACEMENT_CHARACTER;

const CATALOG_FUNCTIONS: &[(&str, Func)] = &[
    ("service", service),
    ("services", services),
    ("nodes", nodes),
    ("contains", contains),
];

thread_local! {
    /// The catalog that is being rendered: the engine's functions are plain `fn` pointers.
    static CATALOG: RefCell<Catalog> = RefCell::default();
}

/// A template file that has been parsed.
pub(super) struct CatalogTemplate(templates::Template);

impl CatalogTemplate {
    pub(super) fn parse(file: &Path, text: &str) -> Result<Self, TemplateError> {
        let mut template = templates::Template::with_name(file.display().to_string());
        // The default would limit a service to some thousand instances.
        template.limits.function_output = template.limits.output_bytes;
        template.add_funcs(templates::DOCKER_FUNCTIONS);
        template.add_funcs(CATALOG_FUNCTIONS);
        let parsed = template.parse(text);
        parsed.map_err(|error| TemplateError::Syntax(first_line(&error.to_string())))?;
        Ok(Self(template))
    }

    pub(super) fn render(&self, catalog: &Catalog) -> Result<String, Failure> {
        CATALOG.set(catalog.clone());
        let rendered = self.0.render(&Context::empty());
        rendered.map_err(|it| Failure::Over(format!("template: {}", first_line(&it.to_string()))))
    }
}

fn first_line(message: &str) -> String {
    let message = message.strip_prefix("template: ").unwrap_or(message);
    message.lines().next().unwrap_or_default().to_owned()
}

/// `service "[TAG.]NAME" ["any"]`. An unknown service has no instances: it may be created later.
fn service(arguments: &[Value]) -> Result<Value, FuncError> {
    let (query, takes_all) = match arguments {
        [Value::String(query)] => (query, false),
        [Value::String(query), Value::String(status)] if status == "passing" => (query, false),
        [Value::String(query), Value::String(status)] if status == "any" => (query, true),
        _ => return Err(usage(r#"service "[TAG.]NAME" ["passing"|"any"]"#)),
    };
    if query.contains(['@', '~', '|', '?']) {
        return Err(usage(r#"service "[TAG.]NAME", without @, ~, | and ?"#));
    }
    CATALOG.with_borrow(|catalog| {
        // Names may have dots, so the longest one that exists wins.
        let dots = query.match_indices('.');
        let tagged = dots.map(|(at, _)| (Some(&query[..at]), &query[at + 1..]));
        let mut readings = [(None, query.as_str())].into_iter().chain(tagged);
        let found = readings.find_map(|(tag, name)| Some((tag, find(catalog, name)?)));
        let Some((tag, (name, instances))) = found else {
            return Ok(Value::Array(Vec::new()));
        };
        let is_wanted = |it: &&CatalogInstance| {
            let has = |tag| it.tags.iter().any(|it| it.eq_ignore_ascii_case(tag));
            (takes_all || it.is_passing) && tag.is_none_or(has)
        };
        let nodes = catalog.nodes.iter();
        let nodes: BTreeMap<_, _> = nodes.map(|it| (&it.name, it.address)).collect();
        let value = |it: &CatalogInstance| {
            let node_address = nodes.get(&it.node).unwrap_or(&it.address);
            object([
                ("ID", text(&it.id)),
                ("Name", text(name)),
                ("Node", text(&it.node)),
                ("NodeAddress", node_address.to_string().into()),
                ("Address", it.address.to_string().into()),
                ("Port", it.port.into()),
                ("Protocol", it.protocol.to_string().into()),
                ("Tags", list(&it.tags)),
                ("ServiceMeta", map(&it.meta)),
                ("Status", status(it.is_passing)),
            ])
        };
        let wanted = instances.iter().filter(is_wanted);
        Ok(Value::Array(wanted.map(value).collect()))
    })
}

fn find<'a>(catalog: &'a Catalog, name: &str) -> Option<(&'a String, &'a Vec<CatalogInstance>)> {
    let mut all = catalog.services.iter();
    let exact = catalog.services.get_key_value(name);
    exact.or_else(|| all.find(|(it, _)| it.eq_ignore_ascii_case(name)))
}

fn services(arguments: &[Value]) -> Result<Value, FuncError> {
    if !arguments.is_empty() {
        return Err(usage("services, without arguments"));
    }
    CATALOG.with_borrow(|catalog| {
        let all = catalog.services.iter().map(|(name, instances)| {
            let tags: BTreeSet<_> = instances.iter().flat_map(|it| &it.tags).collect();
            object([("Name", text(name)), ("Tags", list(tags))])
        });
        Ok(Value::Array(all.collect()))
    })
}

fn nodes(arguments: &[Value]) -> Result<Value, FuncError> {
    if !arguments.is_empty() {
        return Err(usage("nodes, without arguments"));
    }
    CATALOG.with_borrow(|catalog| {
        let all = catalog.nodes.iter().map(|it| {
            object([
                ("ID", text(&it.id)),
                ("Node", text(&it.name)),
                ("Address", it.address.to_string().into()),
                ("Meta", map(&it.labels)),
                ("Status", status(it.is_up)),
            ])
        });
        Ok(Value::Array(all.collect()))
    })
}

fn contains(arguments: &[Value]) -> Result<Value, FuncError> {
    match arguments {
        [element, Value::Array(list)] => Ok(list.contains(element).into()),
        _ => Err(usage("contains TEXT LIST")),
    }
}

fn usage(form: &str) -> FuncError {
    FuncError::Generic(format!("expected {form}"))
}

/// All text of the catalog passes here. Failing instead would let one label stop all updates.
fn clean(text: &str) -> String {
    let breaks = |it: char| it.is_control() || ['\u{2028}', '\u{2029}'].contains(&it);
    text.replace(breaks, REPLACEMENT.encode_utf8(&mut [0; 4]))
}

fn text(text: &str) -> Value {
    clean(text).into()
}

fn list(texts: impl IntoIterator<Item = impl AsRef<str>>) -> Value {
    Value::Array(texts.into_iter().map(|it| text(it.as_ref())).collect())
}

fn map(entries: &BTreeMap<String, String>) -> Value {
    let entries = entries.iter().map(|(key, it)| (clean(key), text(it)));
    Value::Map(entries.collect())
}

fn object<const N: usize>(fields: [(&str, Value); N]) -> Value {
    Value::Object(fields.map(|(key, it)| (key.to_owned(), it)).into())
}

fn status(is_passing: bool) -> Value {
    if is_passing { "passing" } else { "critical" }.into()
}
