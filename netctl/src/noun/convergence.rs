//! Convergence: for each node, how many others have its latest records.

use std::time::Duration;

use api::{Convergence, Holder};

use crate::cell;
use crate::output::{Row, Shown, Width};

impl Shown for Convergence {
    fn example() -> Self {
        let holder = |name: &str, version, behind_ms| Holder {
            name: name.to_owned(),
            version,
            behind_ms,
        };
        Self {
            id: "0123456789ab".to_owned(),
            name: "n1".to_owned(),
            version: 17,
            holders: vec![
                holder("n2", Some(17), 0),
                holder("n3", Some(16), 250),
                holder("n4", None, 1_200),
            ],
            lagging: vec!["n3".to_owned(), "n4".to_owned()],
            lag_ms: 1_200,
        }
    }
}

impl Row for Convergence {
    const HEADERS: &'static [&'static str] = &["OWNER", "VERSION", "HELD BY", "LAG", "LAGGING"];

    fn cells(&self, width: Width) -> Vec<String> {
        let all = self.holders.len();
        let held = all.saturating_sub(self.lagging.len());
        let lag = Duration::from_millis(self.lag_ms);
        vec![
            self.name.clone(),
            self.version.to_string(),
            format!("{held} of {all}"),
            cell::optional((!lag.is_zero()).then(|| cell::span(lag))),
            cell::shorten(cell::list(&laggards(self)), width),
        ]
    }

    fn reference(&self) -> String {
        self.name.clone()
    }
}

/// Those that lag, each with its own lag or its silence: `n3 250ms`, `n4 silent`.
fn laggards(owner: &Convergence) -> Vec<String> {
    let lagging = owner
        .holders
        .iter()
        .filter(|it| owner.lagging.contains(&it.name));
    let told = lagging.map(|it| match it.version {
        Some(_) => {
            let behind = cell::span(Duration::from_millis(it.behind_ms));
            format!("{} {behind}", it.name)
        }
        None => format!("{} silent", it.name),
    });
    told.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_lags_is_named_with_its_lag() {
        let mut owner = Convergence::example();
        let cells = owner.cells(Width::Full);
        assert_eq!(cells, ["n1", "17", "1 of 3", "1s", "n3 250ms, n4 silent"]);
        owner.lagging.clear();
        owner.lag_ms = 0;
        assert_eq!(owner.cells(Width::Full)[2..], ["3 of 3", "-", "-"]);
    }
}
