//! Errors of TLS in plain words.

use std::error::Error;
use std::{io, iter};

use api::ClientError;
use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage};
use rustls::{AlertDescription, CertificateError};

/// The whole message for a request that has failed in TLS. The refusal of a client's certificate comes after the handshake.
pub(super) fn explain(error: &ClientError) -> Option<String> {
    let ClientError::NotAnswering { socket, source } = error else {
        return None;
    };
    let first: &(dyn Error + 'static) = &**source;
    let reason = iter::successors(Some(first), |&cause| cause.source())
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .find_map(reason)?;
    Some(format!(
        "no TLS connection to {}: {reason}",
        socket.display()
    ))
}

fn reason(error: &io::Error) -> Option<String> {
    let text = match error.get_ref()?.downcast_ref::<rustls::Error>() {
        Some(InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        )) => "the server's certificate is from an unknown CA: name the CA's file in NETD_CACERT",
        Some(InvalidCertificate(CertificateError::Other(_))) => {
            "the server's certificate is neither in NETD_CACERT nor a CA's certificate for a server: name a self-signed \
             certificate in NETD_CACERT, or have the CA sign one with CA:FALSE and a subjectAltName"
        }
        Some(InvalidCertificate(
            CertificateError::Expired | CertificateError::ExpiredContext { .. },
        )) => {
            "the server's certificate has expired: install a new one on the node, and restart netd"
        }
        Some(InvalidCertificate(CertificateError::NotValidYetContext { .. })) => {
            "the server's certificate is not valid yet: check this machine's clock"
        }
        Some(InvalidCertificate(CertificateError::NotValidForNameContext { expected, .. })) => {
            return Some(format!(
                "the server's certificate is not for {}: use a name of its subjectAltName, or make a certificate with this name",
                expected.to_str()
            ));
        }
        Some(InvalidMessage(_)) => "the server does not speak TLS: set api_tls on the node",
        Some(AlertReceived(AlertDescription::CertificateRequired)) => {
            "the server needs a client certificate: use a Docker context that has one, with --context"
        }
        Some(AlertReceived(
            AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired,
        )) => "the server refuses the client's certificate: check its CA and its dates",
        Some(other) => return Some(other.to_string()),
        None => return None,
    };
    Some(text.to_owned())
}
