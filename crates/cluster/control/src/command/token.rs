//! Tokens of API clients.

use std::time::Duration;

use model::Id;
use model::spec::check_data_name;

use super::CommandError;
use crate::draft::Draft;
use crate::object::{ApiToken, Kind, Meta, TokenRole};

/// Maximum number of tokens, including expired ones: a request may be compared with each.
pub const MAX_TOKENS: u64 = 1024;

/// A token to create.
#[derive(Clone, Debug)]
pub struct NewToken {
    /// A name like that of a secret.
    pub name: String,
    pub role: TokenRole,
    /// SHA-256 of the secret.
    pub hash: [u8; 32],
    /// Time until it expires; `None` for never.
    pub lifetime: Option<Duration>,
}

/// Creates a token and returns its identifier.
///
/// # Errors
/// When its name is invalid or taken, or there are [`MAX_TOKENS`].
pub fn create_token(draft: &mut Draft, token: NewToken) -> Result<Id, CommandError> {
    check_data_name(&token.name).map_err(CommandError::TokenName)?;
    let id = draft.new_id();
    draft.check_name((Kind::ApiToken, id), &token.name)?;
    let wanted = draft.all::<ApiToken>().count() as u64 + 1;
    if wanted > MAX_TOKENS {
        return Err(CommandError::Limit {
            owner: "a cluster",
            limit: MAX_TOKENS,
            what: "tokens",
            wanted,
        });
    }
    let expires = token.lifetime.map(|it| draft.time().after(it));
    draft.put(ApiToken {
        id,
        meta: Meta::default(),
        name: token.name,
        role: token.role,
        hash: token.hash,
        expires,
    });
    Ok(id)
}

/// Removes a token.
///
/// # Errors
/// When it does not exist.
pub fn remove_token(draft: &mut Draft, id: Id) -> Result<(), CommandError> {
    draft.existing::<ApiToken>(id)?;
    draft.remove::<ApiToken>(id);
    Ok(())
}

/// Removes the tokens of a restored cluster. Any of them may have been revoked since the backup.
pub fn remove_all_tokens(draft: &mut Draft) {
    for id in Vec::from_iter(draft.all::<ApiToken>().map(|token| token.id)) {
        draft.remove::<ApiToken>(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::CommandErrorKind;
    use crate::testing::World;

    #[test]
    fn tokens_need_a_free_name_and_room() {
        let world = World::default();
        let mut draft = Draft::new(&world.state, world.time, 1);
        let kind = |draft: &mut Draft, name: &str| create(draft, name).unwrap_err().kind();
        let id = create(&mut draft, "ci").unwrap();
        let token = draft.get::<ApiToken>(id).unwrap();
        assert!(!token.has_expired(world.time));
        assert!(token.has_expired(world.time.after(Duration::from_secs(1))));
        assert_eq!(kind(&mut draft, "CI"), CommandErrorKind::AlreadyExists);
        assert_eq!(kind(&mut draft, "a b"), CommandErrorKind::InvalidArgument);
        for number in 1..MAX_TOKENS {
            create(&mut draft, &format!("t{number}")).unwrap();
        }
        let text = create(&mut draft, "more").unwrap_err().to_string();
        assert_eq!(text, "a cluster can have at most 1024 tokens, not 1025");
        remove_token(&mut draft, id).unwrap();
        create(&mut draft, "more").unwrap();
    }

    fn create(draft: &mut Draft, name: &str) -> Result<Id, CommandError> {
        let token = NewToken {
            name: name.to_owned(),
            role: TokenRole::Read,
            hash: [7; 32],
            lifetime: Some(Duration::from_secs(1)),
        };
        create_token(draft, token)
    }
}
