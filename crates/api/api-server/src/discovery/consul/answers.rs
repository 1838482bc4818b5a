//! The answers that clients have asked for. Each is computed once for each change, however many requests wait for it.
//!
//! A thread owns them, since an answer about all tasks of a large cluster takes too long for the runtime.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use std::{io, thread};

use api::Catalog;
use catalog::consul::{Answer, Question, View};
use tokio::sync::{mpsc, oneshot, watch};

/// Questions that may wait for the thread.
const QUEUE: usize = 256;
/// More answers than connections, so that only their size can leave no room.
const LIMITS: Limits = Limits {
    answers: 8192,
    bytes: 128 << 20,
};

type Asked = Result<watch::Receiver<Answer>, Unanswered>;

/// The reason why a valid question has no answer.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unanswered {
    /// An empty list instead would make proxies drop all their backends.
    #[error("the catalog is not loaded: see `netctl status` and the log of netd")]
    NotLoaded,
    #[error("too many different answers are being waited for")]
    Full,
}

/// Handle of the thread, which ends with it.
pub(super) struct Answers(mpsc::Sender<Message>);

enum Message {
    Changed,
    Ask(Question, oneshot::Sender<Asked>),
}

impl Answers {
    pub(super) fn start(
        mut catalog: watch::Receiver<Option<Arc<Catalog>>>,
        datacenter: String,
    ) -> io::Result<Self> {
        let (messages, mut received) = mpsc::channel(QUEUE);
        let (mut cache, mut latest) = (Cache::new(datacenter, LIMITS), catalog.clone());
        latest.mark_changed();
        let run = move || {
            while let Some(message) = received.blocking_recv() {
                // Before each question: a change does not wait behind a queue of them.
                if latest.has_changed().unwrap_or(false) {
                    let next = latest.borrow_and_update().clone();
                    cache.update(next.as_deref(), now_ms());
                }
                if let Message::Ask(question, asker) = message {
                    let _ = asker.send(cache.ask(question));
                }
            }
        };
        thread::Builder::new()
            .name("catalog".to_owned())
            .spawn(run)?;
        let weak = messages.downgrade();
        tokio::spawn(async move {
            while catalog.changed().await.is_ok()
                && let Some(messages) = weak.upgrade()
            {
                let _ = messages.send(Message::Changed).await;
            }
        });
        Ok(Self(messages))
    }

    /// The present answer, and its changes. The channel closes when the node leaves its cluster.
    pub(super) async fn ask(&self, question: Question) -> Asked {
        let (asker, answer) = oneshot::channel();
        let _ = self.0.send(Message::Ask(question, asker)).await;
        answer.await.unwrap_or(Err(Unanswered::NotLoaded))
    }
}

fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(0, |it| it.as_millis().try_into().unwrap_or(0))
}

#[derive(Clone, Copy)]
struct Limits {
    answers: usize,
    bytes: usize,
}

/// Answers stay without a waiting request, so that a client that asks again costs nothing.
struct Cache {
    view: View,
    is_loaded: bool,
    answers: BTreeMap<Question, watch::Sender<Answer>>,
    /// The size of all bodies.
    bytes: usize,
    limits: Limits,
}

impl Cache {
    fn new(datacenter: String, limits: Limits) -> Self {
        Self {
            view: View::new(datacenter),
            is_loaded: false,
            answers: BTreeMap::new(),
            bytes: 0,
            limits,
        }
    }

    fn update(&mut self, catalog: Option<&Catalog>, now_ms: u64) {
        self.is_loaded = catalog.is_some();
        let Some(catalog) = catalog else {
            self.answers.clear();
            self.bytes = 0;
            return;
        };
        self.view.update(catalog, now_ms);
        for (question, answer) in self.answers.iter().filter(|(_, it)| !it.is_closed()) {
            refresh(answer, (&self.view, question), &mut self.bytes);
        }
    }

    fn ask(&mut self, question: Question) -> Asked {
        if !self.is_loaded {
            return Err(Unanswered::NotLoaded);
        }
        if let Some(answer) = self.answers.get(&question) {
            refresh(answer, (&self.view, &question), &mut self.bytes);
            let answer = answer.subscribe();
            self.evict();
            return Ok(answer);
        }
        self.evict();
        if self.is_full() {
            return Err(Unanswered::Full);
        }
        let (sender, answer) = watch::channel(Answer::new(&self.view, &question));
        self.bytes += size(&answer.borrow());
        self.answers.insert(question, sender);
        Ok(answer)
    }

    /// Makes room if there is none.
    fn evict(&mut self) {
        if self.is_full() {
            self.answers.retain(|_, it| !it.is_closed());
            self.bytes = self.answers.values().map(|it| size(&it.borrow())).sum();
        }
    }

    fn is_full(&self) -> bool {
        self.answers.len() >= self.limits.answers || self.bytes >= self.limits.bytes
    }
}

fn refresh(
    shared: &watch::Sender<Answer>,
    (view, question): (&View, &Question),
    bytes: &mut usize,
) {
    // On a copy: readers of the channel must not wait for the computation.
    let mut answer = shared.borrow().clone();
    *bytes -= size(&answer);
    let is_changed = answer.refresh(view, question);
    *bytes += size(&answer);
    shared.send_if_modified(|it| {
        *it = answer;
        is_changed
    });
}

fn size(answer: &Answer) -> usize {
    answer.body.as_ref().map_or(0, |it| it.len())
}

#[cfg(test)]
mod tests {
    use api::CatalogNode;
    use catalog::consul::{Query, Subject};

    use super::*;

    #[test]
    fn a_change_wakes_its_own_requests_and_they_share_one_body() {
        let mut cache = Cache::new("dc1".to_owned(), LIMITS);
        assert_eq!(cache.ask(node("a")).err(), Some(Unanswered::NotLoaded));
        cache.update(Some(&nodes(&[])), 1);
        let [first, second, other] =
            [node("a"), node("A"), question("service/b")].map(|it| cache.ask(it).unwrap());
        cache.update(Some(&nodes(&["a"])), 2);
        let woken = [&first, &second, &other].map(|it| it.has_changed().unwrap());
        assert_eq!(woken, [true, true, false]);
        let [first, second] = [first, second].map(|it| it.borrow().body.clone().unwrap());
        assert!(Arc::ptr_eq(&first, &second));
        // Without a waiting request it is computed when it is asked for.
        cache.update(Some(&nodes(&[])), 3);
        assert_eq!(cache.ask(node("a")).unwrap().borrow().index, 3);
        assert_eq!(cache.ask(question("service/b")).unwrap().borrow().index, 1);
        cache.update(None, 4);
        assert!(other.has_changed().is_err());
    }

    #[test]
    fn only_answers_that_are_waited_for_can_fill_the_cache() {
        // Each body is `null`.
        for (answers, bytes) in [(2, 1000), (1000, 8)] {
            let mut cache = Cache::new("dc1".to_owned(), Limits { answers, bytes });
            cache.update(Some(&nodes(&[])), 1);
            let [_first, second] = ["a", "b"].map(|it| cache.ask(node(it)).unwrap());
            assert_eq!(cache.ask(node("c")).err(), Some(Unanswered::Full));
            assert!(cache.ask(node("a")).is_ok());
            drop(second);
            for name in ["c", "d", "e"] {
                assert!(cache.ask(node(name)).is_ok());
            }
            assert_eq!((cache.answers.len(), cache.bytes), (2, 8));
        }
    }

    fn node(name: &str) -> Question {
        question(&format!("node/{name}"))
    }

    fn question(path: &str) -> Question {
        let query = Query::parse(&format!("/v1/catalog/{path}"), &[], ("dc1", "a"));
        let Subject::Indexed(question) = query.unwrap().subject else {
            panic!("{path} has no index");
        };
        question
    }

    fn nodes(names: &[&str]) -> Catalog {
        let node = |name: &&str| CatalogNode {
            version: 0,
            id: (*name).to_owned(),
            name: (*name).to_owned(),
            address: [192, 0, 2, 1].into(),
            labels: BTreeMap::new(),
            is_up: true,
        };
        Catalog {
            nodes: names.iter().map(node).collect(),
            ..Catalog::default()
        }
    }
}
