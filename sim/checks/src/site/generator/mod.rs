//! Decides what the users of a run do next.
//!
//! | module | contents |
//! |---|---|
//! | [`features`] | what the seed switches on |
//! | this one | the operator's random orders, which `operator::model` draws |
//! | [`apps`], [`group`] | the definitions that these orders deploy |
//! | [`aim`] | faults and conflicting orders in the phases of operations |
//! | [`ending`] | the repairs and the removal of everything, once all faults are healed |
//! | [`jobs`] | the users of a job scheduler, whose jobs mount the group's volumes |
//! | [`script`] | a chosen last order, for the tests of predictions |
//! | [`deployers`] | users of all kinds of deployments |
//! | [`publishers`] | users of the cluster network and of domains |
//! | [`releases`] | an operator who ships releases of one project |
//! | [`vault`], [`teams`] | the users of a place for backups, and two teams |

mod aim;
pub(crate) mod apps;
pub(crate) mod deployers;
mod ending;
pub(crate) mod features;
pub(crate) mod group;
pub(crate) mod jobs;
pub(crate) mod publishers;
pub(crate) mod releases;
pub(crate) mod script;
pub(crate) mod teams;
pub(crate) mod vault;

use super::driver::overview::overview;
use super::{Context, LOOK_EVERY, Site, Stage, Wake, services};
use crate::operator::model::{BackupOrder, Operator, Order, Overview, Workload};
use features::Features;
use script::{Script, Scripted};
use std::time::Duration;
use tepui_apps::{PathId, Services};
use tepui_core::access::HostId;
use tepui_core::rng::Rng;
use tepui_sim::replicated::Intervention;

/// If no leader has refused a clone's registration within this time, the clone is removed.
const REFUSED_WITHIN: Duration = Duration::from_secs(2);

pub(crate) fn pick<T: Clone>(rng: &mut Rng, items: &[T]) -> T {
    items[rng.below(items.len() as u64) as usize].clone()
}

pub(crate) fn path(text: &str) -> PathId {
    PathId::parse(text).expect("users write valid ids")
}

#[derive(Debug)]
pub(crate) struct Generator {
    pub operator: Operator,
    pub vault: Option<vault::Vault>,
    pub teams: Option<teams::Teams>,
    pub publishers: Option<publishers::Publishers>,
    pub deployers: Option<deployers::Deployers>,
    pub releaser: Option<releases::Releaser>,
    pub ending: ending::Ending,
    scripted: Option<Scripted>,
    /// A cloned host whose registration a leader is expected to refuse, and when it has booted.
    new_clone: Option<(String, Duration)>,
}

impl Generator {
    pub fn new(features: &Features, script: Option<&Script>, rng: &Rng) -> Generator {
        let orders = rng.fork("orders");
        let mut operator = match features.apps {
            true => Operator::new(orders),
            false => Operator::of_site(orders, features.host_weight),
        };
        if features.apps && features.named_volumes {
            operator.add_site(features.host_weight);
        }
        if features.routing {
            operator.add_routing();
        }
        if features.backups {
            operator.add_backups();
        }
        if features.sharing {
            operator.add_sharing();
        }
        if features.apps && features.steps {
            operator.add_steps();
        }
        if features.is_weighted {
            operator.vary_weights();
        }
        Generator {
            operator: operator.with_step(features.steps),
            vault: features.place.then(|| vault::Vault::new(rng.fork("vault"))),
            teams: features.teams.then(|| teams::Teams::new(rng.fork("teams"))),
            publishers: (features.publishers).then(|| publishers::Publishers::new(rng.clone())),
            deployers: (features.deployers).map(|own| deployers::Deployers::new(&own, rng.clone())),
            releaser: (features.releases).then(|| releases::Releaser::new(rng.fork("releases"))),
            ending: ending::Ending::default(),
            scripted: script.map(Scripted::new),
            new_clone: None,
        }
    }
}

impl Site {
    pub(crate) fn begin(&mut self, cx: &mut Context<'_>) {
        cx.note(|| format!("{:?}", self.features));
        self.hosts.begin(cx, self.features.named_volumes);
        self.wake_after(cx, LOOK_EVERY, Wake::Look);
        if self.features.has_operator() {
            self.wake_after(cx, self.features.every, Wake::Order);
        }
        if let Some(acme) = &mut self.acme {
            acme.on_wake(cx);
        }
        if self.features.publishers {
            cx.probe("site.publishers-chosen");
            self.publish(cx);
        }
        if self.features.releases {
            cx.probe("site.releases-chosen");
        }
        self.begin_deploying(cx);
        if self.features.apps && self.features.named_volumes {
            cx.probe("site.apps-beside-the-group");
        }
    }

    /// What the operator sees.
    pub(crate) fn overview(&self, cx: &Context<'_>) -> Option<Overview> {
        let mut seen = overview(services(cx)?, &self.hosts.weather.rows());
        if self.features.named_volumes {
            let all = self.operations.iter();
            let open = all.filter(|(_, one)| one.is_running() || one.volumes.is_unsettled);
            seen.operations = open.map(|(id, _)| id.clone()).collect();
            seen.site = cx.leader()?.listing()?.clone();
            seen.inactive_agents = self.hosts.weather.inactive_agents();
        }
        Some(seen)
    }

    /// Lets the users act who do not wait for the operator's next order.
    pub(crate) fn act(&mut self, cx: &mut Context<'_>, leader: &Services) {
        if let Some(vault) = &mut self.generator.vault {
            vault.act(cx, leader, &mut self.hosts, &mut self.driver);
        }
        if let Some(teams) = &mut self.generator.teams {
            teams.act(cx, leader, &mut self.driver);
        }
        self.release(cx, leader);
        self.follow_script(cx, leader);
    }

    fn is_waiting(&self) -> bool {
        self.generator.new_clone.is_some() || self.driver.pending().next().is_some()
    }

    /// Plans the order after this one. Returns whether the operator can give one now.
    pub(crate) fn plan_next_order(&mut self, cx: &mut Context<'_>) -> bool {
        let has_group = self.features.named_volumes;
        // A long pause lets timeouts expire.
        let periods = match self.stage {
            Stage::Random if has_group && self.rng.chance(1, 25) => 16,
            Stage::Random if !has_group && self.rng.chance(1, 30) => 60,
            Stage::Random => 2,
            Stage::Repairing(_) | Stage::Removing(_) => 1,
        };
        let longest = self.features.every * periods;
        let wait = self.rng.between(Duration::from_millis(1), longest);
        self.wake_after(cx, wait, Wake::Order);
        if has_group {
            self.rejoin_hosts(cx);
        }
        let mut scripts = self.generator.scripted.iter();
        !self.is_waiting()
            && !scripts.any(|one| one.has_begun(cx.now()))
            && services(cx).is_some()
            && (cx.is_subscribed() || !has_group)
    }

    pub(crate) fn give_next(&mut self, cx: &mut Context<'_>) {
        let Some((leader, seen)) = services(cx).zip(self.overview(cx)) else {
            return;
        };
        let orders = match self.stage {
            Stage::Random => return self.give_random(cx, leader, &seen),
            Stage::Repairing(since) => self.repair(cx, leader, since, &seen),
            Stage::Removing(since) => self.remove_all(cx, since, &seen),
        };
        for order in orders {
            self.give(cx, order);
        }
    }

    fn give_random(&mut self, cx: &mut Context<'_>, leader: &Services, seen: &Overview) {
        if self.driver.has_old_form() && self.rng.chance(1, 2) {
            return self.submit_old_form(cx);
        }
        let Some(order) = self.draw_order(leader, seen, cx.now()) else {
            return;
        };
        if self.rng.chance(1, 10) && self.open_form(cx, &order) {
            return;
        }
        match &order {
            Order::Deploy { build, force } if self.rng.chance(1, 5) => {
                let (first, force) = (build.workload, *force);
                let mut orders = vec![order];
                for workload in Workload::ALL {
                    if workload != first && self.rng.chance(1, 3) {
                        let build = self.generator.operator.good_build(workload);
                        orders.push(Order::Deploy { build, force });
                    }
                }
                self.give_together(cx, orders);
            }
            Order::CloneHost { of, to } => self.clone_host(cx, of, to),
            _ => self.give_with_plot(cx, order),
        }
    }

    fn draw_order(&mut self, leader: &Services, seen: &Overview, now: Duration) -> Option<Order> {
        let has_group = self.features.named_volumes;
        if has_group && seen.site.file.apps.is_empty() {
            return self.generator.operator.deploy_site(seen);
        }
        if self.features.accumulates_backups && self.rng.chance(if has_group { 3 } else { 5 }, 6) {
            return self.tend_backups(leader, seen);
        }
        // Many kinds of orders about the group have nothing to act on.
        let attempts = if has_group { 4 } else { 1 };
        (0..attempts).find_map(|_| {
            let order = self.generator.operator.draw(seen)?;
            (!self.is_too_early(&order, now)).then_some(order)
        })
    }

    /// Draws an order that lets backups accumulate. Mostly there is none.
    fn tend_backups(&mut self, leader: &Services, seen: &Overview) -> Option<Order> {
        let operator = &mut self.generator.operator;
        let workload = pick(&mut self.rng, &[Workload::Database, Workload::Pair]);
        let exists = seen.app(workload).is_some_and(|app| app.instances > 0);
        let mut backups = leader.backups();
        backups.retain(|view| Workload::of(view.backup.owner.id().as_str()).is_some());
        let order = match self.rng.below(20) {
            drawn if drawn == 0 || !exists => {
                let build = operator.good_build(workload);
                return Some(Order::Deploy { build, force: true });
            }
            1 => return operator.undo(seen),
            2 | 3 => BackupOrder::Make(workload),
            4 if !backups.is_empty() => {
                BackupOrder::Wipe(pick(&mut self.rng, &backups).backup.label.id.to_string())
            }
            _ => return None,
        };
        Some(Order::VolumeBackup(order))
    }

    /// As documented, a leader can distinguish a clone from its original only while the original is
    /// running. So a host is cloned only while it runs, and no fault starts until a leader has
    /// refused the clone once. The checks of operations tell hosts apart by their agents' ids, so
    /// their runs have no clones.
    fn clone_host(&mut self, cx: &mut Context<'_>, of: &str, to: &str) {
        let usable = cx.usable_agents();
        let runs = |host: &str| usable.values().any(|one| *one == host);
        if self.features.named_volumes || !runs(of) || !runs(to) {
            self.generator.operator.end_clone();
            return;
        }
        cx.intervene(Intervention::SuspendFaults(true));
        self.generator.new_clone = Some((to.into(), cx.now()));
        let (of, to) = (of.into(), to.into());
        self.give(cx, Order::CloneHost { of, to });
    }

    /// Ends the wait for a leader's refusal of a new clone, when it is time.
    pub(crate) fn watch_clone(&mut self, cx: &mut Context<'_>) {
        let is_due =
            |(_, booted_at): &mut (String, Duration)| *booted_at + REFUSED_WITHIN <= cx.now();
        let Some((host, _)) = self.generator.new_clone.take_if(is_due) else {
            return;
        };
        if cx.is_refused_clone(&host) {
            cx.probe("operator.clone-refused");
        } else if let Some(order) = self.generator.operator.end_clone() {
            self.give(cx, order);
        }
        cx.intervene(Intervention::SuspendFaults(false));
    }

    /// A host whose removal has ended joins again, with its disk.
    fn rejoin_hosts(&mut self, cx: &mut Context<'_>) {
        let Some(master) = cx.leading_master() else {
            return;
        };
        let now = cx.now();
        for name in Vec::from_iter(self.hosts.weather.hosts.keys().cloned()) {
            let identity = HostId(self.hosts.weather.hosts[&name].identity);
            let all = self.operations.values();
            let mut recent = all.filter(|one| one.is_recent(now, Duration::from_secs(2)));
            if master.registry().access().is_revoked(identity)
                && !recent.any(|one| one.host_work.is_some() && one.source.as_ref() == Some(&name))
            {
                self.disturb_host(&name, now);
                self.hosts.join(cx, &name, None);
            }
        }
    }
}
