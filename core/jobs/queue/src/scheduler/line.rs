//! The submissions whose members may start, and their order.
//!
//! Submissions with the same needs form a class. If one of them fits nowhere, the others are not
//! tried. So a decision takes time in proportion to the classes and the users, not the submissions.

use super::amounts::Amounts;
use super::entry::Entry;
use super::users::Users;
use crate::{Config, Order, Submission, SubmissionId, member};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::model::ClaimState;
use tepui_core::resources::{Role, Scalar};
use tepui_core::time::{Now, Time, Wall};
use tepui_workload::{Census, Constraint, Needs, Waiting};

/// All that decides where a member fits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct ClassKey {
    amounts: [Scalar; 3],
    gpus: u32,
    ports: Vec<u16>,
    role: Option<Role>,
    accepted_roles: Vec<Role>,
    accepts_revocable: bool,
    constraints: Vec<Constraint>,
    hosts: u32,
    #[serde(default)]
    volumes: Vec<String>,
}

impl ClassKey {
    fn of(submission: &Submission) -> ClassKey {
        let needs = &submission.template.needs;
        ClassKey {
            amounts: [needs.cpus, needs.mem, needs.disk],
            gpus: needs.gpus,
            ports: needs.ports.clone(),
            role: needs.role.clone(),
            accepted_roles: needs.accepted_roles.clone(),
            accepts_revocable: needs.accepts_revocable,
            constraints: submission.template.constraints.clone(),
            hosts: submission.hosts,
            volumes: submission.volume_names(),
        }
    }
}

/// The finding that waiting for other members would not help a class.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Verdict {
    /// The master's answer to the claim.
    pub(super) state: ClaimState,
    pub(super) at: Time,
    /// Whether the class is back in the order, so that the master is asked again.
    pub(super) is_doubted: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Class {
    pub(super) needs: Needs,
    pub(super) amounts: Amounts,
    pub(super) hosts: usize,
    constraints: Vec<Constraint>,
    /// `None` until it is needed, because patterns take long to compile.
    pub(super) census: Option<Census>,
    pub(super) waiting: Waiting,
    /// The submissions that may start, by their time limits.
    pub(super) by_limit: BTreeSet<(Duration, SubmissionId)>,
    pub(super) verdict: Option<Verdict>,
    /// How many unfinished submissions belong to the class.
    submissions: usize,
    /// The agent on which the named volumes of the class were last open.
    #[serde(default)]
    pub(super) pinned: Option<AgentId>,
}

impl Class {
    fn new(submission: &Submission, now: Now) -> Class {
        let mut needs = submission.template.needs.clone();
        if submission.hosts > 1 {
            member::add_port(&mut needs);
        }
        Class {
            amounts: Amounts::of_needs(&needs),
            needs,
            hosts: submission.hosts as usize,
            constraints: submission.template.constraints.clone(),
            census: None,
            waiting: Waiting::new(now),
            by_limit: BTreeSet::new(),
            verdict: None,
            submissions: 0,
            pinned: None,
        }
    }

    pub(super) fn pin(&mut self, agent_id: &AgentId) {
        self.pinned = Some(agent_id.clone());
        if let Some(census) = &mut self.census {
            census.pin(self.pinned.clone());
        }
    }

    /// Compiles the constraints, unless that is done. Returns how many patterns it has compiled.
    pub(super) fn compile(&mut self) -> usize {
        if self.census.is_some() {
            return 0;
        }
        let mut census = Census::new(&self.constraints);
        census.pin(self.pinned.clone());
        self.census = Some(match self.hosts {
            1 => census,
            _ => census.one_per_agent(),
        });
        let patterns = self.constraints.iter().filter(|one| one.is_pattern());
        patterns.count()
    }

    pub(super) fn never_fits(&self) -> bool {
        let state = self.verdict.as_ref().map(|verdict| verdict.state);
        // The host of a volume may return, and the volume may move.
        state == Some(ClaimState::Impossible) && self.pinned.is_none()
    }

    /// Whether the class's submissions cannot become first.
    pub(super) fn is_set_aside(&self) -> bool {
        let verdict = self.verdict.as_ref();
        verdict.is_some_and(|verdict| !verdict.is_doubted)
    }
}

/// An unfinished submission.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Ticket {
    class: Arc<ClassKey>,
    owner: String,
    /// `Duration::MAX` if there is no time limit.
    limit: Duration,
    /// `None` while no member may start.
    since: Option<Wall>,
}

/// A submission's place in the order. The lowest starts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    Aged(Wall, SubmissionId),
    ByUsage(u64, SubmissionId),
    ByArrival(SubmissionId),
}

/// The submissions that can become first, in each of the orders that [`Rank`] uses.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Orders {
    by_age: BTreeSet<(Wall, SubmissionId)>,
    by_user: BTreeMap<String, BTreeSet<SubmissionId>>,
    by_arrival: BTreeSet<SubmissionId>,
}

impl Orders {
    fn insert(&mut self, id: SubmissionId, ticket: &Ticket) {
        let Some(since) = ticket.since else { return };
        self.by_age.insert((since, id));
        self.by_arrival.insert(id);
        let own = self.by_user.entry(ticket.owner.clone()).or_default();
        own.insert(id);
    }

    fn remove(&mut self, id: SubmissionId, ticket: &Ticket) {
        let Some(since) = ticket.since else { return };
        self.by_age.remove(&(since, id));
        self.by_arrival.remove(&id);
        if let Some(own) = self.by_user.get_mut(&ticket.owner) {
            own.remove(&id);
            if own.is_empty() {
                self.by_user.remove(&ticket.owner);
            }
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Line {
    tickets: BTreeMap<SubmissionId, Ticket>,
    classes: BTreeMap<Arc<ClassKey>, Class>,
    orders: Orders,
    /// How many submissions may start, including those that are set aside.
    ready: usize,
}

impl Line {
    /// Lists an unfinished submission, or updates it. Returns whether it has become ready.
    pub(super) fn set(&mut self, entry: &Entry, is_ready: bool, now: Now) -> bool {
        let submission = entry.submission();
        let ticket = self.tickets.entry(entry.id).or_insert_with(|| {
            let key = Arc::new(ClassKey::of(submission));
            let class = self.classes.entry(Arc::clone(&key));
            let class = class.or_insert_with(|| Class::new(submission, now));
            class.submissions += 1;
            Ticket {
                class: key,
                owner: submission.owner.clone(),
                limit: submission.time_limit().unwrap_or(Duration::MAX),
                since: None,
            }
        });
        let was_ready = ticket.since.is_some();
        self.set_since(entry.id, is_ready.then_some(entry.progress.since));
        is_ready && !was_ready
    }

    fn set_since(&mut self, id: SubmissionId, since: Option<Wall>) {
        let ticket = self.tickets.get_mut(&id).expect("the submission is listed");
        if ticket.since == since {
            return;
        }
        let class = self.classes.get_mut(&ticket.class);
        let class = class.expect("a ticket has a class");
        self.orders.remove(id, ticket);
        if class.by_limit.remove(&(ticket.limit, id)) {
            self.ready -= 1;
        }
        ticket.since = since;
        if since.is_some() {
            class.by_limit.insert((ticket.limit, id));
            self.ready += 1;
        }
        if !class.is_set_aside() {
            self.orders.insert(id, ticket);
        }
    }

    /// Removes a submission that has finished.
    pub(super) fn remove(&mut self, id: SubmissionId) {
        let Some(key) = self.tickets.get(&id).map(|one| Arc::clone(&one.class)) else {
            return;
        };
        self.set_since(id, None);
        self.tickets.remove(&id);
        let class = self.classes.get_mut(&key).expect("a ticket has a class");
        class.submissions -= 1;
        if class.submissions == 0 {
            self.classes.remove(&key);
        }
    }

    /// Replaces the verdict on the class of submission `id`.
    pub(super) fn set_verdict(&mut self, id: SubmissionId, verdict: Option<Verdict>) {
        let ticket = self.tickets.get(&id);
        let Some(class) = ticket.and_then(|ticket| self.classes.get_mut(&ticket.class)) else {
            return;
        };
        let was_set_aside = class.is_set_aside();
        class.verdict = verdict;
        if was_set_aside == class.is_set_aside() {
            return;
        }
        for (_, id) in &class.by_limit {
            if was_set_aside {
                self.orders.insert(*id, &self.tickets[id]);
            } else {
                self.orders.remove(*id, &self.tickets[id]);
            }
        }
    }

    /// Puts the `count` classes with the oldest verdicts back into the order.
    pub(super) fn doubt_verdicts(&mut self, count: usize) {
        let set_aside = self.classes.values().filter(|class| class.is_set_aside());
        let mut verdicts: Vec<(SubmissionId, Verdict)> = set_aside
            .filter_map(|class| Some((class.by_limit.first()?.1, class.verdict.clone()?)))
            .collect();
        verdicts.sort_by_key(|(_, verdict)| verdict.at);
        for (id, mut verdict) in verdicts.into_iter().take(count) {
            verdict.is_doubted = true;
            self.set_verdict(id, Some(verdict));
        }
    }

    /// Whether a submission that may start is set aside.
    pub(super) fn has_set_aside(&self) -> bool {
        self.ready > self.orders.by_arrival.len()
    }

    /// The number of unfinished submissions.
    pub(super) fn len(&self) -> usize {
        self.tickets.len()
    }

    /// The number of submissions that may start.
    pub(super) fn ready(&self) -> usize {
        self.ready
    }

    pub(super) fn is_ready(&self, id: SubmissionId) -> bool {
        self.tickets.get(&id).is_some_and(|one| one.since.is_some())
    }

    pub(super) fn can_be_first(&self, id: SubmissionId) -> bool {
        self.orders.by_arrival.contains(&id)
    }

    pub(super) fn class(&self, id: SubmissionId) -> Option<&Class> {
        self.classes.get(&self.tickets.get(&id)?.class)
    }

    pub(super) fn class_mut(&mut self, id: SubmissionId) -> Option<&mut Class> {
        self.classes.get_mut(&self.tickets.get(&id)?.class)
    }

    pub(super) fn classes(&self) -> impl Iterator<Item = &Class> {
        self.classes.values()
    }

    /// The place of a submission that may start.
    pub(super) fn rank(&self, id: SubmissionId, config: &Config, users: &Users) -> Rank {
        if config.order == Order::Arrival {
            return Rank::ByArrival(id);
        }
        let ticket = &self.tickets[&id];
        let since = ticket.since.expect("the submission may start");
        if super::after(since, config.ageing) <= users.ordered_at {
            Rank::Aged(since, id)
        } else {
            Rank::ByUsage(users.rank(&ticket.owner), id)
        }
    }

    pub(super) fn first(&self, config: &Config, users: &Users) -> Option<SubmissionId> {
        if config.order == Order::Arrival {
            return self.orders.by_arrival.first().copied();
        }
        let oldest = self.orders.by_age.first().map(|(_, id)| id);
        let of_users = self.orders.by_user.values().filter_map(BTreeSet::first);
        let candidates = oldest.into_iter().chain(of_users).copied();
        candidates.min_by_key(|id| self.rank(*id, config, users))
    }

    /// All submissions that can become first, in order.
    pub(super) fn order(&self, config: &Config, users: &Users) -> Vec<SubmissionId> {
        let mut ids: Vec<_> = self.orders.by_arrival.iter().copied().collect();
        ids.sort_by_cached_key(|id| self.rank(*id, config, users));
        ids
    }
}
