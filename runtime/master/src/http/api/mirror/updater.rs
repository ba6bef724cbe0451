//! Fills the mirror, which is the web UI's copy of the leader's state, and keeps it up to date.

use super::copy::{self, Interner, moment};
use super::facts::{Facts, FrameworkFact, FullState, Settings, is_down, offers};
use super::missing::Missing;
use super::settled::SlowState;
use super::{Mirror, Update};
use crate::http::api::disks::Disks;
use crate::http::api::releases::Releases;
use crate::http::api::usage::Usage;
use crate::http::api::{now, operations};
use crate::http::master::MasterHttp;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tepui_api::model::{self, AgentState, Cluster, FrameworkState};
use tepui_api::view::OperationRow;
use tepui_core::ids::{AgentId, FrameworkId, OfferId, TaskId};
use tepui_core::model::{Offer, TaskState};
use tepui_core::time::Wall;
use tepui_core_master::MasterNode;
use tepui_core_master::leading::{ClaimView, KnownTask};

/// How often the updater copies changes from the leader's state to the mirror.
const INTERVAL: Duration = Duration::from_millis(250);

/// How often the sums of roles, and the parts that rarely change, are recomputed.
const SLOW_INTERVAL: Duration = Duration::from_secs(2);

/// How long the mirror is kept without a reader.
const UNUSED_MAX: Duration = Duration::from_secs(300);

/// The maximum number of tasks that are polled for an acknowledgement at once.
const AWAITING_MAX: usize = 10_000;

/// How many ended tasks of each framework are kept, as in the leader.
const ENDED_MAX: usize = 1_000;

/// Fills the mirror, which is the web UI's copy of the leader's state, and keeps it up to date.
pub struct Updater {
    mirror: Mirror,
    master: MasterHttp,
    strings: Interner,
    /// Ended tasks by framework, oldest first.
    ended: HashMap<Arc<str>, VecDeque<Arc<str>>>,
    update: Update,
    /// The time at which this updater was created. It distinguishes the mirror's current contents
    /// from those that earlier updaters copied from the leader.
    epoch: u64,
    number: u64,
    /// How many of the timeline's events have been copied to the mirror.
    seen: u64,
    /// Tasks whose status was unacknowledged when they were last read. Acknowledgements cause no
    /// notice, so these tasks are polled.
    awaiting: BTreeSet<(FrameworkId, TaskId)>,
    has_running_operations: bool,
    missing: Missing,
    disks: Disks,
    usage: Usage,
    releases: Releases,
}

impl Updater {
    /// Creates an updater. The mirror is not filled yet.
    pub fn new(mirror: Mirror, master: MasterHttp) -> Updater {
        Updater {
            mirror,
            master,
            strings: Interner::default(),
            ended: HashMap::new(),
            update: Update::default(),
            epoch: now().0,
            number: 0,
            seen: 0,
            awaiting: BTreeSet::new(),
            has_running_operations: false,
            missing: Missing::default(),
            disks: Disks::default(),
            usage: Usage::default(),
            releases: Releases::default(),
        }
    }

    /// Updates the mirror until it has no more readers, or this master loses the leadership.
    pub async fn run(mut self) {
        let shared = Arc::clone(&self.mirror.0);
        shared.changes.collect(true);
        if self.fill().await {
            let mut slow = Instant::now();
            while !self.retire(true) {
                tokio::select! {
                    () = tokio::time::sleep(INTERVAL) => {}
                    () = shared.hurry.notified() => {}
                }
                shared.is_reading.store(true, Ordering::Release);
                let wanted = shared.wanted.load(Ordering::Acquire);
                let is_wanted = shared.is_all_wanted.swap(false, Ordering::AcqRel);
                let is_slow = is_wanted || slow.elapsed() >= SLOW_INTERVAL;
                if is_slow {
                    slow = Instant::now();
                }
                let is_leading = self.refresh(is_slow).await.is_some();
                shared.is_reading.store(false, Ordering::Release);
                if !is_leading {
                    break;
                }
                shared.reads.send_replace(wanted);
            }
        }
        self.retire(false);
    }

    /// Drops the mirror's content, and returns whether it did. With `if_unused`, it does so only if
    /// there has been no reader for a while.
    fn retire(&self, if_unused: bool) -> bool {
        let shared = &self.mirror.0;
        let mut used = shared.used.lock();
        if if_unused && used.is_some_and(|used| used.elapsed() < UNUSED_MAX) {
            return false;
        }
        // The next reader starts a new updater, which must not find any state of this one.
        *used = None;
        shared.changes.collect(false);
        let old = shared.cluster.write().take();
        shared.updates.send_replace(Update::default());
        drop(used);
        drop(old);
        true
    }

    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&MasterNode) -> Option<T> + Send + 'static,
    ) -> Option<T> {
        self.master.node.inspect(read).await.flatten()
    }

    /// Fills the mirror with a copy of the leader's entire state. Returns `false` if this master is
    /// not the leader.
    async fn fill(&mut self) -> bool {
        let Some(everything) = self.read(FullState::read).await else {
            return false;
        };
        let Some(offers) = self.read(offers).await else {
            return false;
        };
        let Some(operations) = self.read(operations::read).await else {
            return false;
        };
        self.strings = Interner::default();
        self.ended.clear();
        let mut cluster = Cluster::default();
        self.put_operations(operations, &mut cluster);
        cluster.about = self.about(&everything);
        cluster.reserve = tepui_api::risks::Reserve::pending();
        let made_at = offers.iter().map(|(offer, at)| (&offer.id, *at)).collect();
        self.put_claims(&everything.snapshot.claims, &mut cluster);
        self.copy_all(everything, &made_at, &mut cluster);
        self.releases = Releases::default();
        self.releases.ask(&cluster);
        self.releases.wait().await;
        self.releases.store(&mut cluster);
        self.seen = self.mirror.0.timeline.copy(0, &mut cluster);
        self.update.others += 1;
        self.publish(&mut cluster);
        *self.mirror.0.cluster.write() = Some(cluster);
        self.mirror.0.updates.send_replace(self.update.clone());
        true
    }

    fn is_secure(&self) -> bool {
        self.master.security.access().mode == tepui_core::access::Mode::Secure
    }

    fn about(&self, everything: &FullState) -> model::About {
        let about = &self.master.about;
        let leader = &everything.snapshot.leader;
        let id = Arc::from(leader.id.0.to_string());
        model::About {
            is_secure: self.is_secure(),
            is_trial: tepui_http::secure::is_trial(),
            ca_expires: self.master.security.ca_expires(),
            name: Arc::from(about.cluster.as_str()),
            colour: Arc::from(""),
            version: Arc::from(env!("CARGO_PKG_VERSION")),
            here: Arc::clone(&id),
            address: Arc::from(leader.address.as_str()),
            leader: Some(id),
            elected_at: moment(everything.snapshot.elected_at),
            quorum: u32::try_from(everything.settings.masters.quorum).unwrap_or(u32::MAX),
        }
    }

    fn copy_all(
        &mut self,
        everything: FullState,
        made_at: &BTreeMap<&OfferId, Wall>,
        cluster: &mut Cluster,
    ) {
        let FullState {
            snapshot,
            unreachable,
            gone,
            settings,
        } = everything;
        let strings = &mut self.strings;
        let operator = &settings.operator;
        for part in &snapshot.agents {
            let mark = operator.marks.get(&part.id);
            cluster.put_agent(copy::agent(part, mark, is_down(operator, part), strings));
        }
        for info in &snapshot.agents_recovered {
            cluster.put_agent(copy::missing(info, snapshot.elected_at, strings));
        }
        for unreachable in &unreachable {
            let agent = copy::missing(&unreachable.admission.info, unreachable.since, strings);
            cluster.put_agent(model::Agent {
                state: AgentState::Unreachable,
                ..agent
            });
        }
        for (id, at, info) in &gone {
            cluster.put_agent(match info {
                Some(info) => copy::gone_with_name(info, *at, strings),
                None => copy::gone(id.as_str(), *at, strings),
            });
        }
        for ended in &snapshot.frameworks_ended {
            let times = [ended.registered_at, ended.at];
            cluster.put_framework(copy::ended_framework(&ended.info, times, strings));
            let id = ended.info.id.as_ref().map_or("", |id| id.as_str());
            for task in &ended.tasks {
                cluster.put_task(copy::task(id, &KnownTask::from(task), strings));
            }
        }
        for part in &snapshot.frameworks {
            let stored = part
                .info
                .id
                .as_ref()
                .and_then(|id| settings.schedulers.get(id));
            cluster.put_framework(copy::framework(part, stored.map(String::as_str), strings));
            let id = part.info.id.as_ref().map_or("", |id| id.as_str());
            for task in &part.tasks_ended {
                let task = copy::task(id, &KnownTask::from(task), strings);
                let ended = self.ended.entry(Arc::clone(&task.framework_id));
                ended.or_default().push_back(Arc::clone(&task.id));
                cluster.put_task(task);
            }
            for task in &part.tasks {
                let known = KnownTask::from(task);
                if known.awaiting.is_some()
                    && let Some(id) = &part.info.id
                {
                    let task_id = known.info.task_id.clone();
                    self.awaiting.insert((id.clone(), task_id));
                }
                cluster.put_task(copy::task(id, &known, strings));
            }
            for offer in &part.offers {
                let since = made_at.get(&offer.id).map_or_else(now, |at| moment(*at));
                cluster.put_offer(copy::offer(offer, since, strings));
            }
        }
        let settled = SlowState::of(&settings, cluster);
        self.settle(settled, &settings, cluster);
    }

    /// Reads what changed since the last time. `None` if this master no longer leads.
    async fn refresh(&mut self, is_slow: bool) -> Option<()> {
        let mut changed = self.mirror.0.changes.take();
        if changed.everything {
            return self.fill().await.then_some(());
        }
        // New notes and reasons for waits cause no notice.
        changed.operations |= self.has_running_operations;
        if changed.is_empty() && !is_slow {
            return Some(());
        }
        let settings = match is_slow {
            true => Some(self.read(Settings::read).await?),
            false => None,
        };
        if let Some(settings) = &settings {
            // Mark the frameworks, and the tasks that await an acknowledgement, to be read again.
            // They must be polled, because the master emits no notice when a framework answers an
            // offer, suppresses offers or acknowledges an update.
            changed
                .frameworks
                .extend(settings.frameworks.iter().cloned());
            let awaiting = self.awaiting.iter().take(AWAITING_MAX);
            let awaiting: Vec<_> = awaiting.cloned().collect();
            for task in awaiting {
                self.awaiting.remove(&task);
                changed.tasks.insert(task);
            }
        }
        let before = self.update.clone();
        if changed.offers || is_slow {
            let offers = self.read(offers).await?;
            let changes = self.put_offers(&offers);
            changed.agents.extend(changes);
        }
        let shared = Arc::clone(&self.mirror.0);
        if changed.claims || changed.offers || is_slow {
            let claims = self.claims().await?;
            let changes = self.put_claims(&claims, shared.cluster.write().as_mut()?);
            changed.agents.extend(changes);
        }
        if changed.operations {
            let operations = self.read(operations::read).await?;
            self.put_operations(operations, shared.cluster.write().as_mut()?);
        }
        while !(changed.agents.is_empty()
            && changed.frameworks.is_empty()
            && changed.tasks.is_empty())
        {
            let read = move |node: &MasterNode| {
                let mut changed = changed;
                let facts = Facts::read(node, &mut changed)?;
                Some((facts, changed))
            };
            let (facts, rest) = self.read(read).await?;
            changed = rest;
            self.put(facts);
        }
        let settled = match &settings {
            // A read lock is enough here, so readers are not blocked.
            Some(settings) => Some(SlowState::of(settings, shared.cluster.read().as_ref()?)),
            None => None,
        };
        self.releases.ask(shared.cluster.read().as_ref()?);
        self.releases.wait().await;
        let mut lock = shared.cluster.write();
        let cluster = lock.as_mut()?;
        let changes = self.releases.store(cluster);
        self.update.agents += changes;
        self.update.others += changes;
        if let (Some(settled), Some(settings)) = (settled, &settings) {
            self.settle(settled, settings, cluster);
        }
        let seen = shared.timeline.copy(self.seen, cluster);
        self.update.others += seen - self.seen;
        self.seen = seen;
        if self.update != before {
            self.publish(cluster);
            shared.updates.send_replace(self.update.clone());
        }
        cluster.as_of = now();
        Some(())
    }

    fn publish(&mut self, cluster: &mut Cluster) {
        self.number += 1;
        self.update.at = Arc::from(format!("{}:{}", self.epoch, self.number));
        cluster.at = Arc::clone(&self.update.at);
        cluster.as_of = now();
    }

    async fn claims(&self) -> Option<Vec<ClaimView>> {
        let clock = self.master.clock;
        self.read(move |node| Some(node.leading()?.claims(clock.now())))
            .await
    }

    /// Replaces the claims. Returns the agents that had or have a hold. They must be read again,
    /// because no notice reports that free capacity has become held, or the reverse.
    fn put_claims(&mut self, views: &[ClaimView], cluster: &mut Cluster) -> BTreeSet<AgentId> {
        let strings = &mut self.strings;
        let claims: Vec<_> = views
            .iter()
            .map(|view| copy::claim(view, strings))
            .collect();
        let held_on = copy::held_on(views, strings);
        let with_holds = cluster
            .claims()
            .iter()
            .chain(&claims)
            .flat_map(|claim| &claim.agents);
        let agents = with_holds.filter_map(|id| AgentId::new(id).ok()).collect();
        if cluster.claims() != claims || *cluster.holds() != held_on {
            self.update.others += 1;
            cluster.set_claims(claims, held_on);
        }
        agents
    }

    fn put_operations(&mut self, operations: Vec<OperationRow>, cluster: &mut Cluster) {
        self.has_running_operations = operations.iter().any(OperationRow::is_running);
        if cluster.operations != operations {
            self.update.others += 1;
            cluster.operations = operations;
        }
    }

    /// Replaces the offers. Returns the agents whose free resources changed.
    fn put_offers(&mut self, offers: &[(Arc<Offer>, Wall)]) -> BTreeSet<AgentId> {
        let shared = Arc::clone(&self.mirror.0);
        let mut lock = shared.cluster.write();
        let Some(cluster) = lock.as_mut() else {
            return BTreeSet::new();
        };
        let standing: BTreeSet<&str> = offers.iter().map(|(offer, _)| offer.id.as_str()).collect();
        let known = cluster.offers().keys();
        let old: Vec<Arc<str>> = known
            .filter(|id| !standing.contains(&***id))
            .cloned()
            .collect();
        let mut agents = BTreeSet::new();
        for id in old {
            let removed = cluster.end_offer(&id);
            let agent = removed.and_then(|offer| AgentId::new(&offer.agent_id).ok());
            agents.extend(agent);
        }
        for (offer, made_at) in offers {
            if !cluster.offers().contains_key(offer.id.as_str()) {
                cluster.begin_offer(copy::offer(offer, moment(*made_at), &mut self.strings));
                agents.insert(offer.agent_id.clone());
            }
        }
        self.update.others += u64::from(!agents.is_empty());
        agents
    }

    fn put(&mut self, facts: Facts) {
        let shared = Arc::clone(&self.mirror.0);
        let mut lock = shared.cluster.write();
        let Some(cluster) = lock.as_mut() else {
            return;
        };
        for framework in facts.frameworks {
            self.put_framework(framework, cluster);
        }
        self.update.tasks += facts.tasks.len() as u64;
        for (framework_id, task_id, known) in facts.tasks {
            match known {
                Some(known) => {
                    self.put_task(framework_id.as_str(), &known, cluster);
                    if known.awaiting.is_some() {
                        self.awaiting.insert((framework_id, task_id));
                    }
                }
                None => drop(cluster.remove_task(framework_id.as_str(), task_id.as_str())),
            }
        }
        self.update.agents += facts.agents.len() as u64;
        for agent in facts.agents {
            agent.put(cluster, &mut self.strings);
        }
    }

    fn put_framework(&mut self, framework: FrameworkFact, cluster: &mut Cluster) {
        match framework {
            FrameworkFact::Active(part, offers, stored) => {
                let framework = copy::framework(&part, stored.as_deref(), &mut self.strings);
                let offers = offers.map(|offers| copy::offers(&offers, cluster, &mut self.strings));
                let framework = model::Framework {
                    offers: offers.unwrap_or_default(),
                    ..framework
                };
                if cluster.framework(&framework.id) != Some(&framework) {
                    self.update.frameworks += 1;
                    cluster.put_framework(framework);
                }
            }
            FrameworkFact::Ended(info) => {
                self.update.frameworks += 1;
                let id = info.id.as_ref().map_or("", |id| id.as_str());
                let Some(known) = cluster.framework(id) else {
                    let now = Wall(i64::try_from(now().0).unwrap_or(i64::MAX));
                    let ended = copy::ended_framework(&info, [now; 2], &mut self.strings);
                    return cluster.put_framework(ended);
                };
                if known.state != FrameworkState::Ended {
                    cluster.put_framework(model::Framework {
                        state: FrameworkState::Ended,
                        since: now(),
                        ends_at: None,
                        ..known.clone()
                    });
                }
            }
        }
    }

    fn put_task(&mut self, framework_id: &str, known: &KnownTask, cluster: &mut Cluster) {
        let task = copy::task(framework_id, known, &mut self.strings);
        let ended = known.state.is_terminal() && known.state != TaskState::Unreachable;
        let had_ended = cluster
            .tasks()
            .get(framework_id, &task.id)
            .is_some_and(|before| !before.state.is_live());
        if ended && !had_ended {
            let list = self.ended.entry(Arc::clone(&task.framework_id));
            let list = list.or_default();
            list.push_back(Arc::clone(&task.id));
            if list.len() > ENDED_MAX
                && let Some(oldest) = list.pop_front()
            {
                let old = cluster.tasks().get(framework_id, &oldest);
                // Remove the task only if it has ended, because the framework may have reused its
                // id for a live task.
                if old.is_some_and(|old| !old.state.is_live()) {
                    cluster.remove_task(framework_id, &oldest);
                }
            }
        }
        cluster.put_task(task);
    }

    /// Copies the parts of the leader's state that rarely change into the web UI's `cluster`.
    fn settle(&mut self, settled: SlowState, settings: &Settings, cluster: &mut Cluster) {
        let SlowState {
            mut masters,
            maintenance,
            roles,
            forgotten,
            schedulers,
        } = settled;
        cluster.schedulers = schedulers;
        (cluster.expected_schedulers).clone_from(&settings.expected_schedulers);
        cluster.marked.clone_from(&settings.operator.preemptible);
        let names = self.master.security.host_names(&settings.hosts);
        if !Arc::ptr_eq(&names, &cluster.host_names) {
            cluster.host_names = names;
            self.update.agents += 1;
            self.update.others += 1;
        }
        if self.missing.update(settings, cluster) {
            self.update.tasks += 1;
            self.update.others += 1;
        }
        cluster.about.is_secure = self.is_secure();
        cluster.about.ca_expires = self.master.security.ca_expires();
        self.disks.describe(&mut masters);
        self.update.agents += self.usage.update(cluster);
        let refused = self.mirror.refusals().recent();
        self.update.others += u64::from(cluster.refused_drivers != refused);
        cluster.refused_drivers = refused;
        let is_new = cluster.masters != masters || cluster.maintenance != maintenance;
        cluster.about.quorum = tepui_core::ballot::quorum(masters.len()) as u32;
        (cluster.masters, cluster.maintenance) = (masters, maintenance);
        let are_new = !roles.iter().eq(cluster.roles().values());
        if are_new {
            cluster.set_roles(roles);
        }
        for id in &forgotten {
            cluster.remove_framework(id);
            self.ended.remove(id);
        }
        self.update.others += u64::from(is_new || are_new);
        self.update.frameworks += forgotten.len() as u64;
    }
}
