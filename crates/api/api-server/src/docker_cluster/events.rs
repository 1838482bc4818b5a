//! Events of all nodes, as they come.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use api::{Event, Timestamp};
use axum::extract::Request;
use axum::response::Response;
use docker::{EVENT_QUEUE, Parameters, Result, WantedEvents, with_headers};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::places::ANSWERING;
use super::{Cluster, merge};

/// Time between two looks for nodes that have come, or whose connection has broken off.
const LOOK: Duration = Duration::from_secs(1);

/// A node, and the time of the last event that is known of it.
type Follower = (String, Option<Timestamp>);

/// The nodes that a client hears of.
struct Followed {
    /// By their identifiers: `None` while their events arrive, then the time from which they are missing.
    nodes: BTreeMap<String, Option<Timestamp>>,
    /// When the client came, or the moment from which it wants them.
    begin: Timestamp,
}

impl Cluster {
    pub(super) async fn events(&self, request: Request) -> Result<Response> {
        let wanted = WantedEvents::new(&Parameters::of_uri(request.uri()))?;
        let (events, queue) = mpsc::channel(EVENT_QUEUE);
        let since = wanted.since();
        let mut followed = Followed {
            nodes: BTreeMap::new(),
            begin: since.unwrap_or_else(|| SystemTime::now().into()),
        };
        let mut followers = JoinSet::new();
        // The client acts as soon as it is answered, and waits for the events of that.
        self.follow(&mut followers, (&mut followed, since), &events)
            .await;
        let cluster = self.clone();
        tokio::spawn(async move {
            let begin = followed.begin;
            loop {
                tokio::select! {
                    Some(Ok((node, last))) = followers.join_next() => {
                        followed.nodes.insert(node, Some(last.unwrap_or(begin)));
                    }
                    () = sleep(LOOK) => {
                        let all = (&mut followed, Some(begin));
                        cluster.follow(&mut followers, all, &events).await;
                    }
                    () = events.closed() => return,
                }
            }
        });
        Ok(with_headers(wanted.answer(queue)))
    }

    /// Follows the ready nodes that are not followed; new ones from `since` on.
    async fn follow(
        &self,
        followers: &mut JoinSet<Follower>,
        (followed, since): (&mut Followed, Option<Timestamp>),
        events: &mpsc::Sender<Event>,
    ) {
        // They are asked again soon.
        let Ok((ready, _)) = self.nodes().await else {
            return;
        };
        for (node, engine) in ready {
            let last = match followed.nodes.get(&node.id) {
                Some(None) => continue,
                Some(last) => *last,
                None => since,
            };
            let opened = timeout(ANSWERING, engine.client.events(last)).await;
            if let Ok(Ok(stream)) = opened {
                let is_here = Arc::ptr_eq(&engine.client, &self.0.here.client);
                followed.nodes.insert(node.id.clone(), None);
                let node = (node.id, node.name, is_here);
                followers.spawn(forward(stream, node, last, events.clone()));
            }
        }
    }
}

/// Sends a node's events until its connection ends. Managers know the same events of the cluster: those of this node are enough.
async fn forward(
    mut stream: api::Feed<Event>,
    (id, name, is_here): (String, String, bool),
    mut last: Option<Timestamp>,
    events: mpsc::Sender<Event>,
) -> Follower {
    // Events of one millisecond have the same time: only the start of the stream is compared.
    let known = last;
    while let Ok(Some(mut event)) = stream.next().await {
        if known.is_some_and(|known| event.time <= known) {
            continue;
        }
        last = Some(event.time);
        if event.is_shared && !is_here {
            continue;
        }
        if event.kind == "container" {
            event
                .attributes
                .insert(merge::NODE.to_owned(), name.clone());
        }
        if events.send(event).await.is_err() {
            break;
        }
    }
    (id, last)
}
