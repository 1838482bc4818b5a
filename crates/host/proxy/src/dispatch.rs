//! Finds a task for a request, and sends it there: the rules for skipping, waiting and repeating.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use http::{Method, Request, Response, StatusCode};
use hyper::body::{Body, Incoming};
use tokio::time;

use crate::activity::Exchange;
use crate::call::Call;
use crate::counters::Meter;
use crate::download::{Download, Stream};
use crate::pool::{Lease, Pool};
use crate::refusal::Refusal;
use crate::shard::{Shard, Target};
use crate::upload::{Relay, Upload};
use crate::{headers, limits};

/// The way of one request to a task.
pub(crate) struct Dispatch<'call> {
    shard: &'call Shard,
    call: &'call Call,
    exchange: &'call Rc<Exchange>,
    target: Rc<Target>,
    /// When the search for a task began.
    started: Instant,
    /// The tasks that have failed this request since its last pause.
    skipped: Vec<Rc<Pool>>,
    pause: Duration,
}

/// A request that a task has. It counts for that task even if the client leaves, since that is how a hung task shows.
struct Attempt {
    meter: Option<Rc<Meter>>,
    started: Instant,
}

/// One of the places for a service's waiting requests.
struct Place(Arc<AtomicUsize>);

impl<'call> Dispatch<'call> {
    pub(crate) fn new(
        shard: &'call Shard,
        call: &'call Call,
        exchange: &'call Rc<Exchange>,
        target: Rc<Target>,
    ) -> Self {
        Self {
            shard,
            call,
            exchange,
            target,
            started: exchange.moved.get(),
            skipped: Vec::new(),
            pause: limits::FIRST_PAUSE,
        }
    }

    pub(crate) async fn run(
        mut self,
        mut request: Request<Upload>,
    ) -> Result<Response<Download>, Refusal> {
        let mut spare = is_repeatable(request.method(), request.body()).then(|| copy(&request));
        loop {
            let (mut lease, pool, mut attempt) = self.acquire().await?;
            if self.target.route.is_h2c {
                self.call.shape_for_h2c(&mut request)?;
            } else {
                self.call.shape_for_http1(&mut request);
            }
            let mut failure = match lease.send(request).await {
                Ok(response) => return self.accept(response, lease, attempt),
                Err(failure) => failure,
            };
            if let Some(unsent) = failure.take_message() {
                request = unsent;
                attempt.meter = None;
                // That a task has closed an idle connection says nothing against it.
                self.skipped.extend((!lease.is_reused).then_some(pool));
            } else if self.exchange.has_client_failed.get() {
                return Err(Refusal::BrokenUpload);
            } else {
                attempt.fail();
                // A malformed answer is an answer.
                let repeated = spare.take().filter(|_| !failure.error().is_parse());
                request = repeated.ok_or(Refusal::BrokenAnswer)?;
                self.skipped.push(pool);
                self.started = Instant::now();
            }
            self.refresh()?;
        }
    }

    /// Tries the tasks until one accepts a connection.
    async fn acquire(&mut self) -> Result<(Lease, Rc<Pool>, Attempt), Refusal> {
        let mut place = None;
        loop {
            let started = Instant::now();
            if started >= self.started + limits::WAIT {
                return Err(self.give_up());
            }
            if let Some(task) = self.target.pick(self.call.client, &self.skipped).cloned() {
                if let Some(lease) = task.pool.lease().await {
                    let meter = Some(task.meter);
                    return Ok((lease, task.pool, Attempt { meter, started }));
                }
                self.skipped.push(task.pool);
            } else {
                place = place.or_else(|| Place::take(&self.target.service.waiting));
                if place.is_none() {
                    return Err(self.give_up());
                }
                Box::pin(self.wait()).await;
                self.skipped.clear();
            }
            self.refresh()?;
        }
    }

    /// Waits for a change of the route. Tasks that refuse connections can recover without one, so they get a pause instead.
    async fn wait(&mut self) {
        let mut deadline = self.started + limits::WAIT;
        if !self.target.tasks.is_empty() {
            deadline = deadline.min(Instant::now() + self.pause);
            self.pause = (self.pause * 2).min(limits::LAST_PAUSE);
        }
        let change = async {
            while matches!(self.call.find(self.shard), Ok(Some(found)) if Rc::ptr_eq(&found, &self.target))
            {
                self.shard.changed.notified().await;
            }
        };
        let _ = time::timeout_at(deadline.into(), change).await;
    }

    fn refresh(&mut self) -> Result<(), Refusal> {
        self.target = self.call.find(self.shard)?.ok_or(Refusal::NoRoute)?;
        self.call.admit(&self.target)
    }

    fn give_up(&self) -> Refusal {
        let (meter, started) = (Some(Rc::clone(&self.target.unserved)), self.started);
        Attempt { meter, started }.fail();
        Refusal::NoTask
    }

    fn accept(
        &self,
        response: Response<Incoming>,
        lease: Lease,
        mut attempt: Attempt,
    ) -> Result<Response<Download>, Refusal> {
        let (mut head, body) = response.into_parts();
        let is_upgrade = head.status == StatusCode::SWITCHING_PROTOCOLS;
        let may_upgrade = self.call.wants_websocket && !self.target.route.is_h2c;
        if headers::has_unknown_coding(&head.headers)
            || is_upgrade && !(may_upgrade && headers::has_websocket_upgrade(&head.headers))
        {
            attempt.fail();
            return Err(Refusal::BrokenAnswer);
        }
        let now = Instant::now();
        self.exchange.moved.set(now);
        let mut meter = attempt.finish(now);
        let is_error = head.status.is_server_error() || headers::has_grpc_error(&head.headers);
        if let Some(meter) = meter.take_if(|_| is_error) {
            meter.count_error(now);
        }
        headers::remove_hop_by_hop(&mut head.headers);
        if is_upgrade {
            headers::set_websocket_upgrade(&mut head.headers);
        }
        let stream = Stream {
            // hyper would answer with the task's version, if that is 1.0.
            body: Relay::new(body, std::mem::take(&mut head.version)),
            exchange: Rc::clone(self.exchange),
            lease: Some(lease),
            meter,
        };
        Ok(Response::from_parts(head, Download::Task(stream)))
    }
}

/// Whether a request that was sent and got no answer may be sent once more.
fn is_repeatable(method: &Method, body: &impl Body) -> bool {
    method.is_idempotent() && body.is_end_stream()
}

fn copy(request: &Request<Upload>) -> Request<Upload> {
    let mut copy = Request::new(Upload::default());
    *copy.method_mut() = request.method().clone();
    *copy.headers_mut() = request.headers().clone();
    copy
}

impl Attempt {
    fn finish(&mut self, now: Instant) -> Option<Rc<Meter>> {
        let meter = self.meter.take()?;
        meter.count_request(now - self.started, now);
        Some(meter)
    }

    fn fail(&mut self) {
        let now = Instant::now();
        if let Some(meter) = self.finish(now) {
            meter.count_error(now);
        }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        if self.meter.is_some() {
            self.finish(Instant::now());
        }
    }
}

impl Place {
    fn take(waiting: &Arc<AtomicUsize>) -> Option<Self> {
        let one_more = |count| (count < limits::WAITING).then_some(count + 1);
        waiting
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, one_more)
            .ok()?;
        Some(Self(Arc::clone(waiting)))
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_idempotent_request_without_a_body_is_repeated() {
        for (method, body, expected) in [
            (Method::GET, "", true),
            (Method::HEAD, "", true),
            (Method::DELETE, "", true),
            (Method::PUT, "", true),
            (Method::PUT, "x", false),
            (Method::GET, "x", false),
            (Method::POST, "", false),
            (Method::PATCH, "", false),
        ] {
            assert_eq!(
                is_repeatable(&method, &body.to_owned()),
                expected,
                "{method} {body}"
            );
        }
    }
}
