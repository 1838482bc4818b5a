//! The conversations with a CA (RFC 8555 and 9773). Proxies answer its challenges from the account's thumbprint alone.

use std::error::Error as StdError;
use std::sync::Arc;
use std::time::Duration;

use control::certificates::{self, Advice, Failure, FailureKind, Work};
use control::{AcmeAccount, AcmeOrder, AcmeSettings, Certificate, Draft, State};
use instant_acme::{
    Account, AuthorizationStatus, CertificateIdentifier, ChallengeStatus, ChallengeType, Error,
    Identifier, NewAccount, NewOrder, Order, OrderStatus, Problem,
};
use model::Id;
use raft::Manager;
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use tokio::time::{sleep, timeout};
use tracing::info;

use super::files;
use super::transport::Transport;

/// Time for one piece of work. A later attempt resumes an unfinished order.
const TIMEOUT: Duration = Duration::from_mins(5);
/// The pauses between two looks at an order double between these, unless the CA asks for more.
const FIRST_POLL: Duration = Duration::from_millis(500);
const LONGEST_POLL: Duration = Duration::from_secs(8);

/// One piece of work.
struct Conversation<'a> {
    manager: &'a Manager,
    /// The state in which it has begun.
    state: &'a State,
    acme: &'a AcmeSettings,
    transport: Transport,
}

/// Does a piece of work, and records its success.
pub(super) async fn execute(manager: &Manager, state: &State, work: Work) -> Result<(), Failure> {
    let Some(acme) = certificates::acme(state) else {
        return Ok(());
    };
    let transport = Transport::new(&acme.root).await;
    let conversation = Conversation {
        manager,
        state,
        acme,
        transport: transport.map_err(|error| describe(&error, Duration::ZERO))?,
    };
    let talking = async {
        match work {
            Work::Register => conversation.register().await,
            Work::Order(id) => conversation.order(id).await,
            Work::Inquire(id) => conversation.inquire(id).await,
        }
    };
    let result = timeout(TIMEOUT, talking).await;
    let result = result.unwrap_or(Err(Error::Timeout(None)));
    result.map_err(|error| describe(&error, conversation.transport.retry_after()))
}

impl Conversation<'_> {
    async fn register(&self) -> Result<(), Error> {
        let mailto = format!("mailto:{}", self.acme.email);
        let contact = Vec::from_iter((!self.acme.email.is_empty()).then_some(mailto.as_str()));
        let new = NewAccount {
            contact: &contact,
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let builder = Account::builder_with_http(Box::new(self.transport.clone()));
        let creating = builder.create(&new, self.acme.directory.clone(), None);
        let (account, credentials) = creating.await?;
        let credentials = serde_json::to_string(&credentials)?;
        let thumbprint = account.key_thumbprint();
        self.record(|draft| certificates::note_account(draft, self.state, &credentials, thumbprint))
            .await
    }

    async fn order(&self, id: Id) -> Result<(), Error> {
        let (certificate, account) = (self.certificate(id)?, self.account().await?);
        let (mut order, key) = match &certificate.renewal.order {
            Some(stored) => (account.order(stored.url.clone()).await?, stored.key.clone()),
            None => {
                let order = self.begin(&account, &certificate).await?;
                let stored = AcmeOrder {
                    url: order.url().to_owned(),
                    key: KeyPair::generate().map_err(other)?.serialize_pem(),
                    failures: 0,
                };
                let storing =
                    self.record(|draft| certificates::note_order(draft, self.state, id, &stored));
                if !storing.await? {
                    return Ok(());
                }
                (order, stored.key)
            }
        };
        let request = signing_request(&certificate.name, &key).map_err(other)?;
        let chain = self.complete(&mut order, &request).await?;
        let (hosts, issued) = files::read(&chain, &key, self.manager.now())
            .map_err(|error| refusal(format!("the issued certificate is unusable: {error}")))?;
        if !hosts.contains(&certificate.name) {
            return Err(refusal("the issued certificate lacks the host".to_owned()));
        }
        self.record(|draft| certificates::note_issued(draft, self.state, id, &issued))
            .await?;
        info!(host = certificate.name, "certificate issued");
        Ok(())
    }

    /// A new order. One that names the certificate which it replaces is exempt from rate limits.
    async fn begin(&self, account: &Account, certificate: &Certificate) -> Result<Order, Error> {
        let hosts = [Identifier::Dns(certificate.name.clone())];
        // The CA may lack ARI, or know another replacement or account.
        if let Some(former) = self.identifier(certificate)
            && let Ok(order) = account
                .new_order(&NewOrder::new(&hosts).replaces(former))
                .await
        {
            return Ok(order);
        }
        account.new_order(&NewOrder::new(&hosts)).await
    }

    /// Takes an order from any of its states to its chain.
    async fn complete(&self, order: &mut Order, request: &[u8]) -> Result<String, Error> {
        let (mut pause, mut is_answered) = (FIRST_POLL, false);
        loop {
            let status = order.state().status;
            match status {
                OrderStatus::Pending if !is_answered => {
                    // The validation that a former leader has begun may end just now.
                    if let Err(error) = answer_challenges(order).await
                        && order.refresh().await?.status == OrderStatus::Pending
                    {
                        return Err(error);
                    }
                    is_answered = true;
                }
                OrderStatus::Pending | OrderStatus::Processing => {}
                OrderStatus::Ready => order.finalize_csr(request).await?,
                OrderStatus::Valid => {
                    let chain = order.certificate().await?;
                    return chain.ok_or(Error::Str("the certificate of a valid order"));
                }
                OrderStatus::Invalid => return Err(reason(order).await),
            }
            sleep(pause.max(self.transport.retry_after().min(TIMEOUT))).await;
            pause = LONGEST_POLL.min(pause * 2);
            order.refresh().await?;
        }
    }

    async fn inquire(&self, id: Id) -> Result<(), Error> {
        let certificate = self.certificate(id)?;
        let advice = match self.identifier(&certificate) {
            Some(identifier) => advice(&self.account().await?, &identifier).await?,
            None => Advice::Unsupported,
        };
        self.record(|draft| certificates::note_advice(draft, self.state, id, advice))
            .await
    }

    async fn account(&self) -> Result<Account, Error> {
        let stored = self.state.all::<AcmeAccount>().next();
        let credentials = &stored.ok_or(Error::Str("the account"))?.credentials;
        // The parser's error could quote the key.
        let credentials = serde_json::from_str(credentials).map_err(|_| Error::KeyRejected)?;
        let builder = Account::builder_with_http(Box::new(self.transport.clone()));
        builder.from_credentials(credentials).await
    }

    fn certificate(&self, id: Id) -> Result<Arc<Certificate>, Error> {
        self.state.existing::<Certificate>(id).map_err(other)
    }

    /// The CA's name for a certificate that it has issued.
    fn identifier(&self, certificate: &Certificate) -> Option<CertificateIdentifier<'static>> {
        let issued = certificate.issued.as_ref();
        let issued = issued.filter(|_| certificate.directory == self.acme.directory)?;
        CertificateIdentifier::try_from(files::decode(&issued.chain).first()?).ok()
    }

    async fn record<T>(&self, note: impl Fn(&mut Draft) -> T) -> Result<T, Error> {
        let recording = self.manager.command(|draft| Ok(note(draft)));
        recording.await.map_err(other)
    }
}

async fn answer_challenges(order: &mut Order) -> Result<(), Error> {
    let mut all = order.authorizations();
    while let Some(authorization) = all.next().await {
        let mut authorization = authorization?;
        if authorization.status != AuthorizationStatus::Pending {
            continue;
        }
        let Some(mut challenge) = authorization.challenge(ChallengeType::Http01) else {
            return Err(refusal("no HTTP-01 challenge is offered".to_owned()));
        };
        if challenge.status == ChallengeStatus::Pending {
            challenge.set_ready().await?;
        }
    }
    Ok(())
}

/// The error of an invalid order. That of a challenge says more than the order's own.
async fn reason(order: &mut Order) -> Error {
    let general = order.state().error.clone();
    let mut all = order.authorizations();
    while let Some(Ok(authorization)) = all.next().await {
        let mut challenges = authorization.challenges.iter();
        if let Some(problem) = challenges.find_map(|challenge| challenge.error.clone()) {
            return Error::Api(problem);
        }
    }
    general.map_or_else(|| refusal("the order is invalid".to_owned()), Error::Api)
}

async fn advice(
    account: &Account,
    identifier: &CertificateIdentifier<'_>,
) -> Result<Advice, Error> {
    let answer = account.renewal_info(identifier).await;
    if matches!(answer, Err(Error::Unsupported(_))) {
        return Ok(Advice::Unsupported);
    }
    let (info, retry_after) = answer?;
    Ok(Advice::Window {
        start: files::from_seconds(info.suggested_window.start.unix_timestamp()),
        end: files::from_seconds(info.suggested_window.end.unix_timestamp()),
        retry_after,
    })
}

fn signing_request(host: &str, key: &str) -> Result<Vec<u8>, rcgen::Error> {
    let mut params = CertificateParams::new(vec![host.to_owned()])?;
    params.distinguished_name = DistinguishedName::new();
    let request = params.serialize_request(&KeyPair::from_pem(key)?)?;
    Ok(request.der().to_vec())
}

fn other(error: impl StdError + Send + Sync + 'static) -> Error {
    Error::Other(Box::new(error))
}

/// An error that ends the order.
fn refusal(detail: String) -> Error {
    Error::Api(Problem {
        r#type: None,
        detail: Some(detail),
        status: None,
        subproblems: Vec::new(),
    })
}

fn describe(error: &Error, retry_after: Duration) -> Failure {
    let (kind, text) = if let Error::Api(problem) = error {
        let code = problem.r#type.as_deref().unwrap_or_default();
        let code = code.trim_start_matches("urn:ietf:params:acme:error:");
        let kind = match code {
            "accountDoesNotExist" => FailureKind::UnknownAccount,
            "badNonce" | "rateLimited" | "serverInternal" => FailureKind::Transient,
            _ => FailureKind::Refused,
        };
        let details = problem.subproblems.iter().map(|part| &part.detail);
        let details = [&problem.detail].into_iter().chain(details).flatten();
        let parts = [code].into_iter().chain(details.map(String::as_str));
        (
            kind,
            Vec::from_iter(parts.filter(|part| !part.is_empty())).join(": "),
        )
    } else if let Error::Json(_) = error {
        let text = "the answer is not one of ACME: check the URL in `netctl proxy inspect`";
        (FailureKind::Transient, text.to_owned())
    } else {
        let outermost: &(dyn StdError + 'static) = error;
        let chain = std::iter::successors(Some(outermost), |outer| (*outer).source());
        let mut parts = Vec::from_iter(chain.map(ToString::to_string));
        parts.dedup();
        (FailureKind::Transient, parts.join(": "))
    };
    Failure {
        kind,
        text,
        retry_after,
    }
}
