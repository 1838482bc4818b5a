//! HTTP routes: their table.

use api::HttpRoute;

use crate::cell;
use crate::output::{Row, Shown, Width};

impl Shown for HttpRoute {
    fn example() -> Self {
        Self::default()
    }
}

impl Row for HttpRoute {
    const HEADERS: &'static [&'static str] = &["ROUTE", "SERVICE", "PORT", "READY", "EXPIRES"];

    fn cells(&self, _: Width) -> Vec<String> {
        let protocol = if self.is_h2c { "/h2c" } else { "" };
        let expiry = self
            .expires
            .map_or_else(String::new, |time| time.to_string());
        let day = expiry.split('T').next().unwrap_or_default();
        vec![
            self.name.clone(),
            self.service.clone(),
            format!("{}{protocol}", self.port),
            self.ready.to_string(),
            cell::text(day),
        ]
    }

    fn reference(&self) -> String {
        self.name.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_the_protocol_and_the_day_of_the_expiry() {
        let route = HttpRoute {
            port: 9000,
            is_h2c: true,
            expires: Some("2027-04-05T06:07:08Z".parse().unwrap()),
            ..HttpRoute::default()
        };
        assert_eq!(
            route.cells(Width::Short)[2..],
            ["9000/h2c", "0", "2027-04-05"]
        );
        assert_eq!(
            HttpRoute::default().cells(Width::Short)[2..],
            ["0", "0", "-"]
        );
    }
}
