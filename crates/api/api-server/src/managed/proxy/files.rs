//! Reads certificates and keys as people and CAs save them, and writes them in one form.

use std::time::Duration;

use control::{IssuedCertificate, Time};
use pem::{EncodeConfig, LineEnding, Pem};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

use crate::managed::timestamp;

/// Maximum size of a file in bytes.
const MAX_FILE: usize = 128 * 1024;
/// The time by which the clock of a certificate's issuer may be ahead.
const SKEW: Duration = Duration::from_mins(5);
const CERTIFICATE: &str = "CERTIFICATE";

/// The reason why the proxy cannot use a pair of files. No text has a part of them.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum BadFile {
    #[error("a file with certificates or a key has at most 128 KiB")]
    Large,
    #[error("a block of PEM is damaged: copy the file again")]
    Damaged,
    #[error(
        "the file has no certificate in PEM: convert DER with `openssl x509 -inform der`, and PKCS#12 with `openssl pkcs12 -nodes`"
    )]
    NoCertificate,
    #[error("the file has no private key in PEM: name the key's file with --key")]
    NoKey,
    #[error("the private key is encrypted: decrypt it with `openssl pkey`")]
    Encrypted,
    #[error(
        "the private key is not one of RSA with 2,048 to 4,096 bits, ECDSA with P-256 or P-384, or Ed25519"
    )]
    Algorithm,
    #[error("the key does not match any X.509 v3 certificate in the file")]
    Mismatch,
    #[error(
        "the certificate has no DNS name among its subject alternative names, and clients ignore its common name"
    )]
    NoHosts,
    #[error("the certificate has expired at {0}")]
    Expired(api::Timestamp),
    #[error("the certificate is not valid before {0}")]
    Early(api::Timestamp),
}

/// The DNS names of a certificate, and its stored form. Both texts may be the same, and have their blocks in any order.
pub(super) fn read(
    chain: &str,
    key: &str,
    now: Time,
) -> Result<(Vec<String>, IssuedCertificate), BadFile> {
    let mut chain = certificates(chain)?;
    let (key, der) = private_key(key)?;
    let signer = rustls::crypto::ring::sign::any_supported_type(&der);
    let signer = signer.map_err(|_| BadFile::Algorithm)?;
    let position = chain.iter().position(|block| {
        let alone = vec![CertificateDer::from(block.contents().to_vec())];
        CertifiedKey::new(alone, signer.clone())
            .keys_match()
            .is_ok()
    });
    chain[..=position.ok_or(BadFile::Mismatch)?].rotate_right(1);
    let (_, own) = parse_x509_certificate(chain[0].contents()).map_err(|_| BadFile::Damaged)?;
    let names = own.subject_alternative_name().ok().flatten();
    let mut hosts = Vec::new();
    for name in names.iter().flat_map(|names| &names.value.general_names) {
        if let GeneralName::DNSName(host) = name
            && host.bytes().all(|byte| byte.is_ascii_graphic())
        {
            hosts.push(host.to_ascii_lowercase());
        }
    }
    let not_before = from_seconds(own.validity().not_before.timestamp());
    let not_after = from_seconds(own.validity().not_after.timestamp());
    if hosts.is_empty() {
        return Err(BadFile::NoHosts);
    } else if not_after <= now {
        return Err(BadFile::Expired(timestamp(not_after)));
    } else if not_before > now.after(SKEW) {
        return Err(BadFile::Early(timestamp(not_before)));
    }
    let issued = IssuedCertificate {
        chain: encode(&chain),
        key: encode(&[key]),
        not_before,
        not_after,
    };
    Ok((hosts, issued))
}

/// The certificates of a text without anything else, such as a key. An empty text stays empty.
pub(super) fn roots(text: &str) -> Result<String, BadFile> {
    if text.is_empty() {
        return Ok(String::new());
    }
    Ok(encode(&certificates(text)?))
}

/// The certificates of a text that this module has written.
pub(super) fn decode(text: &str) -> Vec<CertificateDer<'static>> {
    let all = certificates(text).unwrap_or_default().into_iter();
    all.map(|block| block.into_contents().into()).collect()
}

/// A time in seconds since 1970.
pub(super) fn from_seconds(seconds: i64) -> Time {
    Time(0).after(Duration::from_secs(seconds.try_into().unwrap_or(0)))
}

fn certificates(text: &str) -> Result<Vec<Pem>, BadFile> {
    let mut all = blocks(text)?;
    all.retain(|block| block.tag() == CERTIFICATE);
    let is_damaged = |block: &Pem| parse_x509_certificate(block.contents()).is_err();
    if all.iter().any(is_damaged) {
        return Err(BadFile::Damaged);
    } else if all.is_empty() {
        return Err(BadFile::NoCertificate);
    }
    Ok(all)
}

fn private_key(text: &str) -> Result<(Pem, PrivateKeyDer<'static>), BadFile> {
    if text.contains("ENCRYPTED PRIVATE KEY") || text.contains("4,ENCRYPTED") {
        return Err(BadFile::Encrypted);
    }
    let mut all = blocks(text)?.into_iter();
    let block = all.find(|block| block.tag().ends_with("PRIVATE KEY"));
    let block = block.ok_or(BadFile::NoKey)?;
    let bytes = block.contents().to_vec();
    let der = match block.tag() {
        "PRIVATE KEY" => PrivateKeyDer::Pkcs8(bytes.into()),
        "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(bytes.into()),
        "EC PRIVATE KEY" => PrivateKeyDer::Sec1(bytes.into()),
        _ => return Err(BadFile::Algorithm),
    };
    Ok((block, der))
}

fn blocks(text: &str) -> Result<Vec<Pem>, BadFile> {
    if text.len() > MAX_FILE {
        return Err(BadFile::Large);
    }
    // PEM is ASCII, so this also removes byte order marks, and the zeros of UTF-16.
    let ascii = text.replace(|letter: char| !letter.is_ascii() || letter == '\0', "");
    let lines = ascii.split(['\r', '\n']).map(str::trim);
    let text = Vec::from_iter(lines.filter(|line| !line.is_empty())).join("\n");
    let all = pem::parse_many(&text).map_err(|_| BadFile::Damaged)?;
    // The parser skips a block without its end.
    if all.len() != text.matches("-----BEGIN ").count() {
        return Err(BadFile::Damaged);
    }
    Ok(all)
}

fn encode(blocks: &[Pem]) -> String {
    let config = EncodeConfig::new().set_line_ending(LineEnding::LF);
    let all = blocks.iter();
    all.map(|block| pem::encode_config(block, config)).collect()
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    /// A day in 2027.
    const NOW: Time = Time(1_800_000_000_000);

    fn pair(names: &[&str], years: (i32, i32)) -> (String, String) {
        let names = Vec::from_iter(names.iter().map(ToString::to_string));
        let (mut params, key) = (
            CertificateParams::new(names).unwrap(),
            KeyPair::generate().unwrap(),
        );
        params.not_before = date_time_ymd(years.0, 1, 1);
        params.not_after = date_time_ymd(years.1, 1, 1);
        (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
    }

    #[test]
    fn files_as_people_save_them_have_one_form() {
        let (own, key) = pair(&["A.test", "*.b.test", "192.0.2.1"], (2020, 2040));
        let (issuer, _) = pair(&["ca.test"], (2020, 2040));
        let expected = read(&format!("{own}{issuer}"), &key, NOW).unwrap();
        assert_eq!(expected.0, ["a.test", "*.b.test"]);
        let all = format!("{key}{own}{issuer}");
        for text in [
            format!("\u{feff}{}", all.replace('\n', "\r\n")),
            format!("Bag Attributes\n  name: é\n{issuer}{own}{key}\nthe end"),
            format!("{}{}{key}", own.trim(), issuer.trim()),
            all.replace('\n', " \n\n    "),
            all.chars().flat_map(|letter| [letter, '\0']).collect(),
        ] {
            assert_eq!(read(&text, &text, NOW).as_ref(), Ok(&expected));
        }
        assert_eq!(roots(&all), Ok(expected.1.chain));
    }

    #[test]
    fn unusable_files_are_refused_with_their_fault() {
        let (own, key) = pair(&["a.test"], (2020, 2040));
        let encrypted = key.replace("PRIVATE", "ENCRYPTED PRIVATE");
        for ((chain, key), expected) in [
            ((String::new(), key.clone()), "no certificate"),
            ((own[..200].to_owned(), key.clone()), "damaged"),
            (("a".repeat(MAX_FILE + 1), key), "128 KiB"),
            ((own.clone(), own.clone()), "no private key"),
            ((own.clone(), encrypted), "is encrypted"),
            ((own, pair(&["a.test"], (2020, 2040)).1), "does not match"),
            (pair(&["192.0.2.1"], (2020, 2040)), "no DNS name"),
            (pair(&["a.test"], (2020, 2021)), "expired at 2021-01-01"),
            (pair(&["a.test"], (2039, 2040)), "not valid before 2039"),
        ] {
            let error = read(&chain, &key, NOW).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
