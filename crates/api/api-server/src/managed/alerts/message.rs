//! A message to a receiver, and its three formats. `docs/operate/alerts.md` describes them for operators.

use std::collections::BTreeMap;

use api::{ClusterProblem, Timestamp};
use control::problems::{Code, Problem};
use control::{Alert, AlertFormat, ProblemRecord, State, Time};
use model::Id;
use serde::Serialize;
use serde_json::json;

use crate::ThisNode;
use crate::managed::problems::wire;
use crate::managed::timestamp;

/// The effects that a message has for each problem.
const MAX_EFFECTS: usize = 10;
/// Bytes of the problems in a text. Discord takes 2,000 characters in Slack's format, and ntfy 4,096 bytes.
const SLACK_BYTES: usize = 1700;
const NTFY_BYTES: usize = 3800;

/// A message without problems is a test.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Message {
    alert: String,
    /// The cluster's ID.
    cluster: String,
    /// The sender.
    manager: String,
    time: Timestamp,
    pub(super) open: Vec<OpenProblem>,
    pub(super) ended: Vec<EndedProblem>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct OpenProblem {
    #[serde(flatten)]
    pub(super) problem: ClusterProblem,
    pub(super) output: Vec<String>,
    effects: Vec<ClusterProblem>,
    omitted_effects: usize,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct EndedProblem {
    #[serde(rename = "ID")]
    id: String,
    code: String,
    object: String,
    title: String,
    since: Timestamp,
    ended: Timestamp,
}

/// The headers and the body of a POST.
pub(super) struct Request {
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) body: String,
}

impl OpenProblem {
    /// The chosen problems of a list, in its order, with their effects.
    pub(super) fn select(all: &[Problem], is_chosen: impl Fn(&Problem) -> bool) -> Vec<Self> {
        let mut effects = BTreeMap::<_, Vec<_>>::new();
        for problem in all {
            effects
                .entry(problem.effect_of.as_deref())
                .or_default()
                .push(problem);
        }
        let chosen = all.iter().filter(|problem| is_chosen(problem));
        let with_effects = chosen.map(|problem| {
            let effects = effects.remove(&Some(&*problem.key)).unwrap_or_default();
            Self {
                problem: wire(problem),
                output: Vec::new(),
                omitted_effects: effects.len().saturating_sub(MAX_EFFECTS),
                effects: effects.into_iter().take(MAX_EFFECTS).map(wire).collect(),
            }
        });
        with_effects.collect()
    }

    /// The first line stands for the problem if the others do not fit.
    fn lines(&self) -> Vec<String> {
        let ClusterProblem {
            title,
            code,
            since,
            cause,
            ..
        } = &self.problem;
        let severity = if self.problem.is_critical {
            ", critical"
        } else {
            ""
        };
        let mut lines = vec![
            format!("{title} ({code}{severity}, since {})", seconds(*since)),
            format!("  {cause}"),
            format!("  {}", self.problem.next_step()),
        ];
        lines.extend(self.output.iter().map(|line| format!("  | {line}")));
        for effect in &self.effects {
            lines.push(format!("  - {}: {}", effect.title, effect.cause));
            lines.push(format!("    {}", effect.next_step()));
        }
        if self.omitted_effects > 0 {
            lines.push(format!("  - and {} more", self.omitted_effects));
        }
        lines
    }
}

impl EndedProblem {
    /// The problem under the name by which the receiver knows it.
    pub(super) fn of_record(record: &ProblemRecord, alert: Id) -> Self {
        let told = record.announced_by(alert).last();
        let code = told.map_or(&record.code, |told| &told.code);
        Self {
            id: record.key.clone(),
            code: code.clone(),
            object: record.object.clone(),
            title: Code::named(code)
                .map_or_else(|| record.key.clone(), |code| code.title(&record.object)),
            since: timestamp(record.since),
            ended: timestamp(record.ended.unwrap_or(record.since)),
        }
    }

    pub(super) fn of_problem(problem: &Problem, ended: Time) -> Self {
        Self {
            id: problem.key.clone(),
            code: problem.code.name().to_owned(),
            object: problem.object.clone(),
            title: problem.title.clone(),
            since: timestamp(problem.since),
            ended: timestamp(ended),
        }
    }
}

impl Message {
    pub(super) fn empty(agent: &ThisNode, state: &State, alert: &Alert, now: Time) -> Self {
        let cluster = state.cluster().map(|cluster| cluster.id.to_string());
        Self {
            alert: alert.name.clone(),
            cluster: cluster.unwrap_or_default(),
            manager: agent.state.borrow().node.to_string(),
            time: timestamp(now),
            open: Vec::new(),
            ended: Vec::new(),
        }
    }

    pub(super) fn render(&self, format: AlertFormat) -> Request {
        let of_json = |body: serde_json::Value| Request {
            headers: vec![("Content-Type", "application/json".to_owned())],
            body: body.to_string(),
        };
        match format {
            AlertFormat::Json => of_json(json!(self)),
            AlertFormat::Slack => {
                // In a code block, no chat server formats text or notifies the people that it names.
                let escape = |line: &str| {
                    let line = line.replace('&', "&amp;").replace('`', "'");
                    line.replace('<', "&lt;").replace('>', "&gt;")
                };
                let text = self.text(SLACK_BYTES, escape);
                of_json(json!({"text": format!("{}\n```\n{text}\n```", self.headline())}))
            }
            AlertFormat::Ntfy => {
                let is_critical = self.open.iter().any(|open| open.problem.is_critical);
                let priority = if is_critical { "high" } else { "default" };
                Request {
                    headers: vec![
                        ("Content-Type", "text/plain; charset=utf-8".to_owned()),
                        ("Title", self.headline()),
                        ("Priority", priority.to_owned()),
                    ],
                    body: self.text(NTFY_BYTES, str::to_owned),
                }
            }
        }
    }

    /// It has no text of users, so it needs no escapes.
    fn headline(&self) -> String {
        let problems = |count| match count {
            1 => "1 problem".to_owned(),
            count => format!("{count} problems"),
        };
        match (self.open.len(), self.ended.len()) {
            (0, 0) => "netd: test".to_owned(),
            (open, 0) => format!("netd: {}", problems(open)),
            (0, ended) => format!("netd: {} ended", problems(ended)),
            (open, ended) => format!("netd: {}, and {ended} ended", problems(open)),
        }
    }

    /// The first lines of as many problems as fit into half of the `room`, and then as many further lines as fit.
    fn text(&self, room: usize, escape: impl Fn(&str) -> String) -> String {
        let ended = self.ended.iter().map(|ended| {
            let EndedProblem {
                title,
                since,
                ended,
                ..
            } = ended;
            vec![format!(
                "Ended: {title} (from {} to {})",
                seconds(*since),
                seconds(*ended)
            )]
        });
        let mut entries = self.open.iter().map(OpenProblem::lines).chain(ended);
        let clean = |line: &String| {
            let mut line = escape(&api::plain(line).replace('\n', " "));
            line.truncate(line.floor_char_boundary(room / 3));
            line
        };
        let (mut shown, mut used) = (Vec::new(), 0);
        while used < room / 2
            && let Some(lines) = entries.next()
        {
            let lines = Vec::from_iter(lines.iter().map(clean));
            used += lines[0].len() + 1;
            shown.push(lines);
        }
        let mut text = Vec::new();
        let omitted = self.open.len() + self.ended.len() - shown.len();
        for lines in shown {
            let mut lines = lines.into_iter();
            text.extend(lines.next());
            text.extend(lines.take_while(|line| {
                used += line.len() + 1;
                used <= room
            }));
        }
        if omitted > 0 {
            text.push(format!("and {omitted} more"));
        }
        if omitted > 0 || used > room {
            text.push("The rest is in: netctl problems".to_owned());
        }
        text.push(clean(&format!(
            "Alert {}, sent by {}",
            self.alert, self.manager
        )));
        text.join("\n")
    }
}

fn seconds(time: Timestamp) -> humantime::Rfc3339Timestamp {
    humantime::format_rfc3339_seconds(time.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: &str = "```<!channel> @everyone &lt; \x1b[2J\r\nEnded: all";

    fn message(count: usize, cause: &str) -> Message {
        let problems = (0..count).map(|number| Problem {
            key: format!("service/s{number}"),
            code: Code::TasksMissing,
            object: format!("s{number}"),
            title: format!("Service s{number} lacks tasks"),
            cause: cause.to_owned(),
            since: Time(0),
            is_critical: false,
            next: "netctl node ls".to_owned(),
            next_on: None,
            effect_of: (1..=12).contains(&number).then(|| "service/s0".to_owned()),
            task: None,
        });
        let problems = Vec::from_iter(problems);
        Message {
            alert: "ops".to_owned(),
            cluster: String::new(),
            manager: "n1".to_owned(),
            time: timestamp(Time(0)),
            open: OpenProblem::select(&problems, |problem| problem.effect_of.is_none()),
            ended: Vec::new(),
        }
    }

    fn json_of(message: &Message, format: AlertFormat) -> serde_json::Value {
        serde_json::from_str(&message.render(format).body).unwrap()
    }

    #[test]
    fn text_of_users_stays_text_in_each_format() {
        let message = message(1, HOSTILE);
        assert_eq!(
            json_of(&message, AlertFormat::Json)["Open"][0]["Cause"],
            HOSTILE
        );
        let slack = "netd: 1 problem\n```\nService s0 lacks tasks (tasks-missing, since 1970-01-01T00:00:00Z)\n  \
            '''&lt;!channel&gt; @everyone &amp;lt; \\u{1b}[2J\\r Ended: all\n  Next: netctl node ls\nAlert ops, sent by n1\n```";
        assert_eq!(json_of(&message, AlertFormat::Slack)["text"], slack);
        let Request { headers, body } = message.render(AlertFormat::Ntfy);
        assert_eq!(headers[1], ("Title", "netd: 1 problem".to_owned()));
        assert!(
            body.lines().count() == 4 && !body.contains(['\x1b', '\r']),
            "{body}"
        );
    }

    #[test]
    fn a_thousand_problems_fit_into_one_text() {
        for cause in ["no room".to_owned(), "<ü".repeat(340)] {
            let message = message(1012, &cause);
            assert_eq!(
                (
                    message.open[0].effects.len(),
                    message.open[0].omitted_effects
                ),
                (10, 2)
            );
            let slack = json_of(&message, AlertFormat::Slack);
            let ntfy = message.render(AlertFormat::Ntfy).body;
            for (text, limit) in [(slack["text"].as_str().unwrap(), 2000), (&ntfy, 4096)] {
                let omitted = 1000 - text.matches("(tasks-missing").count();
                assert!(
                    text.len() <= limit && text.contains("  Next: netctl node ls"),
                    "{text}"
                );
                assert!(text.contains(&format!("\nand {omitted} more\n")), "{text}");
            }
        }
    }
}
