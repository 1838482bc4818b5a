//! API tokens. Their secrets have 256 random bits, so a plain hash is enough to store.

use std::time::Duration;

use api::{AccessRole, Token, TokenSecret, TokenSpec};
use control::command::{self, NewToken};
use control::{ApiToken, State, Time, TokenRole};
use workloads::host::random;

use super::timestamp;
use crate::ThisNode;
use crate::refusal::Refusal;

/// Lets people and scanners of repositories recognise a token.
const PREFIX: &str = "netd_";
const DIGITS: usize = 64;
/// A hundred years: later dates have no form in RFC 3339.
pub(super) const MAX_LIFETIME_MS: u64 = 36_525 * 86_400_000;

/// The refusal of a token. It does not say whether the token has ever existed.
pub(crate) const INVALID: &str = "the token is unknown, revoked or expired";

pub(crate) async fn list(agent: &ThisNode) -> Result<Vec<Token>, Refusal> {
    let state = agent.manager()?.latest().await?;
    let mut tokens: Vec<_> = state.all::<ApiToken>().map(|it| wire(it)).collect();
    tokens.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(tokens)
}

pub(crate) async fn create(agent: &ThisNode, spec: &TokenSpec) -> Result<TokenSecret, Refusal> {
    let manager = agent.manager()?;
    let is_usable = |time| (1..=MAX_LIFETIME_MS).contains(&time);
    if !spec.lifetime_ms.is_none_or(is_usable) {
        let text = "the lifetime of a token has to be between 1 ms and 100 years";
        return Err(Refusal::Unusable(text.to_owned()));
    }
    let secret = format!("{PREFIX}{:032x}{:032x}", random(), random());
    let secret = TokenSecret { secret };
    let token = NewToken {
        name: spec.name.clone(),
        role: match spec.role {
            AccessRole::Metrics => TokenRole::Metrics,
            AccessRole::Discover => TokenRole::Discover,
            AccessRole::Read => TokenRole::Read,
            AccessRole::Operate => TokenRole::Operate,
            AccessRole::Admin => TokenRole::Admin,
        },
        hash: hash(&secret),
        lifetime: spec.lifetime_ms.map(Duration::from_millis),
    };
    let creating = manager.command(|draft| command::create_token(draft, token.clone()));
    creating.await?;
    Ok(secret)
}

pub(crate) async fn remove(agent: &ThisNode, name: &str) -> Result<Token, Refusal> {
    let manager = agent.manager()?;
    let removing = manager.command(|draft| {
        let token = draft.find::<ApiToken>(name)?;
        command::remove_token(draft, token.id)?;
        Ok(wire(&token))
    });
    Ok(removing.await?)
}

pub(crate) async fn check(agent: &ThisNode, secret: &TokenSecret) -> Result<Token, Refusal> {
    let manager = agent.manager()?;
    manager.latest().await?;
    find(&manager.state(), manager.now(), secret).ok_or(Refusal::Token(INVALID))
}

/// Checks a token without a quorum. Other managers may have revoked it, so it permits no changes.
///
/// The end of the log counts although it is not known to be committed. A revocation there may have been acknowledged, and a
/// client has the secret of a new token only if its creation was.
pub(crate) fn check_alone(agent: &ThisNode, secret: &TokenSecret) -> Option<Token> {
    let manager = agent.manager().ok()?;
    let token = find(&manager.tentative_state()?, manager.now(), secret)?;
    Some(Token {
        role: token.role.min(AccessRole::Read),
        ..token
    })
}

fn find(state: &State, now: Time, secret: &TokenSecret) -> Option<Token> {
    let hash = hash(secret);
    // The time of a comparison of hashes says nothing about a secret.
    let found = state.all::<ApiToken>().find(|it| it.hash == hash);
    let valid = found.filter(|token| !token.has_expired(now));
    valid.map(|it| wire(it))
}

pub(crate) fn hash(secret: &TokenSecret) -> [u8; 32] {
    rpc::digest(secret.secret.as_bytes()).0
}

/// Whether a text can be the secret of a token.
pub(crate) fn is_well_formed(secret: &TokenSecret) -> bool {
    let digits = secret.secret.strip_prefix(PREFIX);
    digits.is_some_and(|it| it.len() == DIGITS && it.bytes().all(|it| it.is_ascii_hexdigit()))
}

fn wire(token: &ApiToken) -> Token {
    Token {
        name: token.name.clone(),
        role: match token.role {
            TokenRole::Metrics => AccessRole::Metrics,
            TokenRole::Discover => AccessRole::Discover,
            TokenRole::Read => AccessRole::Read,
            TokenRole::Operate => AccessRole::Operate,
            TokenRole::Admin => AccessRole::Admin,
        },
        created: timestamp(token.meta.created),
        expires: token.expires.map(timestamp),
    }
}
