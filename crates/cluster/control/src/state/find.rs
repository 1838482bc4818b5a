//! Look-up of objects by name or identifier.

use std::sync::Arc;

use model::Id;
use serde::{Deserialize, Serialize};

use super::State;
use crate::object::{Kind, Stored};

/// A text does not identify an object.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum FindError {
    /// No object has this name or identifier.
    #[error("{} {text} not found", kind.as_str())]
    NotFound { kind: Kind, text: String },
    /// Several objects match.
    #[error("{} {text} is ambiguous ({matches} matches found)", kind.as_str())]
    Ambiguous {
        kind: Kind,
        text: String,
        matches: usize,
    },
}

impl State {
    /// Finds an object by its whole identifier, else by its name (of nodes the hostname), else by the beginning of its
    /// identifier.
    ///
    /// # Errors
    /// When no object matches, or several do.
    pub fn find<T: Stored>(&self, text: &str) -> Result<Arc<T>, FindError> {
        let whole = text.parse().ok().and_then(|id| self.get::<T>(id));
        if let Some(object) = whole.or_else(|| self.named(text)) {
            return Ok(object.clone());
        }
        let mut matches = self.with_hostname::<T>(text);
        if matches.is_empty() {
            matches = self.beginning_with(text);
        }
        let (kind, text) = (T::KIND, text.to_owned());
        match matches.as_slice() {
            [] => Err(FindError::NotFound { kind, text }),
            [object] => Ok(Arc::clone(object)),
            several => Err(FindError::Ambiguous {
                kind,
                text,
                matches: several.len(),
            }),
        }
    }

    /// The object with an identifier.
    ///
    /// # Errors
    /// When it does not exist.
    pub fn existing<T: Stored>(&self, id: Id) -> Result<Arc<T>, FindError> {
        let (kind, text) = (T::KIND, id.to_string());
        let object = self.get(id).cloned();
        object.ok_or(FindError::NotFound { kind, text })
    }

    /// The objects whose name begins with a text, whatever its case.
    pub fn with_name_prefix<T: Stored + 'static>(
        &self,
        prefix: &str,
    ) -> impl Iterator<Item = &Arc<T>> + use<'_, T> {
        let (kind, prefix) = super::name_key(T::KIND, prefix);
        let names = self.names.range((kind, prefix.clone())..);
        let names = names
            .take_while(move |((other, name), _)| *other == kind && name.starts_with(&*prefix));
        names.filter_map(|(_, id)| self.get(*id))
    }

    fn with_hostname<T: Stored>(&self, text: &str) -> Vec<&Arc<T>> {
        if T::KIND != Kind::Node {
            return Vec::new();
        }
        let called = self.nodes_named(text);
        called.filter_map(|node| self.get(node.id)).collect()
    }

    /// The objects whose identifier begins with a text; none for an empty text.
    #[must_use]
    pub fn beginning_with<T: Stored>(&self, text: &str) -> Vec<&Arc<T>> {
        let Ok(first) = format!("{text:0<25}").parse::<Id>() else {
            return Vec::new();
        };
        if text.is_empty() {
            return Vec::new();
        }
        // Not every text of 25 digits is an identifier: the last one begins with f.
        let last = format!("{text:z<25}").parse();
        let last = last.unwrap_or(Id::new(u128::MAX));
        let matches = T::table(&self.tables).range(first..=last);
        matches.map(|(_, object)| object).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{CommandError, CommandErrorKind};
    use crate::testing::{World, node, service};
    use crate::{Node, Service};

    fn world() -> World {
        let mut world = World::default();
        let web: u128 = 36_u128.pow(24) * 3 + 5;
        world.put(service(web, "web", 1));
        world.put(service(web + 1, "db", 1));
        world.put(service(u128::MAX, "3", 1));
        world
    }

    #[test]
    fn a_service_is_found_by_identifier_name_and_beginning() {
        let state = world().state;
        let web = state.find::<Service>("web").unwrap();
        assert_eq!(state.find::<Service>(&web.id.to_string()), Ok(web));
        let last = state.find::<Service>("f").unwrap();
        assert_eq!(last.id, Id::new(u128::MAX));
        assert_eq!(state.find::<Service>("3"), Ok(last), "names go first");
    }

    #[test]
    fn what_may_be_one_of_several_is_refused() {
        let state = world().state;
        let refusal = state.find::<Service>("30").unwrap_err();
        let expected = "service 30 is ambiguous (2 matches found)";
        assert_eq!(refusal.to_string(), expected);
        let kind = CommandError::from(refusal).kind();
        assert_eq!(kind, CommandErrorKind::InvalidArgument);
    }

    #[test]
    fn what_nothing_is_called_is_not_found() {
        let mut world = World::default();
        world.put(service(1, "web", 1));
        for text in ["", "WEB", "4", "z", "a b", &"0".repeat(26)] {
            let refusal = world.state.find::<Service>(text).unwrap_err();
            assert_eq!(refusal.to_string(), format!("service {text} not found"));
        }
    }

    #[test]
    fn nodes_are_found_by_hostname() {
        let mut world = World::with_nodes(2);
        assert_eq!(world.state.find::<Node>("n2").unwrap().id, Id::new(2));
        let mut twin = node(3);
        "n2".clone_into(&mut twin.description.hostname);
        world.put(twin);
        let refusal = world.state.find::<Node>("n2").unwrap_err();
        let expected = "node n2 is ambiguous (2 matches found)";
        assert_eq!(refusal.to_string(), expected);
    }
}
