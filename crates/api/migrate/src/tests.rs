//! Obstacles as tables. A row edits the recorded answers of a lab, runs a command on them up to its first change, and expects
//! exactly its codes. `record.py` describes that lab.

mod clusters;
mod ends;
mod recording;
mod reference;
mod replay;
mod returns;
mod services;

use std::collections::BTreeSet;

use self::recording::Recording;
use crate::code::{Acceptance, Code};
use crate::finding::{Finding, Ignore, lines};

const TABLES: [&[Row]; 4] = [clusters::ROWS, services::ROWS, returns::ROWS, ends::ROWS];

/// The command; the findings, as `CODE` or `CODE:OBJECT`; parts of their lines in order, between stars; and the edit.
struct Row(&'static str, &'static str, &'static str, fn(&mut Recording));

#[tokio::test]
async fn nodes_and_clusters_keep_stacks_from_moving() {
    check_table(clusters::ROWS).await;
}

#[tokio::test]
async fn services_keep_their_stacks_from_moving() {
    check_table(services::ROWS).await;
}

#[tokio::test]
async fn losses_keep_stacks_from_returning() {
    check_table(returns::ROWS).await;
}

#[tokio::test]
async fn interrupted_and_last_commands_meet_their_obstacles() {
    check_table(ends::ROWS).await;
}

#[test]
fn each_code_has_a_row_and_a_name_of_its_own() {
    let words = TABLES
        .into_iter()
        .flatten()
        .flat_map(|row| row.1.split_whitespace());
    let covered = BTreeSet::from_iter(words.filter_map(|word| word.split(':').next()));
    let missing = Vec::from_iter(
        Code::ALL
            .iter()
            .filter(|code| !covered.contains(code.name())),
    );
    assert!(missing.is_empty(), "no row expects {missing:?}");
    assert_eq!(covered.len(), Code::ALL.len());
}

async fn check_table(rows: &[Row]) {
    let mut failures = Vec::new();
    for row in rows {
        if let Err(failure) = check_row(row).await {
            failures.push(format!("`{}` with {:?}: {failure}", row.0, row.2));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

async fn check_row(Row(command, codes, parts, edit): &Row) -> Result<(), String> {
    let mut recording = Recording::new();
    edit(&mut recording);
    let run = async |ignored: &[Ignore]| replay::run(&recording, command, ignored).await;
    let found = run(&[]).await?;
    let (words, text) = (
        BTreeSet::from_iter(found.iter().map(word)),
        lines(&found).join("\n"),
    );
    if words != codes.split_whitespace().map(str::to_owned).collect() || !has_parts(&text, parts) {
        return Err(format!("expected {codes:?}, found {words:?}:\n{text}"));
    }
    let (acceptable, lasting): (Vec<_>, Vec<_>) = found
        .iter()
        .filter(|finding| finding.code.acceptance() != Acceptance::Always)
        .partition(|finding| finding.code.acceptance() != Acceptance::Never);
    for finding in &lasting {
        if run(&[word(finding).parse().unwrap()]).await?.is_empty() {
            return Err(format!("--ignore {} has lifted it", finding.code));
        }
    }
    for finding in &acceptable {
        let by_code = word(finding).parse().unwrap();
        let others = found.iter().filter(|other| word(other) != word(finding));
        expect_rest(
            &by_code,
            &run(std::slice::from_ref(&by_code)).await?,
            others,
        )?;
        if let Some(offer) = finding.offer().filter(|offer| *offer != by_code) {
            let others = found
                .iter()
                .filter(|other| other.offer().as_ref() != Some(&offer));
            expect_rest(
                &offer,
                &run(&[offer.to_string().parse().unwrap()]).await?,
                others,
            )?;
        }
    }
    Ok(())
}

fn expect_rest<'a, I: Iterator<Item = &'a Finding>>(
    ignored: &Ignore,
    left: &[Finding],
    expected: I,
) -> Result<(), String> {
    if left.iter().eq(expected) {
        Ok(())
    } else {
        Err(format!("--ignore {ignored} has left {:#?}", lines(left)))
    }
}

fn word(finding: &Finding) -> String {
    match &finding.object {
        Some(object) => format!("{}:{object}", finding.code),
        None => finding.code.to_string(),
    }
}

fn has_parts(text: &str, parts: &str) -> bool {
    let mut parts = parts.split('*');
    parts
        .try_fold(text, |rest, part| Some(rest.split_once(part)?.1))
        .is_some()
}
