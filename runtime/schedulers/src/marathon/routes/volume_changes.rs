//! Passes a change of volumes, backups or operations to the scheduler, whichever route it came by.

use super::call::Call;
use super::operations::agents;
use crate::marathon::error::Error;
use axum::http::StatusCode;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_apps::{
    AgentReport, Command, Error as Rejected, Intent, RefusalReason, Reply, Request, Services,
    VolumeChange, VolumeEffect,
};
use tepui_workload::{Basis, RequestKey};

/// How long an agent may take to connect again after a restart or an election.
const RECONNECT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(250);

/// The conditions under which a change is applied.
#[derive(Clone, Default)]
pub struct Terms {
    pub force: bool,
    /// Whether only to plan the change.
    pub dry_run: bool,
    pub basis: Option<Basis>,
    pub key: Option<RequestKey>,
}

/// Whether the change repeats the start of an operation. That needs no plan, and so no agents, and
/// the first start has made its basis stale.
fn is_repeated(services: &Services, change: &VolumeChange, now: tepui_core::time::Now) -> bool {
    matches!(change, VolumeChange::Start(order)
        if !order.dry_run && services.procedure(now, &order.start.id).is_some())
}

fn with_agents(mut change: VolumeChange, reports: Vec<AgentReport>) -> VolumeChange {
    match &mut change {
        VolumeChange::Start(order) => Arc::make_mut(order).agents = reports,
        VolumeChange::TakeBack { agents, .. } => *agents = reports,
        _ => {}
    }
    change
}

impl Call {
    /// Applies a change that no user has previewed.
    pub async fn change_volumes(&self, change: VolumeChange) -> Result<(), Error> {
        self.submit_volumes(change, &Terms::default()).await??;
        Ok(())
    }

    /// Completes a change with what the masters report about agents, and plans or applies it.
    pub async fn submit_volumes(
        &self,
        change: VolumeChange,
        terms: &Terms,
    ) -> Result<Result<Reply, Rejected>, Error> {
        let began = Instant::now();
        loop {
            let reports = self.read_agents(change.clone()).await?;
            let change = with_agents(change.clone(), reports.agents);
            match self.ask_volumes(change, terms.clone()).await? {
                Err(Rejected::Refused(RefusalReason::Unavailable, _))
                    if reports.may_reconnect && began.elapsed() < RECONNECT =>
                {
                    tokio::time::sleep(PAUSE).await;
                }
                answer => return Ok(answer),
            }
        }
    }

    async fn read_agents(&self, change: VolumeChange) -> Result<agents::Reports, Error> {
        let wanted = self.read(move |all, now| match &change {
            VolumeChange::Start(order) if !is_repeated(all, &change, now) => {
                Some((all.agents_to_plan(&order.work), order.work.chooses_agent()))
            }
            VolumeChange::TakeBack { owner, .. } => Some((all.agents_to_recover(owner), false)),
            _ => None,
        });
        let (wanted, adds_candidates) = wanted.await?.unwrap_or_default();
        if wanted.is_empty() && !adds_candidates {
            return Ok(agents::Reports::default());
        }
        let master = self.api.instance.status().master;
        agents::read(master.as_deref(), &wanted, adds_candidates).await
    }

    async fn ask_volumes(
        &self,
        change: VolumeChange,
        terms: Terms,
    ) -> Result<Result<Reply, Rejected>, Error> {
        let author = self.author();
        let rights = Arc::clone(&self.caller.identity().rights);
        let prepare = move |services: &Services, now| {
            for affected in services.affected_by_volume_change(&change, now) {
                author.permit(services, &affected).map_err(Err)?;
            }
            let basis = terms.basis.filter(|_| !is_repeated(services, &change, now));
            let intent = Intent {
                force: terms.force.into(),
                ..Command::Volumes(change).into()
            };
            Ok(match terms.dry_run {
                true => Request::Plan { intent, rights },
                false => Request::Apply {
                    intent,
                    rights,
                    basis,
                    key: terms.key,
                },
            })
        };
        Ok(self.api.instance.ask_prepared(prepare).await?)
    }

    /// The effects of a plan, with the warning about secrets that are newer than its backup. Only
    /// the masters know when a secret was set.
    pub async fn previewed_effects(
        &self,
        plan: &tepui_apps::Plan,
    ) -> Result<Vec<VolumeEffect>, Error> {
        let mut effects = Vec::from_iter(plan.volume_effects().cloned());
        if !matches!(effects.first(), Some(VolumeEffect::Start(plan)) if plan.backup.is_some()) {
            return Ok(effects);
        }
        let master = self.api.instance.status().master.unwrap_or_default();
        let listed = crate::secrets::list(&master, None).await.map_err(|why| {
            let message = format!("The secrets cannot be listed: {why}. Try again.");
            Error::new(StatusCode::SERVICE_UNAVAILABLE, message)
        })?;
        let secrets = listed.secrets.into_iter();
        let set_at = secrets.map(|one| (one.name, one.changed)).collect();
        self.read(move |all, _| {
            if let Some(VolumeEffect::Start(plan)) = effects.first_mut() {
                let warning = all.warning_about_secrets(plan, &set_at);
                Arc::make_mut(plan).warnings.extend(warning);
            }
            effects
        })
        .await
    }
}
