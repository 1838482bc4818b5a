//! Secrets and configs: their table and their long form.

use std::time::SystemTime;

use api::Timestamp;
use api::cluster::{Contents, Data, Labels};

use crate::cell;
use crate::output::{Row, Shown, Width, align};

impl Shown for Data {
    fn example() -> Self {
        Self {
            id: "0123456789abcdefghijklmno".to_owned(),
            name: "site.conf".to_owned(),
            labels: Labels::new(),
            created: Timestamp(SystemTime::UNIX_EPOCH),
            updated: Timestamp(SystemTime::UNIX_EPOCH),
            data: Some(Contents(b"listen 80\n".to_vec())),
            template: false,
            version: 7,
        }
    }
}

impl Row for Data {
    const HEADERS: &'static [&'static str] = &["ID", "NAME", "CREATED", "UPDATED"];

    fn cells(&self, width: Width) -> Vec<String> {
        let ago = |moment: Timestamp| format!("{} ago", cell::span(moment.age(SystemTime::now())));
        vec![
            cell::id(&self.id, width),
            self.name.clone(),
            ago(self.created),
            ago(self.updated),
        ]
    }

    fn reference(&self) -> String {
        self.id.clone()
    }
}

/// Describes a secret or config; a config's text is shown verbatim.
pub(crate) fn describe(data: &Data) -> Vec<String> {
    let label = |(name, value): (&String, &String)| format!("{name}={value}");
    let labels: Vec<_> = data.labels.iter().map(label).collect();
    let mut lines = align(&[
        format!("ID:\t{}", data.id),
        format!("Name:\t{}", data.name),
        format!("Labels:\t{}", cell::list(&labels)),
        format!("Created:\t{}", data.created),
        format!("Updated:\t{}", data.updated),
        format!("Template:\t{}", data.template),
    ]);
    if let Some(Contents(data)) = &data.data {
        lines.push("Data:".to_owned());
        lines.extend(String::from_utf8_lossy(data).lines().map(ToOwned::to_owned));
    }
    lines
}
