//! Reads nextest's JUnit report, and tells passed tests from skipped ones.
//!
//! libtest cannot skip a test at run time. Such a test prints `SKIPPED: REASON` and returns.

use super::Tally;

/// Starts the reason for a skip in a test's output.
pub(super) const SKIPPED: &str = "SKIPPED: ";

/// The result of one test.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Case {
    program: String,
    pub(super) name: String,
    pub(super) has_failed: bool,
    /// Its reasons for not running, as a whole or in part.
    skips: Vec<String>,
    /// The end of a failed test's error output, for logs of which only the end is kept.
    pub(super) last_lines: Vec<String>,
}

impl Case {
    /// The result of a check outside the test programs.
    pub(super) fn of_check(name: &str, result: anyhow::Result<()>) -> Self {
        Self {
            program: "xtask".to_owned(),
            name: name.to_owned(),
            has_failed: result.is_err(),
            skips: Vec::new(),
            last_lines: Vec::from_iter(result.err().map(|error| format!("    {error:#}"))),
        }
    }
}

/// Parses a report. XML escapes `<` and `"` in texts, so splitting at them is exact.
pub(super) fn parse(report: &str) -> Vec<Case> {
    let case = |text: &str| {
        let text = format!(" {text}");
        let attribute = |name: &str| {
            let rest = text.split(&format!(" {name}=\"")).nth(1);
            unescape(rest.and_then(|it| it.split('"').next()).unwrap_or_default())
        };
        let reasons = text.split(SKIPPED).skip(1);
        let reasons = reasons.filter_map(|rest| rest.split(['\n', '<']).next());
        Case {
            program: attribute("classname"),
            name: attribute("name"),
            has_failed: text.contains("<failure") || text.contains("<error"),
            skips: reasons.map(unescape).collect(),
            last_lines: last_lines(&text),
        }
    };
    let cases = report.split("<testcase ").skip(1);
    // Tests that a filter excludes may be listed, too.
    let cases = cases.filter(|text| !text.contains("<skipped"));
    cases.map(case).collect()
}

fn last_lines(case: &str) -> Vec<String> {
    const LINES: usize = 12;
    let errors = case
        .split("<system-err>")
        .nth(1)
        .and_then(|it| it.split('<').next());
    let lines = errors
        .unwrap_or_default()
        .lines()
        .filter(|it| !it.is_empty());
    let lines = Vec::from_iter(lines.take_while(|it| !it.eq_ignore_ascii_case("stack backtrace:")));
    let last = &lines[lines.len().saturating_sub(LINES)..];
    last.iter()
        .map(|it| format!("    {}", unescape(it)))
        .collect()
}

fn unescape(text: &str) -> String {
    let entities = [
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&quot;", "\""),
        ("&apos;", "'"),
        ("&amp;", "&"),
    ];
    let replace = |text: String, (entity, plain)| text.replace(entity, plain);
    entities.into_iter().fold(text.to_owned(), replace)
}

/// Counts the tests, and returns a line for each skip and failure. If there is a list of `allowed`
/// skips, any other one is a failure.
pub(super) fn count(cases: &[Case], allowed: Option<&str>) -> (Tally, Vec<String>) {
    let (mut tally, mut skips, mut failures) = (Tally::default(), Vec::new(), Vec::new());
    for case in cases {
        let label = format!("{} {}", case.program, case.name);
        let is_unlisted = |reason: &&String| {
            let skip = format!("{} {reason}", case.name);
            let matches = |line: &str| line.contains(' ') && skip.starts_with(line);
            allowed.is_some_and(|list| !list.lines().any(matches))
        };
        if case.has_failed {
            tally.failed += 1;
            failures.push(format!("FAILED {label}"));
            failures.extend(case.last_lines.clone());
        } else if let Some(reason) = case.skips.iter().find(is_unlisted) {
            tally.failed += 1;
            let list = super::ALLOWED_SKIPS;
            failures.push(format!("FAILED {label}: skip not in {list}: {reason}"));
        } else if case.skips.is_empty() {
            tally.passed += 1;
        } else {
            tally.skipped += 1;
            skips.push(format!("SKIPPED {label}: {}", case.skips.join("; ")));
        }
    }
    (tally, [skips, failures].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPORT: &str = r#"<testsuite name="p" tests="4" errors="0" failures="1">
        <testcase name="passes" classname="p"><system-out>&lt;failure&gt;</system-out></testcase>
        <testcase name="fails" classname="p"><failure type="test failure">no</failure><system-err>why
Stack backtrace:
0</system-err></testcase>
        <testcase name="hangs" classname="p"><error type="test timeout"/></testcase>
        <testcase name="a::skips" classname="p"><system-err>SKIPPED: needs &quot;x&quot;
SKIPPED: needs y</system-err></testcase>
        </testsuite>"#;

    #[test]
    fn skips_do_not_count_as_passed() {
        let (tally, lines) = count(&parse(REPORT), None);
        assert_eq!(tally.to_string(), "1 passed, 2 failed, 1 skipped");
        let skip = r#"SKIPPED p a::skips: needs "x"; needs y"#;
        assert_eq!(lines, [skip, "FAILED p fails", "    why", "FAILED p hangs"]);
    }

    #[test]
    fn every_reason_for_a_skip_must_be_listed_with_its_test() {
        let summary = |list| count(&parse(REPORT), Some(list)).0.to_string();
        assert_eq!(summary("a::skips needs"), "1 passed, 2 failed, 1 skipped");
        for list in ["", "# a\n\n", "a::skips needs y", "b::skips needs"] {
            assert_eq!(summary(list), "1 passed, 3 failed", "{list}");
        }
    }
}
