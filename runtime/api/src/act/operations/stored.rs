//! Reads the volumes and backups of the app schedulers, and describes what they store on an agent.

use crate::answer::{Context, Stop};
use crate::schedulers::storage::{
    Backup, BackupStatus, Backups, ListBackups, ListVolumes, Listed, Volume,
};
use crate::schedulers::{Api, Call, Calls, Connection, Reply};
use crate::text::counted;
use std::collections::BTreeMap;

/// The maximum number of schedulers that are queried. The limit is low because a request handler
/// may make only three rounds of calls to schedulers.
const SCHEDULERS_MAX: usize = 3;

/// The maximum number of detached volumes that are named for one agent.
const DETACHED_NAMED: usize = 10;

/// The data of one app scheduler.
#[derive(Debug, Default)]
pub struct Stored {
    /// The scheduler's name.
    pub scheduler: String,
    /// `None` if the scheduler has not answered.
    pub volumes: Option<Listed>,
    pub backups: Backups,
}

/// Queries the app schedulers. Returns `Err` with the calls that must be made first.
pub(crate) fn read(context: &Context<'_>, with_backups: bool) -> Result<Vec<Stored>, Calls> {
    let Some(first) = Connection::open(context, Api::Marathon, "") else {
        return Ok(Vec::new());
    };
    let mut calls = vec![Call::question(&ListVolumes::default())];
    if with_backups {
        calls.push(Call::question(&ListBackups::default()));
    }
    let others = first.scheduler().others.iter().map(|(id, _)| id.as_str());
    let mut all = Vec::new();
    let mut asked = 0;
    for selector in [""].into_iter().chain(others) {
        let Some(mut to) = Connection::open(context, Api::Marathon, selector) else {
            continue;
        };
        let mut stored = Stored {
            scheduler: to.scheduler().name.clone(),
            ..Stored::default()
        };
        if to.is_connected() && to.has_address() && asked < SCHEDULERS_MAX {
            (0..asked * calls.len()).for_each(|_| to.skip_reply());
            asked += 1;
            match to.ask_all(calls.clone()) {
                Ok(replies) => stored.add(&replies),
                Err(Stop::Calls(calls)) => {
                    // A removal is rare, and its warnings about backups are worth a longer wait.
                    return Err(Calls {
                        is_optional: !with_backups,
                        ..calls
                    });
                }
                Err(_) => {}
            }
        }
        all.push(stored);
    }
    Ok(all)
}

impl Stored {
    fn add(&mut self, replies: &[&Reply]) {
        self.volumes = replies[0].read().ok();
        if let Some(reply) = replies.get(1) {
            self.backups = reply.read().unwrap_or_default();
        }
    }

    /// Describes the volumes on an agent that no instance uses any more.
    pub(super) fn detached_on(&self, agent_id: &str) -> Vec<String> {
        let has_data = |one: &&Volume| {
            one.agent_id == agent_id
                && ["kept", "replaced", "lost", "unknown", "unused"].contains(&&*one.state)
        };
        let lists = self.volumes.iter();
        let all = lists.flat_map(|listed| listed.volumes.iter().chain(&listed.named_volumes));
        let found = Vec::from_iter(all.filter(has_data));
        let describe = |one: &&Volume| {
            let owner = one.owner();
            let id = &one.id;
            let what = match &one.name {
                Some(_) if one.is_current() => format!("The volume {owner} stays on its disk"),
                Some(_) => format!("An earlier copy of {owner} stays on its disk ({id})"),
                None => format!("An earlier volume of {owner} stays on its disk ({id})"),
            };
            format!("{what}. It may have data that no backup has.")
        };
        let mut lines = Vec::from_iter(found.iter().take(DETACHED_NAMED).map(describe));
        if found.len() > DETACHED_NAMED {
            lines.push(String::from("`tepui volumes` lists the others."));
        }
        lines
    }

    /// For each app and named volume with backups on an agent, describes what remains without that
    /// agent.
    pub(super) fn backups_on(&self, agent_id: &str) -> Vec<String> {
        let of_kind = |is_named| {
            let all = self.backups.clone().of_kind(is_named);
            Stored::remaining(&all.backups, &all.volumes, agent_id)
        };
        [false, true].into_iter().flat_map(of_kind).collect()
    }

    fn remaining(backups: &[Backup], volumes: &[BackupStatus], agent_id: &str) -> Vec<String> {
        let mut by_app: BTreeMap<&str, Vec<&Backup>> = BTreeMap::new();
        for backup in backups {
            if backup.agent_id == agent_id && !backup.is_deleted() {
                by_app.entry(backup.owner()).or_default().push(backup);
            }
        }
        let mut lines = Vec::new();
        for (app, here) in by_app {
            let is_elsewhere = |one: &&Backup| {
                one.owner() == app && one.agent_id != agent_id && one.state == "available"
            };
            let others = Vec::from_iter(backups.iter().filter(is_elsewhere));
            let has_last_of_volume = here.iter().any(|one| {
                volumes.iter().any(|attached| attached.id == one.volume_id)
                    && others.iter().all(|other| other.volume_id != one.volume_id)
            });
            let rest = match others.len() {
                0 => String::from("NO other host has one"),
                _ if has_last_of_volume => {
                    String::from("For a volume in use, NO other host has one")
                }
                count => format!("Other hosts have {count}"),
            };
            let count = counted(here.len(), "backup");
            lines.push(format!("It stores {count} of {app}. {rest}."));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_volume_that_a_restore_has_left_on_a_host_is_named() {
        let volume = |id: &str, state: &str, agent: &str| Volume {
            id: id.into(),
            app_id: "/db".into(),
            state: state.into(),
            agent_id: agent.into(),
            ..Volume::default()
        };
        let stored = Stored {
            volumes: Some(Listed {
                volumes: vec![volume("db.1", "lost", "S1"), volume("db.2", "used", "S2")],
                ..Listed::default()
            }),
            ..Stored::default()
        };
        assert!(stored.detached_on("S1")[0].contains("of /db stays on its disk (db.1)"));
        assert!(stored.detached_on("S2").is_empty());
    }

    #[test]
    fn the_backups_of_one_volume_do_not_stand_for_those_of_another() {
        let backup = |volume: &str, agent: &str| Backup {
            app_id: "/db".into(),
            volume_id: volume.into(),
            agent_id: agent.into(),
            state: "available".into(),
            ..Backup::default()
        };
        let backups = Backups {
            backups: vec![backup("db.2", "a"), backup("db.1", "b")],
            volumes: vec![BackupStatus {
                id: "db.2".into(),
                ..BackupStatus::default()
            }],
            ..Backups::default()
        };
        let stored = Stored {
            backups,
            ..Stored::default()
        };
        assert!(stored.backups_on("a")[0].ends_with("NO other host has one."));
        assert!(stored.backups_on("b")[0].ends_with("Other hosts have 1."));
    }
}
