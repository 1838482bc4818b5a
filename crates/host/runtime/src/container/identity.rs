//! Users and groups by the files of an image.

use std::io::{ErrorKind, Read};
use std::path::Path;

use images::Tree;

use super::BadContainer;

const PASSWD: &str = "/etc/passwd";
const GROUP: &str = "/etc/group";
/// Maximum size of these files.
const MAX_SIZE: u64 = 16 << 20;

/// User and groups of a container's process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) user: u32,
    pub(super) group: u32,
    pub(super) others: Vec<u32>,
    pub(super) home: String,
}

impl Identity {
    /// Finds `USER` or `USER:GROUP`, each a name or a number, and further groups.
    pub(super) fn find(tree: &Tree, text: &str, others: &[String]) -> Result<Self, BadContainer> {
        let (passwd, groups) = files(tree)?;
        Self::parse(text, others, &passwd, &groups)
    }

    fn parse(
        text: &str,
        others: &[String],
        passwd: &str,
        groups: &str,
    ) -> Result<Self, BadContainer> {
        let (user, group) = match text.split_once(':') {
            Some((user, group)) => (user, Some(group).filter(|it| !it.is_empty())),
            None => (text, None),
        };
        let user = if user.is_empty() { "0" } else { user };
        let entry = entries(passwd).find(|it| it[0] == user || it.get(2) == Some(&user));
        let number = |entry: &Vec<&str>, field: usize| entry.get(field)?.parse::<u32>().ok();
        let unknown = |noun, name: &str, file| BadContainer::Unknown {
            noun,
            name: name.to_owned(),
            file,
        };
        let id = entry.as_ref().and_then(|it| number(it, 2));
        let id = id.or_else(|| user.parse().ok());
        let id = id.ok_or_else(|| unknown("user", user, PASSWD))?;
        let find_group = |name: &str| {
            let entry = entries(groups).find(|it| it[0] == name);
            let id = entry
                .and_then(|it| number(&it, 2))
                .or_else(|| name.parse().ok());
            id.ok_or_else(|| unknown("group", name, GROUP))
        };
        let mut all = others
            .iter()
            .map(|it| find_group(it))
            .collect::<Result<Vec<_>, _>>()?;
        if let (None, Some(entry)) = (group, &entry) {
            let is_member = |it: &Vec<&str>| {
                let members = it.get(3).copied().unwrap_or_default();
                members.split(',').any(|member| member == entry[0])
            };
            let further = entries(groups).filter(is_member);
            all.extend(further.filter_map(|it| number(&it, 2)));
        }
        let own = entry.as_ref().and_then(|it| number(it, 3)).unwrap_or(0);
        let group = group.map_or(Ok(own), find_group)?;
        // Else a setgid program could shed it (CVE-2022-36109).
        all.push(group);
        all.sort_unstable();
        all.dedup();
        let home = entry.and_then(|it| it.get(5).map(|home| (*home).to_owned()));
        Ok(Self {
            user: id,
            group,
            others: all,
            home: home
                .filter(|it| !it.is_empty())
                .unwrap_or_else(|| "/".to_owned()),
        })
    }
}

/// The texts of the files with users and with groups.
pub(super) fn files(tree: &Tree) -> Result<(String, String), BadContainer> {
    Ok((read(tree, PASSWD)?, read(tree, GROUP)?))
}

/// The text of a file; empty if the image has none.
fn read(tree: &Tree, path: &'static str) -> Result<String, BadContainer> {
    let mut text = Vec::new();
    let file = tree.read(Path::new(path));
    match file.and_then(|it| it.take(MAX_SIZE).read_to_end(&mut text)) {
        Err(error) if error.kind() == ErrorKind::InvalidInput => Err(BadContainer::Irregular(path)),
        // A file that cannot be read has no users.
        Ok(_) | Err(_) => Ok(String::from_utf8_lossy(&text).into_owned()),
    }
}

fn entries(text: &str) -> impl Iterator<Item = Vec<&str>> {
    let lines = text.lines().filter(|line| !line.is_empty());
    lines.map(|line| line.split(':').collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const USERS: &str = "root:x:0:0:root:/root:/bin/sh\nweb:x:33:34::/var/www:\n\nbad\n";
    const GROUPS: &str = "root:x:0:\nweb:x:34:\nlogs:x:4:web,other\nssl:x:5:other\n";

    fn find(text: &str, others: &[&str]) -> Result<(u32, u32, Vec<u32>, String), String> {
        let others: Vec<_> = others.iter().map(|it| (*it).to_owned()).collect();
        let found = Identity::parse(text, &others, USERS, GROUPS);
        let found = found.map_err(|error| error.to_string())?;
        Ok((found.user, found.group, found.others, found.home))
    }

    #[test]
    fn names_and_numbers_are_those_of_the_image() {
        let home = |text: &str| text.to_owned();
        assert_eq!(find("", &[]), Ok((0, 0, vec![0], home("/root"))));
        assert_eq!(
            find("web", &["ssl", "77"]),
            Ok((33, 34, vec![4, 5, 34, 77], home("/var/www")))
        );
        assert_eq!(find("33", &[]), Ok((33, 34, vec![4, 34], home("/var/www"))));
        assert_eq!(find("web:ssl", &[]), Ok((33, 5, vec![5], home("/var/www"))));
        assert_eq!(
            find("1000:1001", &[]),
            Ok((1000, 1001, vec![1001], home("/")))
        );
        let error = "unable to find user nobody: no matching entries in /etc/passwd";
        assert_eq!(find("nobody", &[]), Err(error.to_owned()));
        let error = "unable to find group x: no matching entries in /etc/group";
        assert_eq!(find("0:x", &[]), Err(error.to_owned()));
    }
}
