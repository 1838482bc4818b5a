//! Events: their table.

use api::Event;

use crate::cell;
use crate::output::{Row, Shown, Width};

impl Shown for Event {
    fn example() -> Self {
        Self {
            message: "task web.1 on n1 runs".to_owned(),
            ..Self::now("task", "update", "0123456789abcdefghijklmno")
        }
    }
}

impl Row for Event {
    const HEADERS: &'static [&'static str] = &["TIME", "LEVEL", "NODE", "EVENT"];

    fn cells(&self, _: Width) -> Vec<String> {
        let name = self.attributes.get("name").unwrap_or(&self.id);
        let actor = self.attributes.get("caller").unwrap_or(&self.kind);
        let text = match self.message.as_str() {
            "" if self.kind == "request" => {
                format!("{actor}: {} {name}", self.action.replace('_', " "))
            }
            "" => format!("{} {name}: {}", self.kind, self.action),
            message => message.to_owned(),
        };
        let level = if self.is_warning { "warning" } else { "info" };
        let time = humantime::format_rfc3339_seconds(self.time.0).to_string();
        vec![time, level.to_owned(), cell::text(&self.node), text]
    }

    fn reference(&self) -> String {
        self.id.clone()
    }
}
