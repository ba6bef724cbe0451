//! Plans and applies the changes of the network, load balancers, ACME and the place for backups,
//! for the masters and for the routes under `/v2` alike.

use super::call::Call;
use super::{acme, backup_place};
use crate::marathon::error::Error;
use std::sync::Arc;
use tepui_acme::Enrollment;
use tepui_apps::{Command, Intent, Plan, Reply, Request, Services, SetupChange};
use tepui_core::access::Rights;
use tepui_http::excerpt;
use tepui_restic::api::Open;
use tepui_workload::{Basis, RequestKey};

/// A change, with the credentials that must stay outside the scheduler's state.
pub enum Pending {
    Plain(SetupChange),
    Acme(Enrollment),
    Place(Open),
}

pub enum Outcome {
    Applied,
    /// An earlier request with the same key has applied the change.
    Repeated,
    /// The basis no longer holds. This is the current plan.
    Stale(Box<Plan>),
}

impl From<SetupChange> for Pending {
    fn from(change: SetupChange) -> Pending {
        Pending::Plain(change)
    }
}

impl Pending {
    fn change(&self) -> SetupChange {
        match self {
            Pending::Plain(change) => change.clone(),
            Pending::Acme(_) => SetupChange::EnableAcme,
            Pending::Place(open) => {
                SetupChange::SetBackupPlace(Some(open.place.url.as_str().into()))
            }
        }
    }
}

/// Describes a change for the audit log.
fn audited(change: &SetupChange) -> String {
    match change {
        SetupChange::EnableNetwork(_) => "enable or change the cluster network".into(),
        SetupChange::DisableNetwork => "disable the cluster network".into(),
        SetupChange::ForgetHost(host) => {
            format!("forget the host {} of the cluster network", excerpt(host))
        }
        // The host gets the keys of all certificates, so the audit log must say which host it is.
        SetupChange::AddBalancer { host, settings, .. } => {
            let name = excerpt(&settings.hostname);
            format!("add a load balancer on {name} ({host})")
        }
        SetupChange::RemoveBalancer(host) => {
            format!("remove the load balancer on {}", excerpt(host))
        }
        SetupChange::EnableAcme => "enable ACME".into(),
        SetupChange::DisableAcme => "disable ACME".into(),
        SetupChange::RetryOrder(_) => "retry the order of a certificate".into(),
        SetupChange::SetBackupPlace(Some(url)) => format!("set the place for backups to {url}"),
        SetupChange::SetBackupPlace(None) => "stop storing backups outside the cluster".into(),
        SetupChange::SaveState => "save the cluster's state".into(),
        SetupChange::ContinueRecovery => "restore all volumes onto the present hosts".into(),
    }
}

/// Writes the audit line, and fails unless this caller may ask this scheduler for the change.
fn admit(call: &Call, change: SetupChange) -> Result<(Intent, Arc<Rights>), Error> {
    call.require_cluster_change(&audited(&change))?;
    match change {
        SetupChange::EnableNetwork(_) | SetupChange::AddBalancer { .. } => {
            call.require_host_services()?;
        }
        SetupChange::SetBackupPlace(_) => backup_place::require_default_scheduler(call)?,
        _ => {}
    }
    let rights = Arc::new(call.caller.rights().clone());
    Ok((Command::Setup(Box::new(change)).into(), rights))
}

pub async fn plan(call: &Call, pending: &Pending) -> Result<Plan, Error> {
    let (intent, rights) = admit(call, pending.change())?;
    let plan = call.read(move |services, now| services.plan(&intent, &rights, now));
    Ok(plan.await??)
}

/// Applies a change without a preview.
pub async fn apply_now(call: &Call, pending: impl Into<Pending>) -> Result<(), Error> {
    apply(call, pending.into(), None, None).await.map(drop)
}

/// Applies a change, unless its `basis` no longer holds, or a request with its `key` has done so.
pub async fn apply(
    call: &Call,
    pending: Pending,
    mut basis: Option<Basis>,
    key: Option<RequestKey>,
) -> Result<Outcome, Error> {
    let change = pending.change();
    let (intent, rights) = admit(call, change.clone())?;
    // These changes also involve a CA or the masters, so they take several steps. They run one at
    // a time, so that the plan which is checked before the first step still holds at the last.
    let _turn = match change {
        SetupChange::EnableAcme | SetupChange::DisableAcme | SetupChange::SetBackupPlace(_) => {
            Some(call.api.outside_setup.lock().await)
        }
        _ => None,
    };
    if !matches!(pending, Pending::Plain(_)) {
        let (intent, rights, key) = (intent.clone(), Arc::clone(&rights), key.clone());
        let check = move |services: &Services, now| {
            if let Some(key) = &key
                && services.receipt(key)?.is_some()
            {
                return Ok(Some(Outcome::Repeated));
            }
            let plan = services.plan(&intent, &rights, now)?;
            let is_stale = basis.is_some_and(|basis| basis != plan.basis);
            Ok::<_, tepui_apps::Error>(is_stale.then(|| Outcome::Stale(Box::new(plan))))
        };
        if let Some(outcome) = call.read(check).await?? {
            return Ok(outcome);
        }
    }
    match pending {
        Pending::Plain(_) => {}
        Pending::Place(open) => backup_place::open(call, &open).await?,
        Pending::Acme(enrollment) => {
            acme::enroll(call, enrollment).await?;
            // The new account has replaced the one in the basis. Only the key is left to store.
            basis = None;
        }
    }
    let request = Request::Apply {
        intent,
        rights,
        basis,
        key,
    };
    match call.api.instance.ask(request).await? {
        Ok(Reply::Applied(_)) => {}
        Ok(_) => {
            // The first request may have failed to delete the credentials.
            if matches!(change, SetupChange::SetBackupPlace(None))
                && backup_place::place(call).await?.url.is_none()
            {
                backup_place::close(call).await?;
            }
            return Ok(Outcome::Repeated);
        }
        Err(tepui_apps::Error::Stale(plan)) => return Ok(Outcome::Stale(plan)),
        Err(error) => return Err(error.into()),
    }
    match change {
        SetupChange::RetryOrder(_) => call.api.acme.retry_now(),
        SetupChange::SetBackupPlace(None) => backup_place::close(call).await?,
        _ => {}
    }
    Ok(Outcome::Applied)
}
