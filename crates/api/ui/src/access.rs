//! The clients that may use the page.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use api::{AccessRole, Caller, ClientError, Pending, Reason, SharedApi, TokenSecret};
use axum::http::StatusCode;
use ring::digest::{SHA256, digest};
use ring::rand::{SystemRandom, generate};
use tokio::sync::watch;

/// The authentication of one listener.
pub trait Access: fmt::Debug + Send + Sync {
    /// Whether a host name is the listener's own, besides `localhost` and IP addresses.
    fn has_name(&self, host: &str) -> bool;

    /// Exchanges a one-time code for a bearer token.
    fn redeem(&self, code: &str) -> Option<TokenSecret>;

    /// The session of a bearer token; 401 if it is not valid.
    fn admit<'a>(&'a self, secret: &'a TokenSecret) -> Pending<'a, Session>;
}

/// An admitted client.
#[derive(Clone, Debug)]
pub struct Session {
    /// A manager's API, which answers reads without a quorum.
    pub api: SharedApi,
    /// The page needs `read`, and `operate` for its actions.
    pub role: AccessRole,
    /// The identity for the history.
    pub caller: Caller,
}

/// One-time codes for links. Each gives one browser a token that lasts as long as this value.
pub struct Codes {
    session: Session,
    /// The code that has not been used yet.
    code: watch::Sender<String>,
    /// Hashes of the tokens, so that the time of a comparison reveals none.
    tokens: Mutex<BTreeSet<Vec<u8>>>,
}

impl Session {
    pub(crate) fn require(&self, needed: AccessRole, purpose: &str) -> Result<(), ClientError> {
        if self.role >= needed {
            return Ok(());
        }
        let (needed, own) = (needed.as_str(), self.role.as_str());
        let message =
            format!("{purpose} needs the role {needed}, and this client has the role {own}");
        Err(refusal(StatusCode::FORBIDDEN, message))
    }
}

impl Codes {
    /// Codes for a session, and the unused one of each moment.
    #[must_use]
    pub fn new(session: Session) -> (Self, watch::Receiver<String>) {
        let (code, codes) = watch::channel(random());
        let tokens = Mutex::default();
        (
            Self {
                session,
                code,
                tokens,
            },
            codes,
        )
    }

    fn tokens(&self) -> MutexGuard<'_, BTreeSet<Vec<u8>>> {
        self.tokens.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Codes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Codes").finish_non_exhaustive()
    }
}

impl Access for Codes {
    fn has_name(&self, _: &str) -> bool {
        false
    }

    fn redeem(&self, code: &str) -> Option<TokenSecret> {
        let is_right = self.code.send_if_modified(|own| {
            let is_right = hash(own) == hash(code);
            if is_right {
                *own = random();
            }
            is_right
        });
        let secret = is_right.then(random)?;
        self.tokens().insert(hash(&secret));
        Some(TokenSecret { secret })
    }

    fn admit<'a>(&'a self, secret: &'a TokenSecret) -> Pending<'a, Session> {
        let session = self
            .tokens()
            .contains(&hash(&secret.secret))
            .then(|| self.session.clone());
        let message = "this session has ended: open the link that `netctl ui` has printed last";
        Box::pin(async move { session.ok_or_else(|| refusal(StatusCode::UNAUTHORIZED, message)) })
    }
}

pub(crate) fn refusal(status: StatusCode, message: impl Into<String>) -> ClientError {
    ClientError::Refused {
        status: status.as_u16(),
        reason: Reason::Other,
        message: message.into(),
    }
}

fn random() -> String {
    let bytes = generate(&SystemRandom::new()).expect("getrandom(2) does not fail on Linux");
    format!("{:032x}", u128::from_le_bytes(bytes.expose()))
}

fn hash(text: &str) -> Vec<u8> {
    digest(&SHA256, text.as_bytes()).as_ref().to_vec()
}
