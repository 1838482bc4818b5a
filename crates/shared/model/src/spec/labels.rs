//! The table of the labels that netd reads from services.
//!
//! The table finds misspelt and misplaced labels, and generates `docs/reference/labels.md`. To add a label, add a row and run
//! `NETD_WRITE_DOCS=1 cargo xtask test reference_is_current`.

mod table;
#[cfg(test)]
mod tests;

pub use table::GROUPS;

/// The suffix of a name that stands for one label for each port.
const EACH_PORT: &str = ".PORT";
/// The most edits between a misspelt label and the label that a message suggests.
const MAX_EDITS: usize = 3;

/// A label that netd reads.
#[derive(Clone, Copy, Debug)]
pub struct Label {
    /// The name.
    pub name: &'static str,
    /// The labels of a service among which it has an effect.
    pub place: Place,
    /// The values, in Markdown.
    pub values: &'static str,
    /// The effect, in Markdown.
    pub effect: &'static str,
    /// The page that explains it, below `docs`.
    pub page: &'static str,
}

/// The labels of a service among which netd looks for a label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// The service's own labels: `deploy.labels` in a Compose file.
    Service,
    /// The labels of the service's containers: `labels` in a Compose file.
    Container,
    /// Both. The service's own label counts first.
    Either,
}

impl Label {
    /// All rows of the table.
    pub fn all() -> impl Iterator<Item = &'static Self> {
        GROUPS.iter().flat_map(|(_, labels)| *labels)
    }

    /// The label with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        Self::all().find(|label| match label.name.strip_suffix(EACH_PORT) {
            Some(family) => name
                .rsplit_once('.')
                .is_some_and(|(start, port)| start == family && port.parse::<u16>().is_ok()),
            None => label.name == name,
        })
    }
}

/// The next step for a message about an unknown label. No decision depends on the suggestion.
#[must_use]
pub fn correction(unknown: &str) -> String {
    let unknown = unknown.trim().to_ascii_lowercase();
    let edits = |label: &Label| strsim::damerau_levenshtein(&unknown, label.name);
    let nearest = Label::all().min_by_key(|label| edits(label));
    match nearest.filter(|label| edits(label) <= MAX_EDITS) {
        Some(label) => format!("write {} if you mean that label", label.name),
        None => "see docs/reference/labels.md for the labels that netd reads".to_owned(),
    }
}
