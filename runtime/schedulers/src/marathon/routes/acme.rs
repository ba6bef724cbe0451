//! `/v2/acme`: the CA from which domains get their certificates. Marathon has no such path.

use super::call::{Answer, Call};
use crate::marathon::error::Error;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use tepui_acme::{self as acme, Enrollment};
use tepui_api::schedulers::Report;
use tepui_api::schedulers::network::Account;
use tepui_formats::marathon::read::Problems;
use tepui_services::{Acme, RoutingRequest};

const KEYS: [&str; 5] = [
    "agreeToTerms",
    "directory",
    "email",
    "trustedRoots",
    "skipSelfCheck",
];

fn describe(acme: Option<&Acme>) -> Response {
    let account = Account {
        enabled: acme.is_some(),
        directory: acme.map(|acme| acme.directory.clone()),
        email: acme.and_then(|acme| acme.email.clone()),
        skip_self_check: Some(acme.is_some_and(|acme| acme.skips_self_check)),
    };
    super::call::json(account.to_json())
}

fn read_enrollment(body: &Value) -> Result<Enrollment, tepui_formats::marathon::Error> {
    let problems = Problems::default();
    let root = problems.root(body);
    // After a typo in `directory`, the account would be created at the default CA.
    for (key, field) in root.entries() {
        if !KEYS.contains(&key) {
            field.invalid(format!("is unknown. The fields are {}", KEYS.join(", ")));
        }
    }
    let flag = |key: &str| {
        let field = root.at(key);
        if !field.is_missing() && !field.value().is_boolean() {
            field.invalid("must be true or false");
        }
        field.value().as_bool().unwrap_or(false)
    };
    let enrollment = Enrollment {
        agrees_to_terms: flag("agreeToTerms"),
        directory: root.at("directory").string(),
        email: root.at("email").string(),
        trusted_roots: root.at("trustedRoots").string(),
        skips_self_check: flag("skipSelfCheck"),
    };
    problems.or(enrollment)
}

fn refusal(error: acme::Error) -> Error {
    let message = format!("Cannot enable ACME: {error}.");
    let status = match error {
        // `tepui acme enable` finds this detail by its path, and then asks for the agreement.
        acme::Error::NoAgreement(terms) => {
            let why = format!("The CA requires agreement to its terms: {terms}");
            let mut error = Error::invalid_at("/agreeToTerms", why);
            error.body["message"] = json!(message);
            return error;
        }
        acme::Error::Unavailable(why) => return crate::node::unavailable(&why).into(),
        acme::Error::Rejected(why) => return why.into(),
        acme::Error::Secrets {
            is_temporary: true, ..
        } => StatusCode::SERVICE_UNAVAILABLE,
        // Also for a failure of the CA, because clients take a 5xx for a dead scheduler.
        _ => StatusCode::UNPROCESSABLE_ENTITY,
    };
    Error::new(status, message)
}

pub async fn show(call: &Call) -> Answer {
    let acme = call.read(|services, _| services.acme().cloned()).await?;
    Ok(describe(acme.as_ref()))
}

pub async fn enable(call: &Call) -> Answer {
    call.require_cluster_change("enable ACME")?;
    if tepui_http::secure::is_trial() {
        let message = "A trial cluster orders no certificates.";
        return Err(Error::new(StatusCode::UNPROCESSABLE_ENTITY, message));
    }
    let enrollment = call.body(read_enrollment).await?;
    let acme = call.api.acme.enable(enrollment).await.map_err(refusal)?;
    let done = format!("enable ACME, and agree to the terms of {}", acme.directory);
    call.caller.specify(&done);
    Ok(describe(Some(&acme)))
}

pub async fn disable(call: &Call) -> Answer {
    call.require_cluster_change("disable ACME")?;
    call.route(RoutingRequest::SetAcme(None)).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub async fn retry(call: &Call) -> Answer {
    call.require_cluster_change("retry the order of a certificate")?;
    let domain = call.body(|body| {
        let problems = Problems::default();
        let domain = problems.root(body).at("domain").required().string();
        problems.or(domain.unwrap_or_default())
    });
    let domain = domain.await?.to_ascii_lowercase();
    if call.read(|services, _| services.acme().is_none()).await? {
        let why = "ACME is disabled, so no certificate is ordered. Run `tepui acme enable`.";
        return Err(Error::new(StatusCode::UNPROCESSABLE_ENTITY, why));
    }
    call.route(RoutingRequest::RetryOrder(domain)).await?;
    call.api.acme.retry_now();
    Ok(StatusCode::NO_CONTENT.into_response())
}
