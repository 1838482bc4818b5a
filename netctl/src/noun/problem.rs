//! The problems of a cluster: their text for people, and their table.

use std::time::SystemTime;

use api::{ClusterProblem, Timestamp};

use crate::cell;
use crate::output::{Row, Shown, Width, plain};

impl Shown for ClusterProblem {
    fn example() -> Self {
        Self {
            id: "service/web".to_owned(),
            code: "tasks-missing".to_owned(),
            object: "web".to_owned(),
            title: "Service web lacks tasks".to_owned(),
            cause: "no suitable node".to_owned(),
            since: Timestamp(SystemTime::UNIX_EPOCH),
            is_critical: true,
            next: "netctl service ps web".to_owned(),
            next_on: String::new(),
            effect_of: String::new(),
            task: String::new(),
        }
    }
}

impl Row for ClusterProblem {
    const HEADERS: &'static [&'static str] = &["CODE", "OBJECT", "SINCE", "NEXT"];

    fn cells(&self, _: Width) -> Vec<String> {
        let next = match self.next_on.as_str() {
            "" => self.next.clone(),
            node => format!("on {node}: {}", self.next),
        };
        vec![
            self.code.clone(),
            self.object.clone(),
            self.since.to_string(),
            next,
        ]
    }

    fn reference(&self) -> String {
        self.id.clone()
    }
}

/// A paragraph for each problem, with its effects indented below it.
pub(crate) fn describe(problems: &[ClusterProblem], now: SystemTime) -> Vec<String> {
    if problems.is_empty() {
        return vec!["No problems.".to_owned()];
    }
    let mut lines = Vec::new();
    for problem in problems {
        let is_effect = !problem.effect_of.is_empty();
        if !is_effect && !lines.is_empty() {
            lines.push(String::new());
        }
        let (first, rest) = if is_effect {
            ("  - ", "    ")
        } else {
            ("", "  ")
        };
        let age = cell::span(problem.since.age(now));
        let own = [
            format!("{first}{}, for {age} [{}]", problem.title, problem.code),
            format!("{rest}{}", problem.cause),
            format!("{rest}{}", problem.next_step()),
        ];
        lines.extend(own.map(|line| plain(&line).replace('\n', " ")));
    }
    lines
}
