//! Certificates and the TLS port.

use std::io;
use std::sync::Arc;

use proxy::{Certificate, Settings};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, HandshakeKind, RootCertStore, SupportedProtocolVersion, version};
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::rig::{GET, OK, Proxy, Wire, field, get, soon};

#[tokio::test]
async fn a_connection_serves_the_hosts_of_its_certificate() {
    let label = "a.test=PORT, http://www.a.test=PORT, b.test=PORT";
    let (mut proxy, task) = Proxy::with_task(label).await;
    let (good, mut bad) = (
        certificate(&["a.test", "*.a.test"]),
        certificate(&["b.test"]),
    );
    bad.key = "secret nonsense".to_owned();
    let settings = Settings {
        certificates: vec![bad, good.clone()],
        ..Settings::default()
    };
    proxy.configure(settings.clone()).await;
    proxy.configure(settings).await;
    assert_eq!(
        proxy.log(),
        "netd-proxy: the certificate of b.test is not used: its key is not in PEM\n"
    );

    let connector = connector(&good, &version::TLS13, "http/1.1");
    let mut client = Wire(BufReader::new(
        connect(&proxy, &connector, "a.test").await.unwrap(),
    ));
    for host in ["a.test", "www.a.test"] {
        client.write(&get(host, "/")).await;
        assert_eq!(
            field(&task.answer(OK).await, "x-forwarded-proto"),
            Some("https")
        );
        assert_eq!(client.status().await, 200);
    }
    for (host, expected) in [("b.test", 421), ("c.test", 404)] {
        client.write(&get(host, "/")).await;
        assert_eq!(client.status().await, expected);
    }
    for host in ["b.test", "127.0.0.1"] {
        let error = connect(&proxy, &connector, host).await.unwrap_err();
        assert!(error.to_string().contains("UnrecognisedName"), "{error}");
    }
}

#[tokio::test]
async fn sessions_resume_on_any_thread_and_certificates_can_be_replaced() {
    let mut proxy = Proxy::start().await;
    for version in [&version::TLS12, &version::TLS13] {
        let certificate = certificate(&["a.test"]);
        let connector = connector(&certificate, version, "http/1.1");
        proxy
            .configure(Settings {
                certificates: vec![certificate],
                ..Settings::default()
            })
            .await;
        let mut open = Vec::new();
        for expected in [
            HandshakeKind::Full,
            HandshakeKind::Resumed,
            HandshakeKind::Resumed,
        ] {
            let stream = connect(&proxy, &connector, "a.test").await.unwrap();
            assert_eq!(stream.get_ref().1.handshake_kind(), Some(expected));
            let mut client = Wire(BufReader::new(stream));
            client.write(GET).await;
            assert_eq!(client.status().await, 404);
            open.push(client);
        }
    }
}

pub(crate) fn certificate(hosts: &[&str]) -> Certificate {
    let hosts = Vec::from_iter(hosts.iter().map(ToString::to_string));
    let made = rcgen::generate_simple_self_signed(hosts.clone()).unwrap();
    Certificate {
        hosts,
        chain: made.cert.pem(),
        key: made.signing_key.serialize_pem(),
    }
}

pub(crate) fn connector(
    trusted: &Certificate,
    version: &'static SupportedProtocolVersion,
    protocol: &str,
) -> TlsConnector {
    let mut roots = RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_slice(trusted.chain.as_bytes()).unwrap())
        .unwrap();
    #[expect(
        deprecated,
        reason = "netd uses ring, which has no post-quantum key exchange"
    )]
    let provider = rustls::crypto::ring::default_provider();
    let mut config = ClientConfig::builder_with_provider(provider.into())
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![protocol.into()];
    Arc::new(config).into()
}

pub(crate) async fn connect(
    proxy: &Proxy,
    connector: &TlsConnector,
    host: &'static str,
) -> io::Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect(proxy.tls).await?;
    soon(connector.connect(host.try_into().unwrap(), stream)).await
}
