//! The claims of waiting work, with a sentence that says what each waits for.

use super::{Cause, List, Remedy, Stops, list};
use crate::model::{Amounts, Claim, Cluster, Role};
use crate::query::{Field, Kind, ListRequest, Problem, Row, Value, start};
use crate::text::{counted, resources};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use tepui_core::model::ClaimState;
use tepui_core::placement::is_marked;
use tepui_core::resources::Role as RoleName;

/// The most agents, and the most victims, that a row lists.
const LISTED_MAX: usize = 100;

/// The most names in a sentence.
const NAMED_MAX: usize = 3;

/// The maximum length of a name in a sentence, in bytes.
const NAME_BYTES_MAX: usize = 80;

/// A claim, as the API shows it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ClaimRow {
    /// The app, job or submission that waits.
    pub name: Arc<str>,
    pub framework_id: Arc<str>,
    /// The framework's name.
    pub framework: Arc<str>,
    pub role: Arc<str>,
    /// The resources of one task.
    pub resources: Amounts,
    pub count: u32,
    /// Whether all tasks must start together.
    pub together: bool,
    /// The state of the claim, such as `holding`.
    pub state: String,
    pub since: Moment,
    /// When the hold or the rest ends.
    pub until: Option<Moment>,
    /// The capacity gathered so far.
    pub held: Amounts,
    /// The ids of the first agents on which capacity is gathered.
    pub agents: Vec<Arc<str>>,
    /// The first tasks that are being stopped.
    pub victims: Vec<VictimRow>,
    pub victim_count: u32,
    /// Says what the work waits for, without a final full stop.
    pub text: String,
    pub remedies: Vec<Remedy>,
}

/// A task that is being stopped for a claim.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct VictimRow {
    pub framework_id: Arc<str>,
    pub task_id: Arc<str>,
}

/// An agent with capacity that is held, and is not in an offer.
struct HeldAgent<'a> {
    held: Amounts,
    /// All capacity that no task uses, including `held`.
    unused: Amounts,
    /// The claims with a hold here, as far as the caller may see them.
    claims: Vec<&'a Claim>,
}

/// Describes claims, and the capacity that is held for them.
pub struct ClaimDescriber<'a> {
    cluster: &'a Cluster,
    now: Moment,
    held_agents: OnceCell<Vec<HeldAgent<'a>>>,
}

impl<'a> ClaimDescriber<'a> {
    #[must_use]
    pub const fn new(cluster: &'a Cluster, now: Moment) -> ClaimDescriber<'a> {
        ClaimDescriber {
            cluster,
            now,
            held_agents: OnceCell::new(),
        }
    }

    fn held_agents(&self) -> &[HeldAgent<'a>] {
        let cluster = self.cluster;
        self.held_agents.get_or_init(|| {
            let mut claims: HashMap<&str, Vec<&'a Claim>> = HashMap::new();
            for claim in cluster.claims() {
                for id in &claim.agents {
                    claims.entry(id).or_default().push(claim);
                }
            }
            let all = cluster.holds().iter().map(|(id, held)| {
                let mut unused = cluster.agent(id).map_or(Amounts::ZERO, |agent| agent.free);
                unused += cluster.offered_on(id);
                unused += *held;
                HeldAgent {
                    held: *held,
                    unused,
                    claims: claims.remove(&**id).unwrap_or_default(),
                }
            });
            all.collect()
        })
    }

    /// The cause for unused capacity that would suffice for `wanted`, but is held for claims that
    /// `is_own` rejects. Its text has no full stop.
    #[must_use]
    pub fn held_for_others(
        &self,
        wanted: Option<Amounts>,
        is_own: &dyn Fn(&Claim) -> bool,
    ) -> Option<Cause> {
        let mut sum = Amounts::ZERO;
        let mut agents = 0;
        let mut holders = BTreeMap::new();
        for agent in self.held_agents() {
            if wanted.is_some_and(|wanted| !wanted.without(&agent.unused).is_zero()) {
                continue;
            }
            // Only the sum of a claim's holds is known, so this is a lower bound.
            let own = agent.claims.iter().copied().filter(|claim| is_own(claim));
            let held = own.fold(agent.held, |rest, claim| rest.without(&claim.held));
            if held.is_zero() {
                continue;
            }
            sum += held;
            agents += 1;
            let others = agent.claims.iter().copied();
            let others = others.filter(|claim| !is_own(claim) && !claim.held.is_zero());
            holders.extend(others.map(|claim| ((&claim.framework_id, &claim.name), claim)));
        }
        if agents == 0 {
            return None;
        }
        // A caller with limited permissions may see only claims that hold little of it.
        let unexplained = holders
            .values()
            .fold(sum, |rest, claim| rest.without(&claim.held));
        let holder = holders.values().min_by_key(|claim| claim.since);
        let example = match holder {
            Some(claim) if unexplained.is_zero() => {
                format!(", such as {}", start(&claim.name, NAME_BYTES_MAX))
            }
            _ => String::new(),
        };
        Some(Cause {
            id: String::from("H2"),
            stops: Stops::Some,
            text: format!(
                "Unused capacity ({}) is held for work that waits for more{example}",
                resources(&sum)
            ),
            agents,
            remedies: vec![Remedy {
                text: String::from("Wait until that work has started, or its hold has ended."),
                command: ["offers", "--claims"].map(str::to_owned).into(),
            }],
        })
    }

    /// The holds of other claims that keep this one waiting.
    fn obstacle(&self, claim: &Claim) -> Option<Cause> {
        if !matches!(claim.state, ClaimState::Waiting | ClaimState::Holding) {
            return None;
        }
        let is_own =
            |other: &Claim| other.name == claim.name && other.framework_id == claim.framework_id;
        self.held_for_others(Some(claim.resources), &is_own)
    }

    #[must_use]
    pub fn row(&self, claim: &Claim) -> ClaimRow {
        let victims = claim
            .victims
            .iter()
            .take(LISTED_MAX)
            .map(|victim| VictimRow {
                framework_id: victim.framework_id.clone(),
                task_id: victim.task_id.clone(),
            });
        let mut text = self.summary(claim);
        text.extend(self.occupants(claim));
        let mut remedies = self.remedies(claim);
        if let Some(cause) = self.obstacle(claim) {
            text = format!("{text}. {}", cause.text);
            remedies.splice(..0, cause.remedies);
        }
        ClaimRow {
            name: claim.name.clone(),
            framework_id: claim.framework_id.clone(),
            framework: self.cluster.framework_name(&claim.framework_id).clone(),
            role: claim.role.clone(),
            resources: claim.resources,
            count: claim.count,
            together: claim.together,
            state: claim.state.name().to_owned(),
            since: claim.since,
            until: claim.until,
            held: claim.held,
            agents: claim.agents.iter().take(LISTED_MAX).cloned().collect(),
            victims: victims.collect(),
            victim_count: claim.victim_count,
            text,
            remedies,
        }
    }

    /// What the leader does for the claim, as one sentence without a full stop.
    #[must_use]
    pub fn summary(&self, claim: &Claim) -> String {
        let name = start(&claim.name, NAME_BYTES_MAX);
        let framework = start(
            self.cluster.framework_name(&claim.framework_id),
            NAME_BYTES_MAX,
        );
        let one = resources(&claim.resources);
        let wanted = match claim.count {
            1 => one,
            count if claim.together => format!("{count} times {one} at once"),
            count => format!("{count} times {one}"),
        };
        let role = start(&claim.role, NAME_BYTES_MAX);
        let until = match claim.until {
            Some(until) => format!(" until {} UTC", until.near(self.now)),
            None => String::new(),
        };
        let state = match claim.state {
            ClaimState::Impossible => {
                return format!(
                    "{name} ({framework}) can never fit: even if its suitable agents were empty, \
                     they could not provide {wanted}, so nothing is held or stopped for it"
                );
            }
            ClaimState::Pending => String::from("the leader has not planned it yet"),
            ClaimState::Waiting => String::from("nothing is held or can be preempted for it"),
            ClaimState::Holding => self.holding(claim, &until),
            ClaimState::Preempting => self.preempting(claim),
            ClaimState::Ready => format!("this is offered to it on {}", self.hosts(claim)),
            ClaimState::Resting => {
                format!("its last hold ended without a launch, so nothing is held{until}")
            }
            ClaimState::OverQuota => format!("role {role} would exceed its quota limit"),
            ClaimState::Denied => {
                format!("its scheduler lacks the permission claim_resources on role {role}")
            }
        };
        format!("{name} ({framework}) waits for {wanted}: {state}")
    }

    fn hosts(&self, claim: &Claim) -> String {
        let hosts = claim.agents.iter().map(|id| &**self.cluster.name(id));
        named(hosts, claim.agents.len())
    }

    fn holding(&self, claim: &Claim, until: &str) -> String {
        let mut text = format!("capacity on {} is held for it{until}", self.hosts(claim));
        if !claim.held.is_zero() {
            text += &format!(", so far {}", resources(&claim.held));
        }
        text
    }

    /// A clause that names the frameworks whose tasks a hold waits for.
    fn occupants(&self, claim: &Claim) -> Option<String> {
        let tasks = self.cluster.tasks();
        let all = claim.agents.iter().flat_map(|id| tasks.frameworks_on(id));
        let frameworks: BTreeSet<&Arc<str>> = all.collect();
        if claim.state != ClaimState::Holding || frameworks.is_empty() {
            return None;
        }
        let names = frameworks
            .iter()
            .map(|id| &**self.cluster.framework_name(id));
        let names = named(names, frameworks.len());
        Some(format!("; tasks of {names} run there"))
    }

    /// A role whose tasks the claim could stop, but which would then fall below its guarantee.
    fn guaranteed_role(&self, claim: &Claim) -> Option<&'a Role> {
        let cluster = self.cluster;
        let own = RoleName::new(&claim.role).ok()?;
        if is_marked(&cluster.marked, &own) {
            return None;
        }
        let marked = cluster.marked.iter();
        let mut roles = marked.filter_map(|role| cluster.roles().get(role.top().as_str()));
        roles.find(|role| {
            let left = role.consumed.without(&claim.resources);
            !role.consumed.is_zero() && !role.guarantee.without(&left).is_zero()
        })
    }

    fn preempting(&self, claim: &Claim) -> String {
        let verb = if claim.victim_count == 1 { "is" } else { "are" };
        let tasks = counted(claim.victim_count, "task");
        let frameworks: BTreeSet<&Arc<str>> =
            claim.victims.iter().map(|one| &one.framework_id).collect();
        let hosts = self.hosts(claim);
        if frameworks.is_empty() {
            return format!("{tasks} {verb} being stopped for it on {hosts}");
        }
        let names = frameworks
            .iter()
            .map(|id| &**self.cluster.framework_name(id));
        let names = named(names, frameworks.len());
        let ids = claim.victims.iter().map(|one| &*one.task_id);
        let ids = named(ids, claim.victim_count as usize);
        format!("{tasks} of {names} {verb} being stopped for it on {hosts}: {ids}")
    }

    fn remedies(&self, claim: &Claim) -> Vec<Remedy> {
        let one = |text: &str, command: &[&str]| {
            vec![Remedy {
                text: text.to_owned(),
                command: command.iter().map(|word| (*word).to_owned()).collect(),
            }]
        };
        match claim.state {
            _ if claim.waits_for_guarantees => one(
                "The guarantee of another role keeps the free capacity. Lower it, or add an agent.",
                &["quota"],
            ),
            ClaimState::Waiting | ClaimState::Holding if self.cluster.marked.is_empty() => one(
                "Add an agent, or mark the role of less important work as preemptible.",
                &["quota", "preemptible", "--help"],
            ),
            ClaimState::Waiting | ClaimState::Holding => match self.guaranteed_role(claim) {
                Some(role) => {
                    let text = format!(
                        "Role {} is preemptible, but keeps its guarantee of {}. Lower the \
                         guarantee, or add an agent.",
                        start(&role.name, NAME_BYTES_MAX),
                        resources(&role.guarantee)
                    );
                    one(&text, &["quota"])
                }
                None => one("Add an agent, or stop other tasks.", &[]),
            },
            ClaimState::OverQuota => one("Raise the role's limit.", &["quota"]),
            ClaimState::Impossible => one(
                "Request less, relax the constraints, or add a suitable agent.",
                &["agents"],
            ),
            ClaimState::Denied => one(
                "Give the scheduler's principal the permission `operate` on the role.",
                &[],
            ),
            ClaimState::Pending
            | ClaimState::Preempting
            | ClaimState::Ready
            | ClaimState::Resting => Vec::new(),
        }
    }
}

/// Lists the first few of `count` names.
pub(crate) fn named<'a>(names: impl Iterator<Item = &'a str>, count: usize) -> String {
    let first: Vec<&str> = names
        .take(NAMED_MAX)
        .map(|name| start(name, NAME_BYTES_MAX))
        .collect();
    match count.saturating_sub(first.len()) {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

#[derive(Clone, Copy)]
struct ClaimEntry<'a>(&'a Claim, &'a Cluster);

impl Row for ClaimEntry<'_> {
    const FIELDS: &'static [Field] = &[
        Field::searched("name", "name:/shop"),
        Field::searched("framework", "framework:marathon"),
        Field::of("role", Kind::Text, "role=batch"),
        Field::of("state", Kind::Text, "state=holding"),
        Field::of("cpus", Kind::Number, "cpus>4"),
        Field::of("mem", Kind::Size, "mem>16g"),
        Field::of("gpus", Kind::Number, "gpus>0"),
        Field::of("made", Kind::Time, "until:1m"),
    ];

    fn value(&self, field: &str) -> Value<'_> {
        let ClaimEntry(claim, cluster) = *self;
        let units = |milli: i64| Value::Number(milli as f64 / 1000.0);
        match field {
            "name" => Value::Text(&claim.name),
            "framework" => Value::Text(cluster.framework_name(&claim.framework_id)),
            "role" => Value::Text(&claim.role),
            "state" => Value::Text(claim.state.name()),
            "cpus" => units(claim.resources.cpus),
            "mem" => units(claim.resources.mem),
            "gpus" => units(claim.resources.gpus),
            "made" => Value::Time(claim.since),
            _ => Value::Nothing,
        }
    }

    fn id(&self) -> [&str; 2] {
        [&self.0.framework_id, &self.0.name]
    }
}

/// Lists the claims, oldest first by default.
///
/// # Errors
/// If the filter or the sort order is invalid.
pub fn claims(
    cluster: &Cluster,
    asked: ListRequest<'_>,
    now: Moment,
) -> Result<List<ClaimRow>, Problem> {
    let asked = asked.or_sorted_by("made");
    let describer = ClaimDescriber::new(cluster, now);
    let all = cluster
        .claims()
        .iter()
        .map(|claim| ClaimEntry(claim, cluster));
    list(all, &asked, now, &cluster.at, |ClaimEntry(claim, _)| {
        describer.row(claim)
    })
}

/// The fields that filters of claims may name.
pub const FIELDS: &[Field] = ClaimEntry::FIELDS;
