//! Cache of upstream answers and in-flight queries.

use std::collections::HashMap;
use std::mem;
use std::rc::Rc;
use std::time::{Duration, Instant};

use tokio::sync::OnceCell;

/// So many answers are kept, and as many older ones.
const GENERATION: usize = 1024;

/// An upstream answer.
#[derive(Clone, Debug)]
pub(super) struct CachedAnswer {
    pub(super) bytes: Vec<u8>,
    pub(super) at: Instant,
    /// How long it is true.
    pub(super) life: Duration,
}

/// A forwarded query: duplicates wait for the same answer.
pub(super) type Asked = Rc<OnceCell<Option<CachedAnswer>>>;

/// Cached queries by key, in two generations. The old one is dropped when the young one is full;
/// entries used meanwhile are in the young one.
#[derive(Debug, Default)]
pub(super) struct Kept {
    young: HashMap<Box<[u8]>, Asked>,
    old: HashMap<Box<[u8]>, Asked>,
}

impl Kept {
    /// The question, with its answer if there is one that is true at `now`.
    pub(super) fn find(&mut self, key: Box<[u8]>, now: Instant) -> Asked {
        let known = self.young.get(&key).or_else(|| self.old.get(&key));
        let known = known.filter(|asked| is_true(asked, now)).cloned();
        let asked = known.unwrap_or_default();
        if self.young.len() >= GENERATION && !self.young.contains_key(&key) {
            self.old = mem::take(&mut self.young);
        }
        self.young.insert(key, Rc::clone(&asked));
        asked
    }

    /// Evicts an answer that must not be reused.
    pub(super) fn forget(&mut self, key: &[u8], asked: &Asked) {
        for generation in [&mut self.young, &mut self.old] {
            if generation.get(key).is_some_and(|it| Rc::ptr_eq(it, asked)) {
                generation.remove(key);
            }
        }
    }
}

fn is_true(asked: &Asked, now: Instant) -> bool {
    let Some(told) = asked.get() else {
        return true;
    };
    let told = told.as_ref();
    told.is_some_and(|told| now.saturating_duration_since(told.at) < told.life)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: usize) -> Box<[u8]> {
        number.to_be_bytes().into()
    }

    fn tell(asked: &Asked, at: Instant, life: u64) {
        let told = CachedAnswer {
            bytes: Vec::new(),
            at,
            life: Duration::from_secs(life),
        };
        asked.set(Some(told)).unwrap();
    }

    #[test]
    fn an_answer_is_given_again_while_it_is_true() {
        let (mut kept, now) = (Kept::default(), Instant::now());
        let first = kept.find(key(1), now);
        assert!(Rc::ptr_eq(&first, &kept.find(key(1), now)), "asked twice");
        tell(&first, now, 5);
        let after = |seconds| now + Duration::from_secs(seconds);
        assert!(kept.find(key(1), after(4)).initialized());
        assert!(!kept.find(key(1), after(5)).initialized());
        // Not even by those who come a moment later.
        let failed = kept.find(key(2), now);
        failed.set(None).unwrap();
        assert!(!kept.find(key(2), now).initialized());
    }

    #[test]
    fn what_is_forgotten_takes_no_room() {
        let (mut kept, now) = (Kept::default(), Instant::now());
        let first = kept.find(key(1), now);
        tell(&first, now, 0);
        let second = kept.find(key(1), now);
        kept.forget(&key(1), &first);
        assert!(
            Rc::ptr_eq(&second, &kept.find(key(1), now)),
            "not another's"
        );
        kept.forget(&key(1), &second);
        assert!(kept.young.is_empty() && kept.old.is_empty());
    }

    #[test]
    fn room_is_made_for_new_answers_by_those_that_nobody_wants() {
        let (mut kept, now) = (Kept::default(), Instant::now());
        for number in 0..10 * GENERATION {
            let asked = kept.find(key(number), now);
            if !asked.initialized() {
                tell(&asked, now, 60);
            }
            assert!(kept.find(key(0), now).initialized());
        }
        assert!(kept.young.len() + kept.old.len() <= 2 * GENERATION);
        assert!(!kept.find(key(1), now).initialized());
    }
}
