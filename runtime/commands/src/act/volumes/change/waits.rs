//! Waits until the apps and agents have followed a change of volumes.

use super::super::{Volume, attached, read};
use super::Changer;
use crate::act::steps::{advised, after, until};
use crate::failure::{Failure, code};
use crate::session::{Session, encoded};
use std::collections::BTreeSet;
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;
use tepui_api::model::AgentState;
use tepui_api::schedulers::{App, AppDetail, with_query};
use tepui_api::view::AgentDetail;

/// How long `wipe` waits for a connected agent to delete the volume.
const DELETION_TIMEOUT: Duration = Duration::from_secs(20);

fn read_app(session: &mut Session<'_, '_>, framework: &str, id: &str) -> Result<App, Failure> {
    let path = format!("apps/{}", encoded(id));
    let path = with_query(&path, &[("framework", framework)]);
    Ok(session.view::<AppDetail>(&path)?.app)
}

impl<'c> Changer<'c, '_, '_> {
    /// Whether an agent is unreachable or no longer in the cluster. False if the masters do not
    /// respond.
    fn is_absent(&mut self, id: &str) -> bool {
        match self
            .session
            .view::<AgentDetail>(&format!("agents/{}", encoded(id)))
        {
            Ok(AgentDetail { row, .. }) => {
                row.state.is_away() || matches!(row.state, AgentState::Down | AgentState::Gone)
            }
            Err(failure) => failure.code == code::MISSING,
        }
    }

    /// Returns the ids of the app's original volumes that are on unreachable agents.
    fn out_of_reach(&mut self, app: &str) -> BTreeSet<&'c str> {
        let own = attached(self.all, app);
        let mut agents = BTreeSet::from_iter(own.iter().map(|one| &one.agent_id));
        agents.retain(|id| self.is_absent(id));
        let absent = own.iter().filter(|one| agents.contains(&one.agent_id));
        absent.map(|one| one.id.as_str()).collect()
    }

    /// Waits until an app's instances are ready and none runs on a replaced volume. Ignores volumes
    /// on unreachable agents, where tasks can neither start nor stop.
    pub(super) fn until_serving(&mut self, id: &str, timeout: Duration) -> Result<(), Failure> {
        let out_of_reach = self.out_of_reach(id);
        let end = after(self.session, timeout);
        let framework = self.framework;
        let served = until(self.session, end, |session| {
            let mut own = read(session, framework)?.volumes;
            own.retain(|one| one.app_id == id);
            let is_out_of_reach = |one: &Volume| out_of_reach.contains(one.id.as_str());
            let has_waiting_instance =
                (own.iter()).any(|one| one.is_attached() && is_out_of_reach(one));
            own.retain(|one| !is_out_of_reach(one));
            let used = Vec::from_iter(own.iter().filter(|one| one.task_id.is_some()));
            if used.iter().any(|one| !one.is_attached()) {
                let why = "the task on the replaced volume has not stopped yet";
                return Ok(Continue(why.into()));
            }
            let app = read_app(session, framework, id)?;
            let mut wanted = app.instances as usize;
            if has_waiting_instance {
                wanted = wanted.min(attached(&own, id).len());
            }
            if used.len() >= wanted && app.progress.serving as usize >= wanted {
                return Ok(Break(()));
            }
            let why = app.progress.why.clone();
            Ok(Continue(why.unwrap_or_else(|| app.summary())))
        });
        let advice =
            format!("{id} has the volume, and the scheduler continues with the deployment");
        served.map_err(|why| advised(&why, &self.session.shown(&advice)))
    }

    /// Waits until the apps that mount a recovered copy run on it.
    pub(super) fn until_mounted(
        &mut self,
        taken: &Volume,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let name = taken.owner();
        let out_of_reach = self.out_of_reach(name);
        let end = after(self.session, timeout);
        let framework = self.framework;
        let waited = until(self.session, end, |session| {
            let mut copies = read(session, framework)?.named_volumes;
            copies.retain(|one| one.owner() == name && !out_of_reach.contains(&*one.id));
            if copies
                .iter()
                .any(|one| one.id != taken.id && one.task_id.is_some())
            {
                return Ok(Continue(
                    "a task on the replaced copy has not stopped yet".into(),
                ));
            }
            for mount in copies
                .iter()
                .flat_map(|one| &one.named)
                .flat_map(|one| &one.apps)
            {
                let app = read_app(session, framework, &mount.id)?;
                if app.progress.serving < app.instances {
                    let why = app.progress.why.clone().unwrap_or_else(|| app.summary());
                    return Ok(Continue(format!("{}: {why}", app.id)));
                }
            }
            Ok(Break(()))
        });
        let advice = format!("{name} has the data, and the scheduler continues to start its apps");
        waited.map_err(|why| advised(&why, &self.session.shown(&advice)))
    }

    /// Waits until the agent has deleted a volume. Does not wait if the agent is unreachable.
    pub(super) fn is_deleted(&mut self, volume: &Volume) -> bool {
        let is_away = self.is_absent(&volume.agent_id);
        let end = after(self.session, DELETION_TIMEOUT);
        let deleted = until(self.session, end, |session| {
            let listed = read(session, self.framework)?;
            let mut pending = listed.deleting.iter().chain(&listed.named_deleting);
            let is_pending = pending.any(|one| one.id == volume.id);
            Ok(match is_pending && !is_away {
                true => Continue("the agent has not deleted the volume yet".into()),
                false => Break(!is_pending),
            })
        });
        deleted.unwrap_or(false)
    }
}
