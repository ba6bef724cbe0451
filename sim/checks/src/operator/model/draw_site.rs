//! Draws operations, the orders that get in their way, and decisions about the site's volumes.

use super::draw::{Draw, Operator};
use super::{
    CopyRow, CopyState, DataSource, LONG_TIMEOUT, MEDIUM_TIMEOUTS, OperationOrder, Order, Overview,
    Owner, STEP, SiteOrder, Storage, TaskMove, VOLUME_NAMES, Work,
};
use std::time::Duration;

/// The orders about the site's volumes, each with its weight.
pub(super) const VOLUME_GROUPS: [(u64, Draw); 6] = [
    (4, Operator::move_volume),
    (4, Operator::restore_volume),
    (3, Operator::convert_volume),
    (3, Operator::decide_on_copy),
    (1, Operator::change_site),
    (1, Operator::lose_host),
];

/// The operations about hosts, each with its weight.
pub(super) const HOST_GROUPS: [(u64, Draw); 3] = [
    (3, Operator::drain),
    (2, Operator::rebalance),
    (1, Operator::remove_host),
];

/// What the operator remembers about operations.
#[derive(Debug, Default)]
pub(super) struct Started {
    orders: Vec<OperationOrder>,
    /// How many further repairs are skipped, so that a host stays lost.
    skipped_repairs: u64,
}

impl Operator {
    fn start(&mut self, work: Work) -> Option<Order> {
        let short = self
            .rng
            .between(Duration::from_millis(200), Duration::from_secs(6));
        let timeout = match self.rng.below(7) {
            0 => short,
            1 if work.owner().is_none() => {
                (self.rng).between(MEDIUM_TIMEOUTS.start, MEDIUM_TIMEOUTS.end)
            }
            _ => LONG_TIMEOUT,
        };
        let order = OperationOrder {
            id: format!("op-{}", self.started.orders.len() + 1),
            work,
            timeout,
            is_abandoned: self.rng.chance(1, 10),
        };
        self.started.orders.push(order.clone());
        Some(Order::Start(order))
    }

    fn running(&self, overview: &Overview) -> Vec<&OperationOrder> {
        let all = self.started.orders.iter();
        all.filter(|one| overview.operations.contains(&one.id))
            .collect()
    }

    /// A host that is usually in service.
    fn host(&mut self, overview: &Overview) -> Option<String> {
        let is_careless = self.rng.chance(1, 5);
        let hosts = overview.hosts.iter().filter(|host| {
            let mut inactive = overview.inactive_agents.iter();
            let is_inactive = inactive.any(|id| host.agent_id.as_ref() == Some(id));
            is_careless || (host.is_running && !is_inactive)
        });
        Some(self.pick(hosts)?.name.clone())
    }

    /// An owner that usually has data, and that no running operation is about.
    fn owner(&mut self, overview: &Overview) -> Option<Owner> {
        let site = &overview.site;
        let apps = site.file.apps.keys().cloned().map(Owner::App);
        let volumes = VOLUME_NAMES.map(|name| Owner::Volume(name.into()));
        let mut owners = Vec::from_iter(apps.chain(volumes));
        if self.rng.chance(9, 10) {
            let running = self.running(overview).into_iter();
            let subjects = running.filter_map(|one| one.work.owner());
            let busy = Vec::from_iter(subjects.flat_map(|one| site.file.set_of(one)));
            let is_defined = |owner: &Owner| site.file.volumes.contains_key(owner.name());
            owners
                .retain(|one| (site.home(one).is_some() || is_defined(one)) && !busy.contains(one));
        }
        self.pick(owners)
    }

    fn move_volume(&mut self, overview: &Overview) -> Option<Order> {
        let owner = self.owner(overview)?;
        self.move_of(owner, overview)
    }

    fn move_of(&mut self, owner: Owner, overview: &Overview) -> Option<Order> {
        let home = overview.site.home(&owner).and_then(|one| one.host.as_ref());
        let mut to = self.host(overview)?;
        if home == Some(&to) {
            to = self.host(overview)?;
        }
        let force = self.rng.chance(1, 2);
        self.start(Work::Move { owner, to, force })
    }

    fn restore_volume(&mut self, overview: &Overview) -> Option<Order> {
        let is_lost = |copy: &&CopyRow| {
            let mut stopped = overview.hosts.iter().filter(|host| !host.is_running);
            copy.state == CopyState::Current
                && stopped.any(|host| copy.host.as_ref() == Some(&host.name))
        };
        let owner = match self.pick(overview.site.copies.iter().filter(is_lost)) {
            Some(lost) if self.rng.chance(2, 3) => lost.owner.clone(),
            _ => self.owner(overview)?,
        };
        self.restore_of(owner, overview)
    }

    fn restore_of(&mut self, owner: Owner, overview: &Overview) -> Option<Order> {
        let backups = &overview.site.backups;
        let has_backup = backups.iter().any(|(_, of)| *of == owner);
        let from = match self.rng.below(8) {
            0 => DataSource::NewestBackup,
            1..=3 if has_backup => DataSource::NewestBackup,
            4 if !backups.is_empty() => DataSource::Backup(self.pick(backups)?.0.clone()),
            1 | 5 => DataSource::Import,
            _ => DataSource::Upload,
        };
        let host = self.host(overview);
        let on = if self.rng.chance(1, 3) { host } else { None };
        let force = self.rng.chance(1, 2);
        self.start(Work::Restore {
            owner,
            from,
            on,
            force,
        })
    }

    fn convert_volume(&mut self, overview: &Overview) -> Option<Order> {
        let from = self.owner(overview)?;
        self.conversion_of(from, overview)
    }

    fn conversion_of(&mut self, from: Owner, overview: &Overview) -> Option<Order> {
        let site = &overview.site;
        let is_careless = self.rng.chance(1, 8);
        let is_free = |name: &&str| {
            let is_listed = site.copies.iter().any(|copy| copy.owner.name() == *name);
            is_careless || !(is_listed || site.file.volumes.contains_key(*name))
        };
        let Some(to) = self.pick(VOLUME_NAMES.into_iter().filter(is_free)) else {
            // Free a name for the next attempt.
            let all = site.copies.iter();
            let undefined = all.filter(|one| !site.file.volumes.contains_key(one.owner.name()));
            let copy = self.pick(undefined.filter(|one| one.state != CopyState::Current))?;
            return Some(Order::Site(SiteOrder::Wipe(copy.key.clone())));
        };
        let is_unsized = self.rng.chance(1, 4);
        self.start(Work::Convert {
            from,
            to: to.into(),
            is_unsized,
        })
    }

    fn drain(&mut self, overview: &Overview) -> Option<Order> {
        let mut hosts = vec![self.host(overview)?];
        if self.rng.chance(1, 5) {
            hosts.push(self.host(overview)?);
            hosts.dedup();
        }
        let start_first = self.rng.chance(1, 2);
        self.start(Work::Drain { hosts, start_first })
    }

    /// A step runs so briefly that a drain would rarely meet it by chance.
    pub(super) fn drain_under_step(&mut self, overview: &Overview) -> Option<Order> {
        let step = overview.site.tasks.iter().find(|task| task.app == STEP)?;
        if !self.running(overview).is_empty() || self.rng.chance(3, 4) {
            return None;
        }
        let hosts = vec![step.host.clone()];
        let start_first = false;
        self.start(Work::Drain { hosts, start_first })
    }

    fn rebalance(&mut self, overview: &Overview) -> Option<Order> {
        let site = &overview.site;
        let mut places = Vec::new();
        for task in &site.tasks {
            if site.file.apps[&task.app].storage == Storage::None && task.app != "proxy" {
                places.push((task.app.clone(), task.host.clone()));
            }
        }
        let mut moves = Vec::new();
        for _ in 0..=self.rng.below(4) {
            let to = self.host(overview)?;
            let others = places.iter_mut().filter(|(_, host)| *host != to);
            let (app, host) = self.pick(others)?;
            moves.push(TaskMove {
                app: app.clone(),
                from: std::mem::replace(host, to.clone()),
                to,
            });
        }
        if self.rng.chance(1, 10) {
            // The plan may be outdated.
            moves.push(moves.last()?.clone());
        }
        let at_once = self.pick([1, 2, 3])?;
        self.start(Work::Rebalance { moves, at_once })
    }

    fn remove_host(&mut self, overview: &Overview) -> Option<Order> {
        let mut stopped = overview.hosts.iter().filter(|host| !host.is_running);
        let host = match stopped.next() {
            Some(host) => host.name.clone(),
            None => self.host(overview)?,
        };
        let is_replaced = self.rng.chance(1, 2);
        self.start(Work::RemoveHost { host, is_replaced })
    }

    fn decide_on_copy(&mut self, overview: &Overview) -> Option<Order> {
        let copies = &overview.site.copies;
        let disputed = copies.iter().find(|one| one.state == CopyState::Disputed);
        let copy = disputed.or(self.pick(copies))?;
        Some(self.decision_on(copy, overview))
    }

    fn decision_on(&mut self, copy: &CopyRow, overview: &Overview) -> Order {
        let key = copy.key.clone();
        let home = overview.site.home(&copy.owner);
        let current = home.filter(|home| home.state == CopyState::Current);
        Order::Site(match self.rng.below(5) {
            0 => SiteOrder::SetAside(key),
            1 | 2 if copy.state != CopyState::Current => SiteOrder::Undelete {
                key,
                replace: current.map(|one| one.key.clone()),
            },
            _ => SiteOrder::Wipe(key),
        })
    }

    fn change_site(&mut self, overview: &Overview) -> Option<Order> {
        let site = &overview.site;
        Some(Order::Site(match self.rng.below(12) {
            0 => SiteOrder::Destroy,
            1 => SiteOrder::WipeBackup(self.pick(&site.backups)?.0.clone()),
            2..=4 => SiteOrder::MakeBackup(self.pick(&site.copies)?.owner.clone()),
            5 | 6 => SiteOrder::Kill(self.pick(&site.tasks)?.id.clone()),
            _ => SiteOrder::Rollback(self.pick(site.deployments.values())?.clone()),
        }))
    }

    fn lose_host(&mut self, overview: &Overview) -> Option<Order> {
        if overview.hosts.iter().any(|host| !host.is_running) || self.rng.chance(1, 2) {
            return None;
        }
        let host = self.pick(&overview.site.copies)?.host.clone()?;
        self.started.skipped_repairs = 4 + self.rng.below(6);
        Some(match self.rng.chance(1, 4) {
            true => Order::ReplaceDisk(host),
            false => Order::PowerOff(host),
        })
    }

    /// Returns a host to service, unless an operation is busy with hosts.
    pub(super) fn repair_hosts(&mut self, overview: &Overview) -> Option<Order> {
        if self.started.skipped_repairs > 0 {
            self.started.skipped_repairs -= 1;
            return None;
        }
        let mut running = self.running(overview).into_iter();
        if running.any(|one| one.work.owner().is_none()) && self.rng.chance(9, 10) {
            return None;
        }
        self.undo(overview)
    }

    pub(super) fn disturb_any(&mut self, overview: &Overview) -> Option<Order> {
        let last = self.started.orders.last().map(|one| one.id.clone());
        let id = self.pick(overview.operations.iter().cloned().chain(last))?;
        self.disturb(&id, overview)
    }

    /// Draws an order that concerns the operation `id`: a repetition, a cancellation, or something
    /// that conflicts with it.
    pub fn disturb(&mut self, id: &str, overview: &Overview) -> Option<Order> {
        let mut all = self.started.orders.iter();
        let order = all.find(|one| one.id == id)?.clone();
        let id = order.id.clone();
        match self.rng.below(12) {
            0 => Some(Order::Start(order)),
            1 => {
                // Other work under the same id.
                let work = match order.work.owner() {
                    Some(_) => Work::Restore {
                        owner: Owner::App("worker".into()),
                        from: DataSource::Import,
                        on: None,
                        force: true,
                    },
                    None => Work::Rebalance {
                        moves: Vec::new(),
                        at_once: 1,
                    },
                };
                Some(Order::Start(OperationOrder { work, ..order }))
            }
            2 => Some(Order::Cancel {
                id,
                reactivate: self.rng.chance(2, 3),
            }),
            3 if order.work.owner().is_some() => Some(Order::GiveUp(id)),
            4..=8 if order.work.owner().is_some() => self.disturb_data(&order.work, overview),
            _ => self.disturb_hosts(&order.work, overview),
        }
    }

    fn disturb_data(&mut self, work: &Work, overview: &Overview) -> Option<Order> {
        let site = &overview.site;
        let mut set = site.file.set_of(work.owner()?);
        if let Work::Convert { to, .. } = work {
            set.insert(Owner::Volume(to.clone()));
        }
        let member = self.pick(set.iter())?.clone();
        let has_data = site.home(&member).is_some();
        match self.rng.below(8) {
            0 if has_data => self.move_of(member, overview),
            1 if has_data => self.restore_of(member, overview),
            2 if has_data => self.conversion_of(member, overview),
            3..=5 => {
                let own = site.copies.iter().filter(|one| set.contains(&one.owner));
                let copy = self.pick(own.filter(|one| one.state != CopyState::Replaced))?;
                Some(self.decision_on(copy, overview))
            }
            _ => match &member {
                Owner::App(name) => self.disturb_app(name, overview),
                Owner::Volume(name) => self.disturb_volume(name, overview),
            },
        }
    }

    fn disturb_hosts(&mut self, work: &Work, overview: &Overview) -> Option<Order> {
        let mut names = work.hosts();
        let home = work.owner().and_then(|owner| overview.site.home(owner));
        names.extend(home.and_then(|home| home.host.as_ref()));
        let host = self.pick(names)?.clone();
        let mut rows = overview.hosts.iter();
        let agent_id = rows.find(|one| one.name == host)?.agent_id.clone()?;
        match self.rng.below(12) {
            0 => Some(Order::MarkGone { agent_id }),
            1 => Some(Order::Drain { agent_id }),
            2 => Some(Order::Deactivate { agent_id }),
            3 => Some(self.begin_maintenance(host)),
            4 => self.start(Work::RemoveHost {
                host,
                is_replaced: false,
            }),
            5..=7 if work.owner().is_none() => Some(Order::Reactivate { agent_id }),
            5 | 6 if overview.hosts.iter().all(|one| one.is_running) => {
                self.started.skipped_repairs = 8;
                Some(Order::PowerOff(host))
            }
            8 | 9 if work.owner().is_none() => {
                let owner = self.owner(overview)?;
                self.start(Work::Move {
                    owner,
                    to: host,
                    force: true,
                })
            }
            _ => {
                let start_first = self.rng.chance(1, 2);
                let hosts = vec![host];
                self.start(Work::Drain { hosts, start_first })
            }
        }
    }
}
