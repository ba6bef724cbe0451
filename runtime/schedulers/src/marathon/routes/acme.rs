//! `/v2/acme`: the CA from which domains get their certificates. Marathon has no such path.

use super::call::{Answer, Call, json};
use super::setup::{self, Pending};
use crate::marathon::error::Error;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use serde_json::Value;
use tepui_acme::{self as acme, Enrollment};
use tepui_api::change::setup::AcmeSettings;
use tepui_api::schedulers::Report;
use tepui_api::schedulers::network::Account;
use tepui_apps::SetupChange;
use tepui_formats::marathon::read::Problems;

const KEYS: [&str; 5] = [
    "agreeToTerms",
    "directory",
    "email",
    "trustedRoots",
    "skipSelfCheck",
];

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
            let mut error = Error::invalid_at(AcmeSettings::AGREEMENT, why);
            error.body["message"] = message.into();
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

pub async fn account(call: &Call) -> Result<Account, Error> {
    let acme = call.read(|services, _| services.acme().cloned()).await?;
    Ok(Account {
        enabled: acme.is_some(),
        directory: acme.as_ref().map(|acme| acme.directory.clone()),
        skip_self_check: Some(acme.as_ref().is_some_and(|acme| acme.skips_self_check)),
        email: acme.and_then(|acme| acme.email),
    })
}

pub async fn show(call: &Call) -> Answer {
    Ok(json(account(call).await?.to_json()))
}

/// Creates or reuses an account at the CA, and stores it.
pub async fn enroll(call: &Call, enrollment: Enrollment) -> Result<(), Error> {
    let acme = call.api.acme.enable(enrollment).await.map_err(refusal)?;
    let done = format!("enable ACME, and agree to the terms of {}", acme.directory);
    call.caller.specify(&done);
    Ok(())
}

pub async fn enable(call: &Call) -> Answer {
    let enrollment = call.body(read_enrollment).await?;
    setup::apply_now(call, Pending::Acme(enrollment)).await?;
    show(call).await
}

pub async fn disable(call: &Call) -> Answer {
    setup::apply_now(call, SetupChange::DisableAcme).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub async fn retry(call: &Call) -> Answer {
    let domain = call.body(|body| {
        let problems = Problems::default();
        let domain = problems.root(body).at("domain").required().string();
        problems.or(domain.unwrap_or_default())
    });
    setup::apply_now(call, SetupChange::RetryOrder(domain.await?)).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
