//! The place for backups outside the cluster. It fails, and its repositories are damaged.

use super::backups::BYTES;
use super::rows::RowSet;
use super::{CallResult, Fact, Hosts, failed, failure};
use crate::site::Context;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_apps::{
    AgentError, AgentErrorKind, AgentResponse, BackupCopy, PathId, PlaceWork, Repository,
    StoredSnapshot,
};

#[derive(Debug)]
pub(crate) struct Snapshot {
    pub repository: Repository,
    pub stored: StoredSnapshot,
    pub is_dump: bool,
    rows: RowSet,
}

#[derive(Debug, Default)]
pub(crate) struct Place {
    pub is_down: bool,
    /// By the backup's id.
    pub snapshots: BTreeMap<Arc<str>, Snapshot>,
    repositories: BTreeSet<Repository>,
    /// All snapshots of a repository share its data, including those that are made later.
    damaged: BTreeSet<Repository>,
}

impl Place {
    pub fn is_good(&self, id: &str) -> bool {
        (self.snapshots.get(id)).is_some_and(|one| !self.damaged.contains(&one.repository))
    }

    pub fn newest(&self, app: &PathId) -> Option<&Snapshot> {
        let all = self.snapshots.values();
        let own = all.filter(|one| one.repository.owner == *app);
        own.max_by_key(|one| one.stored.label.taken_at)
    }

    /// Damages the repository that has the app's newest backup.
    pub fn damage(&mut self, cx: &mut Context<'_>, app: &PathId) {
        if let Some(repository) = self.newest(app).map(|one| one.repository.clone()) {
            cx.note(|| format!("{} is damaged", repository.name()));
            self.damaged.insert(repository);
        }
    }

    fn reach(&self) -> Result<(), AgentError> {
        match self.is_down {
            true => Err(failed("the storage does not respond")),
            false => Ok(()),
        }
    }

    fn read(&self, cx: &mut Context<'_>, id: &str) -> Result<&Snapshot, AgentError> {
        let Some(snapshot) = self.snapshots.get(id) else {
            return Err(failed("there is no such snapshot"));
        };
        if !self.is_good(id) {
            cx.probe("place.damage-found");
            return Err(failure(AgentErrorKind::Damaged, "a blob is missing"));
        }
        Ok(snapshot)
    }
}

impl Hosts {
    pub(super) fn save_state(&mut self) -> CallResult {
        self.place.reach()?;
        self.facts.push(Fact::StateSaved);
        Ok(AgentResponse::States(Vec::new()))
    }

    pub(super) fn work_in_place(
        &mut self,
        cx: &mut Context<'_>,
        repository: &Repository,
        work: &PlaceWork,
    ) -> CallResult {
        self.place.reach()?;
        match work {
            PlaceWork::List => {
                let all = self.place.snapshots.values();
                let own = all.filter(|one| one.repository == *repository);
                let listed = own.map(|one| one.stored.clone()).collect();
                let exists = self.place.repositories.contains(repository);
                Ok(AgentResponse::Snapshots(exists.then_some(listed)))
            }
            PlaceWork::Store(copy, volumes) => {
                self.find(cx, &volumes.agent.hostname, &volumes.key)?;
                self.store_snapshot(repository, copy)
            }
            PlaceWork::Verify(id) => {
                self.place.read(cx, id)?;
                Ok(AgentResponse::Stored(BYTES))
            }
            PlaceWork::Forget { id, .. } => {
                let was_good = self.place.is_good(id);
                if let Some(snapshot) = self.place.snapshots.remove(id) {
                    (self.facts).push(Fact::Forgotten(Box::new(snapshot), was_good));
                }
                Ok(AgentResponse::Done)
            }
            PlaceWork::Fill(transfer, id) => {
                let spare = &transfer.spare;
                self.find(cx, &spare.agent.hostname, &spare.key)?;
                (self.facts).push(Fact::Reading(Arc::clone(transfer), id.to_string()));
                let rows = self.place.read(cx, id)?.rows.clone();
                self.find_runner(transfer.step.command())?;
                self.deliver(&transfer.procedure, spare, rows, true);
                Ok(AgentResponse::Done)
            }
        }
    }

    fn store_snapshot(&mut self, to: &Repository, copy: &BackupCopy) -> CallResult {
        self.find_runner(copy.command.as_ref())?;
        let rows = self.rows.rows_of(&copy.label.volume);
        if rows.is_empty() {
            return Err(failed("it has only empty files"));
        }
        let snapshot = Snapshot {
            repository: to.clone(),
            stored: StoredSnapshot {
                label: copy.label.clone(),
                is_manual: copy.is_manual,
                contents: copy.contents,
            },
            is_dump: copy.command.is_some(),
            rows,
        };
        self.place.repositories.insert(to.clone());
        (self.place.snapshots).insert(Arc::clone(&copy.label.id), snapshot);
        Ok(AgentResponse::Stored(BYTES))
    }
}
