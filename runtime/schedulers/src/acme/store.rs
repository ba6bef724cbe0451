//! Reads and writes the masters' secrets that hold the account and the certificates.

use super::certificate;
use crate::instance::Instance;
use axum::http::StatusCode;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use tepui_acme::{Certificate, Error};
use tepui_apps::{ACME_SECRET_PREFIX, Services};
use tepui_core::access::{NAME_BYTES_MAX, check_secret_name};
use tepui_http::cluster;
use tepui_security::certificates::from_pem;
use tepui_security::secrets::{ACME_ACCOUNT, ACME_ACCOUNT_SECRET, List, SET, Set, Value};

/// The route from which load balancers also get their certificates.
const CERTIFICATES: &str = "/security/secrets/certificates";

#[derive(Deserialize)]
struct Entry {
    /// Absent if the secret is missing, or is not a certificate with a key.
    certificate: Option<Pem>,
}

#[derive(Deserialize)]
struct Pem {
    pem: String,
}

/// The name of the secret with a domain's certificate.
pub fn secret_name(domain: &str) -> Result<String, Error> {
    let name = format!("{ACME_SECRET_PREFIX}{domain}");
    if check_secret_name(&name).is_err() {
        let bytes_max = NAME_BYTES_MAX - ACME_SECRET_PREFIX.len();
        return Err(Error::Invalid(format!(
            "an automatic certificate needs a domain of at most {bytes_max} characters. Shorten \
             the domain, or set `tls` to a secret with a certificate"
        )));
    }
    Ok(name)
}

/// The value of the account's secret, if it exists.
pub async fn read_account(instance: &Instance<Services>) -> Result<Option<Value>, Error> {
    let action = format!("read the secret {ACME_ACCOUNT_SECRET}");
    call(instance, &action, ACME_ACCOUNT, None).await
}

/// The stored certificate of a domain. `None` if its secret has no certificate for that domain.
pub async fn read_certificate(
    instance: &Instance<Services>,
    domain: &str,
) -> Result<Option<Certificate>, Error> {
    let name = secret_name(domain)?;
    let action = format!("read the secret {name}");
    let body = serde_json::to_vec(&BTreeMap::from([(&name, 0)])).expect("plain data");
    let mut entries: BTreeMap<String, Entry> =
        call(instance, &action, CERTIFICATES, Some(&body)).await?;
    let Some(stored) = entries.remove(&name).and_then(|entry| entry.certificate) else {
        return Ok(None);
    };
    let chain = from_pem(&stored.pem).unwrap_or_default();
    let parsed = chain
        .first()
        .and_then(|der| certificate::parse(der, domain));
    Ok(parsed.map(|(certificate, _)| certificate))
}

pub async fn write(instance: &Instance<Services>, name: &str, value: &[u8]) -> Result<(), Error> {
    let set = Set {
        name: name.to_owned(),
        value: Value(value.to_vec()),
    };
    let body = serde_json::to_vec(&set).expect("plain data");
    let action = format!("store the secret {name}");
    call::<List>(instance, &action, SET, Some(&body)).await?;
    Ok(())
}

/// Sends a POST with `body`, or else a GET, to the leading master.
async fn call<T: DeserializeOwned>(
    instance: &Instance<Services>,
    action: &str,
    path: &str,
    body: Option<&[u8]>,
) -> Result<T, Error> {
    let failed = |why: String, is_temporary| Error::Secrets {
        action: action.to_owned(),
        why,
        is_temporary,
    };
    let Some(master) = instance.status().master else {
        return Err(failed("no master is connected".into(), true));
    };
    let answer = match body {
        Some(body) => cluster::post(&master, path, body).await,
        None => cluster::get(&master, path).await,
    };
    let answer = answer.map_err(|error| failed(error.to_string(), true))?;
    match answer.status {
        // The decoder's error could quote a key.
        StatusCode::OK => serde_json::from_slice(&answer.body)
            .map_err(|_| failed(format!("{master} sent an invalid response"), false)),
        StatusCode::FORBIDDEN => Err(Error::NotOnMaster),
        status => {
            let why = format!("{master} returned {status}: {}", answer.excerpt().trim());
            Err(failed(why, status.is_server_error()))
        }
    }
}
