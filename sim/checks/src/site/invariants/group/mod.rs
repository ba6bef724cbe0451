//! The checks of the group with named volumes, and of all operations.
//!
//! | module | contents |
//! |---|---|
//! | [`tasks`], [`calls`] | what processes and agents do with the volumes |
//! | [`changes`], [`starts`] | whether orders are rightly accepted or refused |
//! | [`tracked`] | what holds for all operations |
//! | [`volume_work`], [`swaps`], [`what_if`] | operations about volumes |
//! | [`host_work`], [`host_tasks`], [`host_results`], [`marks`] | operations about hosts |
//! | [`duties`] | what must happen in time |

mod calls;
mod changes;
pub(crate) mod duties;
mod host_results;
mod host_tasks;
pub(crate) mod host_work;
pub(crate) mod marks;
mod starts;
mod swaps;
pub(crate) mod tasks;
pub(crate) mod tracked;
pub(crate) mod volume_work;
mod what_if;

use super::Check;
use crate::operator::model::{Owner, Verdict};
use crate::site::driver::view::has_group_key;
use crate::site::hosts::Fact;
use crate::site::{Context, Site, Stage, services};
use tepui_core::ids::TaskId;
use tepui_sim::replicated::ClusterEvent;

#[derive(Debug, Default)]
pub(super) struct Group {
    /// The term of the scheduler's leader, and how many of its decisions were judged.
    judged: (Option<u64>, usize),
    /// Its count of writes when its records were last read, if it had stored them by then.
    records_read: Option<(u64, bool)>,
    /// The term and the count of writes of the last listing that was checked.
    listing_checked: (Option<u64>, u64),
}

impl Check for Group {
    /// Judges the leader's new decisions, and reads its records if they have changed.
    fn on_step(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        let Some(leader) = cx.leader() else {
            return Ok(());
        };
        if self.judged.0 != cx.term() {
            self.judged = (cx.term(), 0);
            self.records_read = None;
        }
        for decision in &leader.decisions[self.judged.1..] {
            self.judged.1 += 1;
            site.judge(cx, decision)?;
        }
        let is_current = self.records_read.is_some_and(|(writes, was_stored)| {
            writes == leader.record_writes && (was_stored || !cx.is_stored())
        });
        if !is_current {
            self.records_read = Some((leader.record_writes, cx.is_stored()));
            site.follow_volume_work(cx)?;
        }
        Ok(())
    }

    fn on_fact(&mut self, site: &mut Site, cx: &mut Context<'_>, fact: &Fact) -> Verdict {
        let is_own = |task_id: &TaskId| !site.hosts.processes[task_id].is_of_other_app();
        match fact {
            Fact::Started(process) if is_own(&process.task.task_id) => site.on_start(cx, process),
            Fact::Signalled(task_id) if is_own(task_id) => site.on_signal(cx, task_id),
            Fact::InUse(transfer, key) if has_group_key(key) => site.check_claim(cx, transfer, key),
            Fact::Reading(transfer, origin) if has_group_key(&transfer.spare.key) => {
                site.check_transfer(cx, transfer, origin)
            }
            Fact::BackingUp(key, command) => site.check_command(cx, key, command.as_ref()),
            Fact::BackupDeleted(id) => site.check_unneeded(id),
            Fact::Answered(call, Some(_)) => {
                site.excuse_backup(&call.request, cx.now());
                Ok(())
            }
            Fact::Delivered(id, spare) => {
                if let Some(one) = site.operations.get_mut(id.as_str()) {
                    let rows = site.hosts.rows.rows_of(&spare.key);
                    one.volumes.delivered.insert(spare.key.to_string(), rows);
                }
                Ok(())
            }
            Fact::MetTrouble(id) => {
                let one = site.operations.get_mut(id.as_str());
                one.expect("its trouble was prepared").has_met_trouble = true;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn on_cluster(
        &mut self,
        site: &mut Site,
        cx: &mut Context<'_>,
        event: ClusterEvent<'_>,
    ) -> Verdict {
        match event {
            ClusterEvent::Stored => {
                site.follow_directory(cx)?;
                site.follow_host_work(cx, false)
            }
            ClusterEvent::Answered(request, answer) => site.on_masters_answer(cx, request, answer),
            ClusterEvent::OtherStarted(_) | ClusterEvent::OtherEnded(_) => Ok(()),
        }
    }

    fn on_look(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        let now = cx.now();
        site.follow_directory(cx)?;
        let has_host_work = site.running().any(|one| one.host_work.is_some());
        site.follow_host_work(cx, has_host_work)?;
        site.check_disks(cx)?;
        site.check_operation_times(cx)?;
        let Some((leader, watched)) = services(cx).zip(cx.leader()) else {
            return Ok(());
        };
        let listing = watched.listing().expect("it has a scheduler");
        for app in listing.deployments.keys() {
            let set = listing.file.set_of(&Owner::App(app.clone()));
            site.changed_at
                .extend(set.into_iter().map(|one| (one, now)));
        }
        // A deposed leader's state says nothing about the masters' directory.
        if cx.is_stored() && cx.is_subscribed() && site.hosts.weather.is_calm(now) {
            let version = (cx.term(), watched.writes);
            if std::mem::replace(&mut self.listing_checked, version) != version {
                site.check_listing(leader, listing)?;
                site.directory.check(listing)?;
            }
        }
        site.excuse_blocked_starts(cx, listing);
        site.check_duties(cx, leader, listing)
    }

    fn at_end(&self, site: &Site, cx: &Context<'_>) -> Option<String> {
        let weather = &site.hosts.weather;
        let running = Vec::from_iter(site.running().map(|one| (&one.id, one.phase)));
        let hosts = weather.hosts.keys();
        let hosts = Vec::from_iter(hosts.filter(|one| !weather.is_steady(one, cx.now())));
        let duties = &site.duties;
        let is_quiet = running.is_empty() && hosts.is_empty() && duties.is_empty();
        if is_quiet || matches!(site.stage, Stage::Removing(_)) {
            return None;
        }
        Some(format!(
            "the operator waits for {running:?}, {duties:?} and the hosts {hosts:?}"
        ))
    }
}
