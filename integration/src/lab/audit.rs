//! Ends each test with an audit of its nodes: netd applies differences, and one that it has got wrong may show nowhere else.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Lab;
use crate::wait;

impl Lab {
    /// Allows audits to find differences, in a test that changes netd's objects.
    pub fn expect_repairs(&self) {
        self.is_tampered_with.store(true, Ordering::Relaxed);
    }

    /// All repairs of the nodes that are ready, including those of an audit now.
    pub(super) fn unexpected_repairs(&self) -> Vec<String> {
        let is_test = std::env::var_os("NEXTEST").is_some();
        if !is_test || std::thread::panicking() || self.is_tampered_with.load(Ordering::Relaxed) {
            return Vec::new();
        }
        let audit = |node: &str| {
            let status = self
                .ask(node, "status")
                .ok()
                .filter(|it| it["State"] == "ready")?;
            // A node without a topology makes no passes.
            let has_passed = !status["Audit"]["FullPasses"].as_object()?.is_empty();
            has_passed.then(|| status["Audit"].clone())
        };
        let asked = self.running_nodes().into_iter().filter_map(|node| {
            let before = audit(&node)?;
            self.reload(&node).ok().map(|()| (node, before))
        });
        let repairs = Vec::from_iter(asked)
            .into_iter()
            .filter_map(|(node, before)| {
                let is_later = |it: &serde_json::Value| {
                    it["FullPasses"]["signal"] != before["FullPasses"]["signal"]
                };
                let after = wait::some(Duration::from_secs(10), "an audit", || {
                    Some(audit(&node)).filter(|it| it.as_ref().is_none_or(is_later))
                });
                match after {
                    Ok(after) => after
                        .filter(|it| it["Repaired"] != 0)
                        .map(|it| format!("{node}: {}", it["Recent"])),
                    Err(error) => Some(format!("{node}: {error}")),
                }
            });
        repairs.collect()
    }
}
