//! Gives load balancers the secrets that contain a certificate and its key.
//!
//! This is the only route that shows secret values to a principal. So it requires a permission that
//! no other pattern includes, and it returns only the PEM blocks of a chain and a key.

use crate::http::master::MasterHttp;
use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use pem::Pem;
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeMap;
use tepui_core::access::{Rights, covers};
use tepui_documents::SyntaxError;
use tepui_process::access::Caller;
use tepui_process::http::refusal::IntoAnswer;
use tepui_process::http::reply::{self, text};
use tepui_security::certificates::{pem_block, to_pem};
use tepui_security::seal::secret_context;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;

/// A `POST` to this path lists secret names, each with the version that the caller already has,
/// or 0. For each secret whose stored version differs, the response has a `version` and either a
/// `certificate` or a `problem`.
pub const PATH: &str = "/security/secrets/certificates";

/// A principal's permissions list the secrets that it may access as name patterns. Only patterns
/// with this prefix grant access to certificates through `PATH`. They cannot be mistaken for
/// ordinary patterns, because secret names contain no colon.
const PERMISSION_PREFIX: &str = "tls:";
const NAMES_MAX: usize = 100;
const VALUE_BYTES_MAX: usize = 64 << 10;

#[derive(Serialize)]
struct Certificate {
    /// The server's certificate, the rest of the chain, and the key.
    pem: String,
    /// Host names in lower case. They may begin with `*.`.
    names: Vec<String>,
    /// `from` and `until` are the start and the end of the certificate's validity, in seconds since
    /// the Unix epoch.
    from: i64,
    until: i64,
}

fn may_read(rights: &Rights, name: &str) -> bool {
    let mut patterns =
        (rights.secrets.iter()).filter_map(|one| one.strip_prefix(PERMISSION_PREFIX));
    !crate::secrets::stays_on_masters(name)
        && (rights.is_admin() || patterns.any(|pattern| covers(pattern, name)))
}

pub async fn serve(
    State(master): State<MasterHttp>,
    caller: Caller,
    head: Parts,
    body: Body,
) -> Result<Response, Response> {
    let wanted: BTreeMap<String, u64> = crate::secrets::read(&master, &head, body).await?;
    if wanted.len() > NAMES_MAX {
        let why = format!("Request at most {NAMES_MAX} secrets at once.");
        return Err(text(StatusCode::BAD_REQUEST, why));
    }
    let access = master.security.access();
    let mut answer = BTreeMap::new();
    let mut given = Vec::new();
    for (name, known) in &wanted {
        let found = match access.secrets.get(name) {
            // Load balancers poll every second, so refusals are not audited.
            _ if !may_read(caller.rights(), name) => {
                let caller = caller.name().unwrap_or_default();
                let fix = format!("tepui principal set {caller} --secrets '{PERMISSION_PREFIX}%'");
                json!({ "version": 0, "problem": format!("{caller} may not read it: {fix}") })
            }
            None => {
                let problem = format!("it does not exist: tepui secret set {name} --file FILE");
                json!({ "version": 0, "problem": problem, "missing": true })
            }
            Some(secret) if secret.version == *known => continue,
            Some(secret) => {
                let value = master.security.unseal(&secret_context(name), &secret.value);
                match read(&value.map_err(IntoAnswer::into_answer)?) {
                    Ok(certificate) => {
                        given.push(name.as_str());
                        json!({ "version": secret.version, "certificate": certificate })
                    }
                    Err(problem) => json!({ "version": secret.version, "problem": problem }),
                }
            }
        };
        answer.insert(name, found);
    }
    if !given.is_empty() {
        caller.record(&format!("Read the certificates {}.", given.join(", ")));
    }
    Ok(reply::json(&answer, None))
}

/// Parses a secret as a certificate chain and a key. Errors never quote the value. The load
/// balancer's TLS library checks that the key matches, because it supports more kinds of keys than
/// ours.
fn read(value: &[u8]) -> Result<Certificate, &'static str> {
    if value.len() > VALUE_BYTES_MAX {
        return Err("it has more than 64 KiB");
    }
    let blocks = blocks(value)?;
    let mut chain = Vec::new();
    let mut keys = Vec::new();
    for block in &blocks {
        match block.tag() {
            "CERTIFICATE" => chain.push(block.contents()),
            "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" => keys.push(block),
            // Ignore all other PEM blocks, such as the parameters that `openssl ecparam` writes
            // before the key.
            _ => {}
        }
    }
    let [key] = keys[..] else {
        return Err("it must contain one private key and its certificate, both as PEM");
    };
    let parsed: Result<Vec<_>, _> = chain
        .iter()
        .map(|der| {
            let parsed = x509_parser::parse_x509_certificate(der);
            parsed.map(|(_, certificate)| certificate)
        })
        .collect();
    let parsed = parsed.map_err(|_| "one of its certificates is invalid")?;
    // Some CAs deliver the chain with the server's certificate last.
    let has_issued = |one: &X509Certificate<'_>| {
        let mut others = parsed.iter().filter(|own| own.subject() != one.subject());
        others.any(|other| other.issuer() == one.subject())
    };
    let first = parsed
        .iter()
        .position(|one| !has_issued(one))
        .ok_or("it contains a key, but no certificate")?;
    let own = &parsed[first];
    let mut ordered = Vec::from_iter(&chain);
    ordered[..=first].reverse();
    Ok(Certificate {
        pem: to_pem(&ordered) + &pem_block(key.tag(), key.contents()),
        names: names(own),
        from: own.validity().not_before.timestamp(),
        until: own.validity().not_after.timestamp(),
    })
}

fn blocks(value: &[u8]) -> Result<Vec<Pem>, &'static str> {
    let text = match tepui_documents::text(value) {
        Ok(text) => text,
        // `openssl pkcs12` writes names between the blocks, in any encoding.
        Err(SyntaxError::NotUtf8 { .. }) => String::from_utf8_lossy(value),
        Err(_) => return Err("it is UTF-32, or damaged or unmarked UTF-16: save it as UTF-8"),
    };
    if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type:") {
        return Err("its key has a password: remove it with `openssl pkey -in KEY`");
    }
    // Pasted text often has blank lines, which the parser would take for the end of headers.
    let text = Vec::from_iter(text.split_whitespace()).join(" ");
    match pem::parse_many(&text) {
        // The parser ignores a last block that is cut off.
        Ok(blocks) if blocks.len() == text.matches("-----BEGIN").count() => Ok(blocks),
        _ => Err("one of its PEM blocks is damaged"),
    }
}

fn names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let listed = certificate.subject_alternative_name().ok().flatten();
    let listed = listed
        .iter()
        .flat_map(|all| &all.value.general_names)
        .filter_map(|name| match name {
            GeneralName::DNSName(name) => Some(*name),
            _ => None,
        });
    let mut names: Vec<&str> = listed.collect();
    // As in OpenSSL, use the common name only if the certificate has no subject alternative names.
    if names.is_empty() {
        let common = certificate.subject().iter_common_name();
        names.extend(common.filter_map(|name| name.as_str().ok()));
    }
    names.into_iter().map(str::to_lowercase).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, DnType, Issuer, KeyPair};

    /// Generates three PEM strings: a server's certificate, the certificate of the CA that issued
    /// it, and the server's private key.
    fn parts() -> [String; 3] {
        let key = KeyPair::generate().unwrap();
        let issuer_key = KeyPair::generate().unwrap();
        let mut issuer = CertificateParams::default();
        issuer.distinguished_name.push(DnType::CommonName, "CA");
        let top = issuer.self_signed(&issuer_key).unwrap();
        let own = CertificateParams::new([String::from("*.Shop.example")]).unwrap();
        let own = own.signed_by(&key, &Issuer::new(issuer, issuer_key));
        [own.unwrap().pem(), top.pem(), key.serialize_pem()]
    }

    #[test]
    fn files_are_read_as_people_save_them() {
        let [own, top, key] = parts();
        let usual = format!("{own}{top}{key}");
        let wide = format!("\u{feff}{usual}");
        let wide = wide.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let texts = [
            format!("{key}{top}{own}"),
            format!("\u{feff}{key}\u{feff}{own}{top}").replace('\n', "\r\n"),
            [&own, &top, &key].map(|part| part.trim_end()).concat(),
            format!("Bag Attributes\n  password: x\n{usual}\n\n"),
            usual.replace('\n', "\n\n"),
            usual.replace('\n', "\u{a0}"),
        ];
        let latin_1 = [&b"friendlyName: gr\xfcn\n"[..], usual.as_bytes()].concat();
        for value in texts
            .map(String::into_bytes)
            .into_iter()
            .chain([wide, latin_1])
        {
            let certificate = read(&value).unwrap();
            assert_eq!(certificate.pem, usual);
            assert_eq!(certificate.names, ["*.shop.example"]);
        }
    }

    #[test]
    fn other_values_are_not_shown() {
        let [own, _, key] = parts();
        let encrypted = key.replace("PRIVATE", "ENCRYPTED PRIVATE");
        for (value, expected) in [
            (String::from("a password"), "one private key"),
            (own.clone(), "one private key"),
            (format!("{own}{key}{key}"), "one private key"),
            (key.clone(), "no certificate"),
            (String::from("-\0-\0"), "unmarked UTF-16"),
            (format!("{key}{}", &own[..100]), "damaged"),
            (key.replace("PRIVATE KEY", "CERTIFICATE") + &key, "invalid"),
            (format!("{own}{encrypted}"), "has a password"),
            (own.repeat(1000) + &key, "64 KiB"),
        ] {
            let problem = read(value.as_bytes()).err().unwrap();
            assert!(problem.contains(expected), "{problem}");
        }
    }

    #[test]
    fn the_right_to_use_a_secret_does_not_show_it() {
        let with = |pattern: &str| Rights {
            secrets: vec![pattern.to_owned()],
            ..Rights::default()
        };
        let allowed = ["%", "shop/%", "tls:blog/%", "tls:shop/%", "tls:%"]
            .map(|pattern| may_read(&with(pattern), "shop/tls"));
        assert_eq!(allowed, [false, false, false, true, true]);
    }
}
