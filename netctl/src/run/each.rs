//! Commands for several objects: the refusal of one does not stop the others.

use std::io::Write;

use api::{Client, ClientError, NodeApi as _, Resource};

use super::print::{say, warn};
use crate::args::FormatArg;
use crate::failure::Failure;
use crate::message;
use crate::output::{Shown, inspect};

/// The objects found, and the errors for the others.
pub(super) struct Found<T> {
    pub(super) objects: Vec<T>,
    pub(super) refusals: Vec<String>,
}

/// Sends one request for each name.
pub(super) async fn each<'a, T, F: Future<Output = Result<T, ClientError>>>(
    names: &'a [String],
    ask: impl Fn(&'a str) -> F,
) -> Result<Found<T>, Failure> {
    let mut objects = Vec::new();
    let mut refusals = Vec::new();
    for name in names {
        match ask(name).await {
            Ok(object) => objects.push(object),
            Err(refusal @ ClientError::Refused { .. }) => refusals.push(refusal.to_string()),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(Found { objects, refusals })
}

/// Sends one request for each name, and prints the names as they were typed.
pub(super) async fn change_each<'a, T, F: Future<Output = Result<T, ClientError>>>(
    names: &'a [String],
    change: impl Fn(&'a str) -> F,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let named = |name: &'a str| {
        let answer = change(name);
        async move { answer.await.map(|_| name.to_owned()) }
    };
    each(names, named).await?.report(out)
}

/// Removes objects that managers keep.
pub(super) async fn remove_each(
    client: &Client,
    kind: Resource,
    names: &[String],
    out: &mut impl Write,
) -> Result<(), Failure> {
    let remove = async |name: &str| {
        warn(&client.remove(kind, name).await?.warnings);
        Ok(name.to_owned())
    };
    each(names, remove).await?.report(out)
}

impl<T: Shown> Found<T> {
    /// Prints the objects found, then reports the missing ones.
    pub(super) fn show(
        &self,
        format: &FormatArg,
        human: impl Fn(&T) -> Vec<String>,
        out: &mut impl Write,
    ) -> Result<(), Failure> {
        inspect(&self.objects, &format.read()?, human, out)?;
        self.complain()
    }
}

impl Found<String> {
    /// Prints the successes, then the failures.
    pub(super) fn report(&self, out: &mut impl Write) -> Result<(), Failure> {
        say(&self.objects, out)?;
        self.complain()
    }
}

impl<T> Found<T> {
    /// Reports the refusals.
    fn complain(&self) -> Result<(), Failure> {
        for refusal in &self.refusals {
            message::error(refusal);
        }
        self.refusals
            .is_empty()
            .then_some(())
            .ok_or(Failure::Incomplete)
    }
}
