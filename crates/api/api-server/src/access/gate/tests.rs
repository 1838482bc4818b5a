use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use api::{Timestamp, Token};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::cache::{CAPACITY, FRESH, RETRY, SWEEP};
use super::*;

/// Managers that know the token of the number 1.
#[derive(Default)]
struct Managers {
    questions: AtomicUsize,
    /// The status with which they refuse all tokens.
    refusal: Mutex<Option<StatusCode>>,
    expires: Option<Timestamp>,
    /// The role of the token; `read` unless given.
    role: Option<AccessRole>,
}

impl Managers {
    fn gate(self: &Arc<Self>, is_on_loopback: bool) -> Gate {
        let managers = self.clone();
        let tokens = Cache::start(Box::new(|_| None), move |secret| {
            managers.questions.fetch_add(1, Ordering::Relaxed);
            let unknown = (secret != numbered(1)).then_some(StatusCode::UNAUTHORIZED);
            let answer = match managers.refusal.lock().unwrap().or(unknown) {
                Some(status) => Err(refusal(status, "refused")),
                None => Ok(Token {
                    name: "ci".to_owned(),
                    role: managers.role.unwrap_or(AccessRole::Read),
                    created: Timestamp(SystemTime::UNIX_EPOCH),
                    expires: managers.expires,
                }),
            };
            Box::pin(async { answer })
        });
        Gate {
            tokens,
            is_on_loopback,
            transport: Transport::Tls,
        }
    }

    fn refuse(&self, status: StatusCode) {
        *self.refusal.lock().unwrap() = Some(status);
    }
}

fn numbered(number: usize) -> TokenSecret {
    let secret = format!("netd_{number:064x}");
    TokenSecret { secret }
}

async fn role(gate: &Gate, number: usize) -> Result<AccessRole, Option<u16>> {
    let role = gate.tokens.token(&numbered(number)).await.map(|it| it.role);
    role.map_err(|it| it.status())
}

#[tokio::test(start_paused = true)]
async fn only_loopback_admits_requests_without_a_token() {
    let managers = Arc::<Managers>::default();
    let valid = numbered(1).secret;
    let (bearer, query) = (format!("bearer {valid}"), format!("/?a=1&token={valid}"));
    let (discover, read) = (Some(AccessRole::Discover), Some(AccessRole::Read));
    for (header, value, uri, on_loopback, elsewhere) in [
        ("authorization", &*bearer, "/", read, read),
        ("x-consul-token", &valid, "/", read, read),
        ("host", "netd.example", &query, read, read),
        ("x-consul-token", "wrong", "/", None, None),
        ("x-consul-token", "", "/?token=", discover, None),
        ("host", "127.0.0.1:2375", "/", discover, None),
        ("host", "[::1]:2375", "/", discover, None),
        ("host", "localhost", "/", discover, None),
        ("host", "localhost.example:2375", "/", None, None),
    ] {
        let mut headers = HeaderMap::new();
        headers.insert(header, value.parse().unwrap());
        for (is_on_loopback, expected) in [(true, on_loopback), (false, elsewhere)] {
            let (gate, uri) = (managers.gate(is_on_loopback), uri.parse().unwrap());
            let role = gate.admit(&headers, &uri).await.map_err(|it| it.status());
            assert_eq!(role, expected.ok_or(Some(401)), "{header}: {value}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_network_without_tls_carries_only_the_roles_that_read_no_specification() {
    use AccessRole::{Discover, Metrics};
    for (transport, is_on_loopback, accepted) in [
        (Transport::Plain, false, &[Metrics, Discover][..]),
        (Transport::Plain, true, &AccessRole::ALL),
        (Transport::Tls, false, &AccessRole::ALL),
        (Transport::Tls, true, &AccessRole::ALL),
    ] {
        for role in AccessRole::ALL {
            let managers = Arc::new(Managers {
                role: Some(role),
                ..Managers::default()
            });
            let gate = Gate {
                transport,
                ..managers.gate(is_on_loopback)
            };
            let answer = gate.token(&numbered(1)).await;
            let answer = answer.map(|(role, _)| role).map_err(|error| error.status());
            let expected = accepted.contains(&role).then_some(role).ok_or(Some(403));
            assert_eq!(answer, expected, "{role:?} at {gate:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_known_token_outlasts_the_managers_but_not_its_revocation() {
    let managers = Arc::<Managers>::default();
    let gate = managers.gate(false);
    assert_eq!(role(&gate, 1).await, Ok(AccessRole::Read));
    managers.refuse(StatusCode::SERVICE_UNAVAILABLE);
    sleep(Duration::from_secs(3600)).await;
    assert_eq!(role(&gate, 1).await, Ok(AccessRole::Read));
    assert_eq!(role(&gate, 2).await, Err(Some(503)));

    managers.refuse(StatusCode::UNAUTHORIZED);
    let begin = Instant::now();
    gate.ended(Some(numbered(1))).await;
    assert!(begin.elapsed() <= RETRY);
    assert_eq!(role(&gate, 1).await, Err(Some(401)));
}

#[tokio::test(start_paused = true)]
async fn an_outage_does_not_bring_back_a_revoked_token() {
    let managers = Arc::<Managers>::default();
    let gate = managers.gate(false);
    assert_eq!(role(&gate, 1).await, Ok(AccessRole::Read));
    managers.refuse(StatusCode::UNAUTHORIZED);
    sleep(2 * SWEEP).await;
    managers.refuse(StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(role(&gate, 1).await, Err(Some(503)));
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_token_needs_no_verdict_of_managers() {
    let managers = Arc::new(Managers {
        expires: Some(Timestamp(SystemTime::UNIX_EPOCH)),
        ..Managers::default()
    });
    assert_eq!(role(&managers.gate(false), 1).await, Err(Some(401)));
}

#[tokio::test(start_paused = true)]
async fn many_requests_cause_few_questions() {
    let managers = Arc::<Managers>::default();
    let gate = managers.gate(false);
    let ask_all = async |numbers: Vec<usize>| {
        let mut requests = JoinSet::new();
        for number in numbers {
            let gate = gate.clone();
            requests.spawn(async move { role(&gate, number).await });
        }
        let roles = requests.join_all().await;
        (roles, managers.questions.swap(0, Ordering::Relaxed))
    };
    let (roles, questions) = ask_all(vec![1; 1000]).await;
    assert_eq!((roles, questions), (vec![Ok(AccessRole::Read); 1000], 1));

    let (roles, questions) = ask_all((2..3 * CAPACITY).collect()).await;
    assert!(questions <= 100, "{questions}");
    assert!(roles.contains(&Err(Some(429))) && roles.iter().all(Result::is_err));
    assert!(gate.tokens.len() <= CAPACITY);
    // The valid one was not displaced.
    managers.refuse(StatusCode::SERVICE_UNAVAILABLE);
    sleep(FRESH).await;
    assert_eq!(role(&gate, 1).await, Ok(AccessRole::Read));
}
