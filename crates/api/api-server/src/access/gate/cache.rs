//! Verdicts of managers about tokens. Requests with the same token share one question, and unknown tokens take turns.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, SystemTime};

use api::{ClientError, Pending, Token, TokenSecret};
use axum::http::StatusCode;
use model::chain;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::access::refusal;
use crate::managed::token::{INVALID, hash, is_well_formed};

/// Age at which a verdict is checked again.
pub(super) const FRESH: Duration = Duration::from_secs(2);
/// Timeout for a valid token's next verdict, and for a first one.
const RECHECK: Duration = Duration::from_secs(2);
const FIRST_CHECK: Duration = Duration::from_secs(5);
/// Time until managers that have not answered are asked about a valid token again: each attempt delays its requests.
pub(super) const RETRY: Duration = Duration::from_secs(5);
/// Interval at which valid tokens are checked without a request. Otherwise one that was revoked long ago would be valid
/// again while no manager answers.
pub(super) const SWEEP: Duration = Duration::from_secs(10);
/// Time between two questions about unknown tokens, and the longest wait for a turn.
const TURN: Duration = Duration::from_millis(20);
const QUEUE: Duration = Duration::from_secs(2);
/// Most entries: several times the tokens of a cluster.
pub(super) const CAPACITY: usize = 4096;

type Ask = Box<dyn Fn(TokenSecret) -> Pending<'static, Token> + Send + Sync>;
type Fallback = Box<dyn Fn(&TokenSecret) -> Option<Token> + Send + Sync>;
/// Locked while managers are asked.
type SharedEntry = Arc<tokio::sync::Mutex<Entry>>;

pub(super) struct Cache {
    ask: Ask,
    /// For new tokens, while no manager answers.
    fallback: Fallback,
    /// By the hash of the secret. Locked only to look one up.
    entries: Mutex<BTreeMap<[u8; 32], SharedEntry>>,
    next_turn: Mutex<Instant>,
}

struct Entry {
    secret: TokenSecret,
    /// The token, or the status and message of its refusal.
    verdict: Result<Token, (StatusCode, String)>,
    until: Instant,
}

impl Cache {
    pub(super) fn start(
        fallback: Fallback,
        ask: impl Fn(TokenSecret) -> Pending<'static, Token> + Send + Sync + 'static,
    ) -> Arc<Self> {
        let cache = Arc::new(Self {
            ask: Box::new(ask),
            fallback,
            entries: Mutex::default(),
            next_turn: Mutex::new(Instant::now()),
        });
        tokio::spawn(sweep(Arc::downgrade(&cache)));
        cache
    }

    pub(super) async fn token(&self, secret: &TokenSecret) -> Result<Token, ClientError> {
        Ok(self.check(secret).await?.0)
    }

    /// Returns when a token is not valid any more.
    pub(super) async fn ended(&self, secret: &TokenSecret) {
        while let Ok((_, until)) = self.check(secret).await {
            sleep_until(until).await;
        }
    }

    /// A valid token, and the time at which that may change.
    async fn check(&self, secret: &TokenSecret) -> Result<(Token, Instant), ClientError> {
        let invalid = || refusal(StatusCode::UNAUTHORIZED, INVALID);
        if !is_well_formed(secret) {
            return Err(invalid());
        }
        let entry = self.entry(secret);
        let mut entry = entry.lock().await;
        self.refresh(&mut entry).await;
        let token = entry.verdict.as_ref();
        let token = token.map_err(|(status, message)| refusal(*status, message))?;
        let left = match token.expires {
            Some(end) => end.0.duration_since(SystemTime::now()),
            None => Ok(RETRY),
        };
        let left = left.map_err(|_| invalid())?.min(RETRY);
        Ok((token.clone(), entry.until.min(Instant::now() + left)))
    }

    fn entry(&self, secret: &TokenSecret) -> SharedEntry {
        let mut entries = lock(&self.entries);
        let key = hash(secret);
        if entries.len() >= CAPACITY && !entries.contains_key(&key) {
            // The rest is bounded by the listener's connections and the cluster's tokens.
            let is_used = |it: &SharedEntry| Arc::strong_count(it) > 1;
            let is_valid = |it: &SharedEntry| it.try_lock().is_ok_and(|it| it.verdict.is_ok());
            entries.retain(|_, it| is_used(it) || is_valid(it));
        }
        let unknown = || Entry {
            secret: secret.clone(),
            verdict: Err((StatusCode::UNAUTHORIZED, INVALID.to_owned())),
            until: Instant::now(),
        };
        let entry = entries.entry(key);
        entry.or_insert_with(|| Arc::new(unknown().into())).clone()
    }

    async fn refresh(&self, entry: &mut Entry) {
        if entry.until > Instant::now() {
            return;
        }
        let is_valid = entry.verdict.is_ok();
        if !is_valid {
            let Some(turn) = self.take_turn() else {
                let message = "too many unknown tokens are being checked: try again";
                entry.verdict = Err((StatusCode::TOO_MANY_REQUESTS, message.to_owned()));
                return;
            };
            sleep_until(turn).await;
        }
        let limit = if is_valid { RECHECK } else { FIRST_CHECK };
        let answer = match timeout(limit, (self.ask)(entry.secret.clone())).await {
            Ok(Ok(token)) => Ok(Ok(token)),
            Ok(Err(error)) if error.status() == Some(StatusCode::UNAUTHORIZED.as_u16()) => {
                Ok(Err((StatusCode::UNAUTHORIZED, INVALID.to_owned())))
            }
            Ok(Err(error)) => Err(chain(&error)),
            Err(_) => Err("no manager answers".to_owned()),
        };
        entry.until = Instant::now() + FRESH;
        match answer {
            Ok(verdict) => entry.verdict = verdict,
            Err(_) if is_valid => entry.until = Instant::now() + RETRY,
            Err(reason) => {
                let message = format!("the token cannot be checked: {reason}");
                entry.verdict = (self.fallback)(&entry.secret)
                    .ok_or((StatusCode::SERVICE_UNAVAILABLE, message));
            }
        }
    }

    fn take_turn(&self) -> Option<Instant> {
        let (mut next, now) = (lock(&self.next_turn), Instant::now());
        let turn = Some(now.max(*next)).filter(|it| *it < now + QUEUE)?;
        *next = turn + TURN;
        Some(turn)
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        lock(&self.entries).len()
    }
}

async fn sweep(cache: Weak<Cache>) {
    loop {
        sleep(SWEEP).await;
        let Some(cache) = cache.upgrade() else {
            return;
        };
        let is_valid = |it: &&SharedEntry| it.try_lock().is_ok_and(|it| it.verdict.is_ok());
        let valid: Vec<_> = lock(&cache.entries)
            .values()
            .filter(is_valid)
            .cloned()
            .collect();
        for entry in valid {
            cache.refresh(&mut *entry.lock().await).await;
        }
    }
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Cache")
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
