//! [`NodeApi`] over HTTP: each row of the table of operations becomes a request.

use std::io;

use http_body_util::{BodyExt as _, Full};
use hyper::Method;
use hyper::body::Bytes;
use serde::Serialize;
use serde_json::{Value, json};

use super::Client;
use crate::operations::*;
use crate::path;

/// How long a client waits for an answer, or for the beginning of a stream.
#[derive(Clone, Copy)]
pub(super) enum Limit {
    /// The client's own limit.
    Usual,
    /// Other nodes have to confirm. netd waits two seconds for a change, and a request may be several changes.
    Confirmed,
    /// Tasks, other nodes or registries are waited for.
    Slow,
    /// A container has to stop, or millions of files are read.
    Long,
    Never,
}

/// A request.
pub(super) struct Call {
    pub(super) method: Method,
    pub(super) uri: String,
    pub(super) body: Archive,
    /// The value of the header [`path::ARGUMENT`].
    pub(super) argument: Option<String>,
    /// `None` for no limit.
    pub(super) timeout: Option<Duration>,
}

impl Call {
    fn new(client: &Client, method: Method, route: &str, limit: Limit) -> Self {
        Self {
            method,
            uri: [path::PREFIX, route].concat(),
            body: Archive::default(),
            argument: None,
            timeout: match limit {
                Limit::Usual => Some(client.timeout),
                Limit::Confirmed => Some(client.timeout + Duration::from_secs(10)),
                Limit::Slow => Some(Duration::from_secs(90)),
                Limit::Long => Some(Duration::from_secs(600)),
                Limit::Never => None,
            },
        }
    }

    fn fill(&mut self, placeholder: &str, text: &str) {
        self.uri = self.uri.replace(placeholder, &path::escape(text));
    }

    fn json(&mut self, value: &impl Serialize) {
        let body = serde_json::to_vec(value).expect("keys are strings, and nothing else can fail");
        let body = Full::new(Bytes::from(body)).map_err(|never| -> io::Error { match never {} });
        self.body = body.boxed_unsync();
    }

    /// Adds parameters to the query. `null` and `false` are what netd assumes.
    fn add(&mut self, name: &str, value: &Value) {
        match value {
            Value::Null | Value::Bool(false) => {}
            Value::Array(all) => all.iter().for_each(|it| self.add(name, it)),
            Value::Object(all) => all.iter().for_each(|(name, it)| self.add(name, it)),
            Value::String(text) => self.uri = path::with(&self.uri, &[(name, text)]),
            Value::Bool(true) | Value::Number(_) => self.add(name, &value.to_string().into()),
        }
    }

    /// Has netd wait for so long, and the client with it.
    fn wait(&mut self, time: Duration) {
        self.add("milliseconds", &time.as_millis().to_string().into());
        self.timeout = self.timeout.map(|it| it.saturating_add(time));
    }
}

/// Puts an argument in its place.
macro_rules! put {
    ($call:ident, path $value:ident) => {
        $call.fill("{name}", $value)
    };
    ($call:ident, json $value:ident) => {
        $call.json($value)
    };
    ($call:ident, json_or_none $value:ident) => {
        $call.json($value)
    };
    ($call:ident, large_json $value:ident) => {
        $call.json($value)
    };
    ($call:ident, upload $value:ident) => {
        $call.body = $value
    };
    ($call:ident, header $value:ident) => {
        $call.argument = Some(json!($value).to_string())
    };
    ($call:ident, millis $value:ident) => {
        $call.wait($value)
    };
    ($call:ident, $query:ident $value:ident) => {
        $call.add(stringify!($value), &json!($value))
    };
}

macro_rules! request {
    ($($(#[$doc:meta])* fn $name:ident $([$case:ident: $of:ty = $all:expr])? ($($place:ident $argument:ident: $type:ty),*)
        -> $form:ident $output:ty = $method:ident $route:literal $limit:ident;)*) => {
        impl NodeApi for Client {$(
            fn $name<'a>(&'a self, $($case: $of,)? $($argument: $type),*) -> Pending<'a, $output> {
                let call = Call::new(self, Method::$method, $route, Limit::$limit);
                $(let mut call = call; call.fill("{case}", $case.as_str());)?
                $(let mut call = call; put!(call, $place $argument);)*
                Box::pin(self.$form(call))
            }
        )*}
    };
}

crate::operations!(request);
