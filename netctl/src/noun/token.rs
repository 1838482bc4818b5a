//! API tokens: their table.

use std::time::SystemTime;

use api::{AccessRole, Timestamp, Token, TokenSecret};

use crate::cell;
use crate::output::{Row, Shown, Width};

impl Shown for Token {
    fn example() -> Self {
        Self {
            name: "dashboard".to_owned(),
            role: AccessRole::Read,
            created: Timestamp(SystemTime::UNIX_EPOCH),
            expires: Some(Timestamp(SystemTime::UNIX_EPOCH)),
        }
    }
}

impl Shown for TokenSecret {
    fn example() -> Self {
        let secret = String::new();
        Self { secret }
    }
}

impl Row for Token {
    const HEADERS: &'static [&'static str] = &["NAME", "ROLE", "CREATED", "EXPIRES"];

    fn cells(&self, _: Width) -> Vec<String> {
        let now = SystemTime::now();
        let expires = match self.expires.map(|it| it.0.duration_since(now)) {
            None => "never".to_owned(),
            Some(Ok(left)) => format!("in {}", cell::span(left)),
            Some(Err(_)) => "expired".to_owned(),
        };
        vec![
            self.name.clone(),
            self.role.as_str().to_owned(),
            format!("{} ago", cell::span(self.created.age(now))),
            expires,
        ]
    }

    fn reference(&self) -> String {
        self.name.clone()
    }
}
