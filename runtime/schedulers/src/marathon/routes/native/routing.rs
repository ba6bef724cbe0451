//! Questions and orders about the network, load balancers, certificates and the backup place.

use super::serve;
use crate::marathon::error::Error;
use crate::marathon::routes::call::Call;
use crate::marathon::routes::setup::{self, Pending};
use crate::marathon::routes::{acme, backup_place, balancers, domains, network};
use axum::response::Response;
use serde_json::json;
use tepui_acme::Enrollment;
use tepui_api::change::setup::{AcmeSettings, PlaceSettings};
use tepui_api::change::{Change, words};
use tepui_api::schedulers::Domains;
use tepui_api::schedulers::network::{
    ListBalancers, ListDomains, ShowAcme, ShowBackupPlace, ShowNetwork,
};
use tepui_api::schedulers::protocol::{Order, Outcome, Plan, Question};
use tepui_apps::{Effect, SetupChange};
use tepui_core::access::{Action, Object};
use tepui_restic::api::Open;

/// Answers the question with this name, if it belongs here.
pub async fn answer(call: &Call, name: &str) -> Result<Option<Response>, Error> {
    let answer = match name {
        ShowNetwork::NAME => serve(call, |call, _: ShowNetwork| network::network(call)).await,
        ShowAcme::NAME => serve(call, |call, _: ShowAcme| acme::account(call)).await,
        ListDomains::NAME => serve(call, |call, _: ListDomains| published(call)).await,
        ListBalancers::NAME => {
            require_all_apps(call)?;
            serve(call, |call, _: ListBalancers| balancers::all(call)).await
        }
        ShowBackupPlace::NAME => {
            require_all_apps(call)?;
            serve(call, |call, _: ShowBackupPlace| backup_place::place(call)).await
        }
        _ => return Ok(None),
    };
    answer.map(Some)
}

async fn published(call: &Call) -> Result<Domains, Error> {
    let domains = domains::all(call).await?;
    Ok(Domains { domains })
}

/// For an answer that names the apps of all teams.
fn require_all_apps(call: &Call) -> Result<(), Error> {
    let route = Object::endpoint(call.head.uri.path());
    Ok(call.caller.decide(Action::ViewApps, &route)?)
}

fn only_change(order: &Order) -> Result<&Change, Error> {
    match &order.changes[..] {
        [change] => Ok(change),
        _ => Err(Error::bad_request(
            "This change cannot be combined with others. Send it separately.",
        )),
    }
}

fn opening(settings: PlaceSettings) -> Result<Open, Error> {
    // The decoder's own error could quote a credential.
    let credentials = serde_json::from_value(json!(settings.credentials)).map_err(|_| {
        let rule = "the keys are accessKeyId, secretAccessKey, sessionToken, region, trustedRoots, \
                    sshKey and knownHosts";
        Error::invalid_at("/credentials", rule)
    })?;
    Ok(Open {
        place: backup_place::checked_place(&settings.url, credentials)?,
        recovery_key: settings.recovery_key.map(|key| key.0),
        takes_over: settings.take_over,
    })
}

fn pending(call: &Call, change: Change) -> Result<Pending, Error> {
    // Otherwise the errors of invalid settings would tell a team about the scheduler's.
    call.require_admin()?;
    // The change gets its audit line later, when it can be described.
    call.caller.audit_only_refusals();
    Ok(Pending::Plain(match change {
        Change::EnableNetwork(given) => SetupChange::EnableNetwork(network::change(call, &given)?),
        Change::DisableNetwork {} => SetupChange::DisableNetwork,
        Change::ForgetHost { host } => SetupChange::ForgetHost(host),
        Change::AddBalancer(given) => balancers::addition(call, given)?,
        Change::RemoveBalancer { host } => SetupChange::RemoveBalancer(host),
        Change::EnableAcme(given) => {
            return Ok(Pending::Acme(Enrollment {
                agrees_to_terms: given.agree_to_terms,
                directory: given.directory,
                email: given.email,
                trusted_roots: given.trusted_roots,
                skips_self_check: given.skip_self_check,
            }));
        }
        Change::DisableAcme {} => SetupChange::DisableAcme,
        Change::RetryCertificate { domain } => SetupChange::RetryOrder(domain),
        Change::EnableBackups(given) => return Ok(Pending::Place(opening(given)?)),
        Change::DisableBackups {} => SetupChange::SetBackupPlace(None),
        Change::SaveState {} => SetupChange::SaveState,
        Change::ContinueRestore {} => SetupChange::ContinueRecovery,
        _ => return Err(super::unknown()),
    }))
}

/// Turns Marathon's list of invalid fields into one message, because there is no definition in
/// which a reader could find their paths. The command needs the field with the CA's terms.
fn in_one_message(error: Error) -> Error {
    let detail = &error.body["details"][0];
    let (Some(path), Some(why)) = (detail["path"].as_str(), detail["errors"][0].as_str()) else {
        return error;
    };
    match path.trim_start_matches('/') {
        _ if path == AcmeSettings::AGREEMENT => error,
        _ if why.starts_with(char::is_uppercase) => Error::new(error.status, why),
        "" => Error::new(error.status, format!("Invalid settings: {why}")),
        field => Error::new(error.status, format!("Invalid {field}: {why}")),
    }
}

fn for_master(plan: tepui_apps::Plan) -> Plan {
    let Some(Effect::Setup(effect)) = plan.effects.into_iter().next() else {
        unreachable!("the plan of a setup change has its effect");
    };
    let basis = plan.basis.to_string();
    Plan::Routing(Box::new(words::routing::Plan { basis, effect }))
}

pub async fn plan(call: &Call, order: Order) -> Result<Plan, Error> {
    let pending = pending(call, only_change(&order)?.clone()).map_err(in_one_message)?;
    let plan = setup::plan(call, &pending).await.map_err(in_one_message)?;
    Ok(for_master(plan))
}

pub async fn apply(call: &Call, order: Order) -> Result<Outcome, Error> {
    let change = only_change(&order)?;
    let pending = pending(call, change.clone()).map_err(in_one_message)?;
    let key = order.request_key(call.caller.name());
    let key = key.map_err(|error| Error::bad_request(error.to_string()))?;
    let outcome = setup::apply(call, pending, order.confirmed_basis(), key).await;
    let outcome = outcome.map_err(in_one_message)?;
    if !matches!(outcome, setup::Outcome::Applied) {
        call.caller.audit_only_refusals();
    }
    let done = |repeated| Outcome::Applied(Box::new(words::routing::done(change, repeated)));
    Ok(match outcome {
        setup::Outcome::Applied => done(false),
        setup::Outcome::Repeated => done(true),
        setup::Outcome::Stale(plan) => Outcome::Unconfirmed(for_master(*plan)),
    })
}
