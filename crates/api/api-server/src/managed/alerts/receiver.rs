//! One request to a receiver. No error has a part of the URL, or of the answer, which may repeat the URL.

use std::error::Error;
use std::time::Duration;

use control::{Alert, Secret, State};
use reqwest::redirect::Policy;
use reqwest::{RequestBuilder, Url};

use super::message::{Message, Request};

/// Time for a receiver to answer.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A failed attempt.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Failure {
    pub(super) text: String,
    /// The pause that the receiver has asked for.
    pub(super) retry_after: Duration,
}

impl From<String> for Failure {
    fn from(text: String) -> Self {
        Self {
            text,
            retry_after: Duration::ZERO,
        }
    }
}

/// It has no `Debug`, so that no log can have the URL.
pub(super) struct Receiver(Url);

/// Sends a message in the alert's format. A heartbeat has no use for the message.
pub(super) async fn deliver(
    state: &State,
    alert: &Alert,
    message: &Message,
) -> Result<(), Failure> {
    let secret = state.get::<Secret>(alert.url_secret);
    let secret = secret.ok_or_else(|| "the secret with the URL is missing".to_owned())?;
    let request = alert
        .messages()
        .map(|settings| message.render(settings.format));
    Receiver::of(secret)?.send(request, TIMEOUT).await
}

impl Receiver {
    pub(super) fn of(secret: &Secret) -> Result<Self, String> {
        Self::parse(&secret.spec.data).ok_or_else(|| {
            format!(
                "secret {} has to contain one URL that begins with https:// or http://, and nothing else",
                secret.spec.name
            )
        })
    }

    fn parse(data: &[u8]) -> Option<Self> {
        let (text, ..) = encoding_rs::UTF_8.decode(data);
        let text = text.trim();
        let is_text = |letter: char| {
            !letter.is_whitespace() && !letter.is_control() && letter != char::REPLACEMENT_CHARACTER
        };
        let url = Url::parse(text)
            .ok()
            .filter(|_| text.chars().all(is_text))?;
        ["http", "https"]
            .contains(&url.scheme())
            .then_some(Self(url))
    }

    /// Posts a request, or gets the URL without one.
    async fn send(&self, request: Option<Request>, timeout: Duration) -> Result<(), Failure> {
        let prepared = self.prepare(request).await?.timeout(timeout);
        let response = prepared.send().await.map_err(|error| {
            if error.is_timeout() {
                return format!(
                    "the receiver has not answered within {} s",
                    timeout.as_secs()
                );
            }
            format!(
                "the receiver cannot be reached: {}",
                self.cause(&error.without_url())
            )
        })?;
        let status = response.status();
        if status.is_success() {
            return Ok(());
        }
        let advice = if status.is_redirection() {
            ", and netd follows no redirect: store the final URL"
        } else {
            ""
        };
        Err(Failure {
            text: format!("the receiver has answered {status}{advice}"),
            retry_after: images::outside::retry_after(&response).unwrap_or_default(),
        })
    }

    async fn prepare(&self, request: Option<Request>) -> Result<RequestBuilder, String> {
        // This reads the host's certificates, so a new CA needs no restart.
        let building = tokio::task::spawn_blocking(|| {
            let builder = images::outside::client_builder().map_err(|error| error.to_string())?;
            let client = builder.redirect(Policy::none()).build();
            client.map_err(|error| error.to_string())
        });
        let client = building.await.map_err(|error| error.to_string())??;
        let Some(Request { headers, body }) = request else {
            return Ok(client.get(self.0.clone()));
        };
        let post = client.post(self.0.clone()).body(body);
        let headers = headers.into_iter();
        Ok(headers.fold(post, |post, (name, value)| post.header(name, value)))
    }

    /// The innermost error. One about a certificate may have the name of the host.
    fn cause(&self, error: &(dyn Error + 'static)) -> String {
        let chain = std::iter::successors(Some(error), |outer| (*outer).source());
        let text = chain.last().map(ToString::to_string).unwrap_or_default();
        if text.contains(self.0.host_str().unwrap_or_default()) {
            return "its certificate or its address does not match the URL".to_owned();
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    /// The result of a request to a receiver with this answer, or with none.
    async fn attempt(answer: Option<&str>) -> Result<(), Failure> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/hooks/swordfish", listener.local_addr().unwrap());
        let serving = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            assert!(stream.read(&mut [0; 1024]).await.unwrap() > 0);
            if let Some(answer) = answer {
                let answer = format!("HTTP/1.1 {answer}\r\nContent-Length: 9\r\n\r\nswordfish");
                stream.write_all(answer.as_bytes()).await.unwrap();
            }
            std::future::pending().await
        };
        let timeout = answer.map_or(Duration::from_secs(1), |_| Duration::from_mins(1));
        let receiver = Receiver::parse(url.as_bytes()).unwrap();
        tokio::select! {
            result = receiver.send(None, timeout) => result,
            never = serving => never,
        }
    }

    #[tokio::test]
    async fn only_a_success_counts_and_no_error_has_the_url() {
        assert_eq!(attempt(Some("202 Accepted")).await, Ok(()));
        for (answer, text, pause) in [
            (
                Some("500 swordfish"),
                "answered 500 Internal Server Error",
                0,
            ),
            (Some("429 Slow\r\nRetry-After: 7"), "answered 429", 7),
            (Some("302 Found\r\nLocation: /swordfish"), "no redirect", 0),
            (Some("swordfish"), "cannot be reached", 0),
            (None, "not answered within 1 s", 0),
        ] {
            let failure = attempt(answer).await.unwrap_err();
            assert!(failure.text.contains(text), "{failure:?}");
            assert!(!failure.text.contains("swordfish") && !failure.text.contains("127.0.0.1"));
            assert_eq!(failure.retry_after.as_secs(), pause);
        }
    }

    #[test]
    fn a_secret_has_one_url_as_editors_save_it() {
        let url = |data: &[u8]| Receiver::parse(data).map(|receiver| receiver.0.to_string());
        let utf16 = "\u{feff}https://a.test/x\r\n".encode_utf16();
        let utf16 = Vec::from_iter(utf16.flat_map(u16::to_le_bytes));
        let marked = "\u{feff}https://a.test/x\r\n".as_bytes();
        for data in [b"https://a.test/x\n", marked, &utf16] {
            assert_eq!(url(data).as_deref(), Some("https://a.test/x"));
        }
        let two = b"https://a.test/x\nhttps://a.test/y";
        for data in [
            &b""[..],
            b"a.test/x",
            b"file:///etc/passwd",
            two,
            b"https://a.test/\xff",
        ] {
            assert_eq!(url(data), None);
        }
    }
}
