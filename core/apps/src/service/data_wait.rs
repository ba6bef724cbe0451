//! Why an app with volumes does not start, and what an operator can do about it.

use super::{Service, VolumeHosts};
use crate::api::{Absence, AbsenceKind, ActionKind, DataWarning, KillCause};
use crate::definition::{PathId, Version};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::time::{Now, Wall};
use tepui_workload::Agent;

/// Why an app must not launch tasks: a new task could get an empty or older copy of its data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataHold {
    /// The app was removed, and its volumes were detached.
    Removed,
    /// The masters were rescued at this time, and the agents are being searched for volumes.
    Searching(Wall),
    /// There are unattached volumes whose data may be newer than the data in the app's attached
    /// volumes. The fields describe the unattached volume that was found last.
    Disputed {
        key: Arc<str>,
        host: String,
        since: Wall,
    },
}

impl DataHold {
    /// Returns since when this hold has kept `app` from launching tasks, and a message that tells
    /// users why and what to do. `None` if the app was simply removed.
    ///
    /// A hold is a reason for which an app must not start on its volumes. The masters are *rescued*
    /// when they are restored from a backup.
    pub fn explain(&self, app: &PathId) -> Option<(Wall, String)> {
        match self {
            DataHold::Removed => None,
            DataHold::Searching(since) => {
                let text = format!(
                    "The masters were rescued at {}. It starts when the agents have been searched \
                     for newer volumes, which takes about a minute.",
                    Version(*since)
                );
                Some((*since, text))
            }
            DataHold::Disputed { key, host, since } => {
                let app = app.shown();
                let text = format!(
                    "It starts no task until you choose its data: the volume {key} on {host}, \
                     found at {}, may be newer or older than its other ones. `tepui volumes \
                     {app}` lists them. Use one with `tepui volumes undelete ID`, or continue \
                     without it with `tepui volumes set-aside ID`.",
                    Version(*since)
                );
                Some((*since, text))
            }
        }
    }
}

impl Service {
    /// Sets or clears the reason for which the app must not launch tasks on its volumes. Offers are
    /// requested again when a hold starts or ends.
    pub fn set_data_hold(&mut self, hold: Option<DataHold>) {
        if self.data_hold.is_some() != hold.is_some() {
            self.is_woken = true;
        }
        self.data_hold = hold;
    }

    /// Returns the agents that have not offered a volume on which a missing task must be launched,
    /// so that the scheduler can ask the master about their state. Empty during a backoff. An agent
    /// that did offer the volume, but lacks free resources, is left out.
    pub fn awaited_agents(&self, now: Now) -> Vec<Arc<Agent>> {
        if self.missing == 0 || !self.delay_left(now).is_zero() {
            return Vec::new();
        }
        let idle = self.next_volumes().into_iter();
        let unoffered = idle.filter(|(key, _)| !self.lacks_capacity(key));
        let mut agents: Vec<Arc<Agent>> = unoffered.map(|(_, agent)| agent).collect();
        if !self.mounting.is_cramped {
            agents.extend(self.mounting.host.clone());
        }
        agents
    }

    /// Whether the app has missing tasks that must be launched on existing, idle volumes, or
    /// beside named ones.
    pub fn awaits_volumes(&self) -> bool {
        self.missing > 0 && (self.reservations.idle().len() > 0 || self.mounting.host.is_some())
    }

    /// Returns a warning if the app's data prevents a task from starting or being replaced: either
    /// a [`DataHold`] applies, or the agent of a needed volume is absent.
    ///
    /// The warning tells operators why an app with persistent volumes is stuck, and what to do.
    /// `None` means that the app does not wait for its data.
    /// `restore_advice` names the backup of a volume, if it has one.
    pub fn data_wait(
        &self,
        hosts: &dyn VolumeHosts,
        restore_advice: &dyn Fn(&str) -> Option<String>,
    ) -> Option<DataWarning> {
        // A hold matters only if the app has a task to launch or to replace.
        let is_blocked = self.missing > 0 || self.action() == Some(ActionKind::Restart);
        if let Some(hold) = &self.data_hold
            && is_blocked
        {
            let (since, text) = hold.explain(&self.id)?;
            return Some(DataWarning {
                app: self.id.clone(),
                is_critical: self.missing > 0 && matches!(hold, DataHold::Disputed { .. }),
                is_about_backups: false,
                is_note: false,
                since,
                text,
            });
        }
        if !hosts.has_absent() || !self.is_resident() {
            return None;
        }
        let mut needed = self.needed_volumes().into_iter();
        needed.find_map(|(key, agent)| {
            let absence = hosts.absence(&agent.id)?;
            let advice = restore_advice(&key).unwrap_or_else(|| self.recovery_advice(&key));
            Some(DataWarning {
                app: self.id.clone(),
                is_critical: true,
                is_about_backups: false,
                is_note: false,
                since: absence.since,
                text: Self::explain_absence(hosts, &key, &agent, absence, &advice),
            })
        })
    }

    /// Returns the key and agent of each volume that the app needs: the idle ones on which missing
    /// tasks will start, and those of existing tasks. The volume of a task that is killed by a
    /// scale-down or by the app's removal is not needed.
    ///
    /// [`Self::data_wait`] uses the list to warn operators if one of these agents is absent.
    fn needed_volumes(&self) -> Vec<(Arc<str>, Arc<Agent>)> {
        let mut needed = self.next_volumes();
        for task in self.tasks.all().values() {
            let is_unwanted = matches!(task.kill, Some(KillCause::Scaled | KillCause::Removed));
            if let Some(key) = &task.reservation
                && let Some(agent) = self.agent_of(key)
                && !is_unwanted
            {
                needed.push((Arc::clone(key), Arc::clone(agent)));
            }
        }
        needed
    }

    /// Explains that the agent of a volume is absent. `advice` says how to continue without it.
    ///
    /// This is the text of the warning for an app that cannot run without the data on that agent.
    pub fn explain_absence(
        hosts: &dyn VolumeHosts,
        key: &str,
        agent: &Agent,
        absence: Absence,
        advice: &str,
    ) -> String {
        if hosts.is_recovering(key) {
            return "The cluster restores its data from its backup: see `tepui backups`.".into();
        }
        let since = Version(absence.since);
        let state = match absence.kind {
            AbsenceKind::Unreachable => format!("has been unreachable since {since}"),
            AbsenceKind::Gone => format!("was marked gone at {since}"),
            AbsenceKind::Removed => format!("left the cluster at {since}"),
        };
        let revoked = match absence.kind {
            AbsenceKind::Unreachable => "",
            AbsenceKind::Gone | AbsenceKind::Removed => {
                " A host that was removed or replaced cannot return: see \"Get the volumes of a \
                 revoked host\" in the manual."
            }
        };
        format!(
            "Its data is on {}, which {state}. Bring that host back, and the app starts \
             automatically.{revoked} {advice}",
            agent.hostname
        )
    }

    /// Returns advice on the commands that let the app run without the volume `key`.
    ///
    /// It ends the messages that tell users that the app waits for an unavailable volume.
    pub fn recovery_advice(&self, key: &str) -> String {
        // With several volumes, the command must specify which one to replace.
        let replace = match self.reservations().nth(1) {
            Some(_) => format!(" --replace {key}"),
            None => String::new(),
        };
        format!(
            "If the data is lost, restore a saved file with `tepui volumes restore {} FILE --agent \
             HOST{replace}`, or use `tepui volumes set-aside {key}` to start without that data.",
            self.id.shown()
        )
    }
}
