//! Tests the allocator's rules with hand-written examples.

use super::*;
use crate::invariant::{Cost, check};
use crate::model::Quota;
use crate::resources::{Disk, Volume};
use crate::rng::Rng;
use crate::time::Time;
use alloc::format;
use alloc::vec;

/// An allocator with a clock, and helpers for the tests.
struct Cluster {
    allocator: Allocator,
    now: Time,
    /// How many agents and frameworks were added.
    added: usize,
}

impl Cluster {
    fn new() -> Cluster {
        let rng = Rng::from_seed(7, "allocator");
        Cluster {
            allocator: Allocator::new(Options::default(), rng),
            now: Time::ZERO,
            added: 0,
        }
    }

    fn framework(&mut self, id: &str, roles: &[&str]) -> FrameworkIndex {
        let roles: Vec<Role> = roles.iter().map(|name| role(name)).collect();
        let framework = self.add_framework(id, &roles).unwrap();
        self.allocator.activate_framework(framework).unwrap();
        framework
    }

    fn add_framework(
        &mut self,
        id: &str,
        roles: &[Role],
    ) -> Result<FrameworkIndex, AllocatorError> {
        let id = FrameworkId::new(id).unwrap();
        let framework = FrameworkIndex::nth(self.added);
        self.added += 1;
        let added = self.allocator.add_framework(framework, id, roles, &[]);
        added.map(|()| framework)
    }

    fn agent(&mut self, id: &str, total: &str) -> AgentIndex {
        self.add_agent(id, resources(total), &[]).unwrap()
    }

    fn add_agent(
        &mut self,
        id: &str,
        total: Resources,
        used: &[(FrameworkIndex, Role, Resources)],
    ) -> Result<AgentIndex, AllocatorError> {
        let id = AgentId::new(id).unwrap();
        let agent = AgentIndex::nth(self.added);
        self.added += 1;
        let added = self.allocator.add_agent(agent, id, total, used);
        added.map(|()| agent)
    }

    fn wait(&mut self, millis: u64) {
        self.now = self.now + Duration::from_millis(millis);
    }

    fn allocate(&mut self) -> Vec<Allocation> {
        let mut out = vec![];
        self.allocator.allocate(self.now, &mut out);
        let broken = check(INVARIANTS, &self.allocator, Cost::Linear);
        assert!(broken.is_empty(), "{broken:?}");
        out
    }

    fn served(&mut self) -> Vec<FrameworkIndex> {
        let out = self.allocate();
        out.iter().map(|allocation| allocation.framework).collect()
    }

    fn give_back(&mut self, allocation: &Allocation, part: &Resources, refuse_ms: u64) {
        let Allocation {
            framework,
            role,
            agent,
            ..
        } = allocation;
        let refuse = Some(Duration::from_millis(refuse_ms));
        self.allocator
            .recover_resources(self.now, *framework, role, *agent, part.clone(), refuse)
            .unwrap();
    }

    fn decline(&mut self, allocation: &Allocation, refuse_ms: u64) {
        self.give_back(allocation, &allocation.resources, refuse_ms);
    }
}

fn role(name: &str) -> Role {
    Role::new(name).unwrap()
}

fn resources(text: &str) -> Resources {
    text.parse().unwrap()
}

/// Ghodsi et al., section 4.1: the cluster has 9 CPUs and 18 GB. A (1 CPU and 4 GB per task) runs 3
/// tasks and B (3 CPUs and 1 GB per task) runs 2. Each has two thirds of its dominant resource.
#[test]
fn the_example_of_the_paper() {
    let mut cluster = Cluster::new();
    cluster.agent("s1", "cpus:9;mem:18432");
    let a = cluster.framework("A", &["a"]);
    let b = cluster.framework("B", &["b"]);
    let task = |who| {
        resources(if who == a {
            "cpus:1;mem:4096"
        } else {
            "cpus:3;mem:1024"
        })
    };
    let mut tasks = [0, 0];
    for _ in 0..20 {
        for allocation in cluster.allocate() {
            match allocation
                .resources
                .checked_sub(&task(allocation.framework))
            {
                Ok(rest) => {
                    tasks[usize::from(allocation.framework == b)] += 1;
                    cluster.give_back(&allocation, &rest, 0);
                }
                Err(_) => cluster.decline(&allocation, 0),
            }
        }
        cluster.wait(1_000);
    }
    assert_eq!(tasks, [3, 2]);
    // The remaining resources were offered and declined, so the shares are those of the tasks.
    cluster.allocate();
    let share = |name| cluster.allocator.role_share(&role(name)).unwrap();
    assert!(share("a") >= 0.666 && share("b") >= 0.666);
}

/// MESOS-1086: under churn, ties always went to the framework whose name sorts first.
#[test]
fn ties_go_round() {
    let mut cluster = Cluster::new();
    cluster.agent("s1", "cpus:1;mem:1024");
    let all = ["f1", "f2", "f3"].map(|id| cluster.framework(id, &["*"]));
    let mut served = vec![];
    for _ in 0..9 {
        let out = cluster.allocate();
        served.push(out[0].framework);
        cluster.decline(&out[0], 0);
        cluster.wait(1_000);
    }
    for framework in all {
        assert_eq!(
            served.iter().filter(|other| **other == framework).count(),
            3
        );
    }
}

/// MESOS-4302: a filter must not expire before an allocation cycle has used it, however slow cycles
/// are.
#[test]
fn a_filter_is_used_before_it_ends() {
    let mut cluster = Cluster::new();
    cluster.agent("s1", "cpus:1;mem:1024");
    let picky = cluster.framework("f1", &["a"]);
    let out = cluster.allocate();
    assert_eq!(out[0].framework, picky);
    let other = cluster.framework("f2", &["b"]);
    cluster
        .allocator
        .set_weight(&role("a"), Scalar::from_units(9))
        .unwrap();
    cluster.decline(&out[0], 5_000);
    cluster.wait(60_000);
    assert_eq!(
        cluster.served(),
        [other],
        "the filter is long over, but was not used"
    );
    assert_eq!(cluster.allocate(), []);
}

#[test]
fn a_filter_lasts_at_least_one_interval_and_hides_no_more_than_was_refused() {
    let mut cluster = Cluster::new();
    cluster.agent("s1", "cpus:4;mem:1024");
    let only = cluster.framework("f1", &["*"]);
    let out = cluster.allocate();
    let half = resources("cpus:2");
    cluster.give_back(&out[0], &half, 31_536_000_000);
    cluster.wait(1_000);
    assert_eq!(cluster.served(), [], "what is free was refused");
    cluster.give_back(&out[0], &resources("cpus:1"), 0);
    cluster.wait(1_000);
    let out = cluster.allocate();
    assert_eq!(
        out[0].resources,
        resources("cpus:3"),
        "there is more than was refused"
    );
    cluster.give_back(&out[0], &out[0].resources, 1);
    cluster.wait(500);
    assert_eq!(
        cluster.served(),
        [],
        "a millisecond is extended to an interval"
    );
    cluster.wait(600);
    assert_eq!(cluster.served(), [only]);
}

#[test]
fn revive_forgets_the_filters_of_its_roles_and_suppress_ends_offers() {
    let mut cluster = Cluster::new();
    cluster.agent("s1", "cpus:1");
    let f1 = cluster.framework("f1", &["a"]);
    let out = cluster.allocate();
    cluster.decline(&out[0], 31_536_000_000);
    assert_eq!(cluster.served(), []);
    assert_eq!(
        cluster.allocator.deadline().map(|due| due > cluster.now),
        Some(true)
    );
    cluster.allocator.revive(f1, &[role("b")]).unwrap();
    assert_eq!(cluster.served(), [], "not a role of it");
    cluster.allocator.revive(f1, &[]).unwrap();
    assert!(cluster.allocator.deadline() <= Some(cluster.now), "at once");
    let out = cluster.allocate();
    cluster.allocator.suppress(f1, &[]).unwrap();
    cluster.decline(&out[0], 0);
    assert_eq!(cluster.served(), []);
    let later = cluster.now + Duration::from_secs(300 * 86_400);
    let due = cluster.allocator.deadline();
    assert!(
        due.is_none_or(|due| due > later),
        "nothing to wait for but the filter's end"
    );
    cluster.allocator.revive(f1, &[role("a")]).unwrap();
    assert_eq!(cluster.served(), [f1]);
}

#[test]
fn reserved_parts_go_to_their_roles_and_below() {
    let mut cluster = Cluster::new();
    cluster.agent("s1", "cpus:1;cpus(a):2;cpus(b):4;cpus(a/x):8");
    let b = cluster.framework("f1", &["b"]);
    let ax = cluster.framework("f2", &["a/x"]);
    let c = cluster.framework("f3", &["c"]);
    let mut cpus: Vec<_> = cluster
        .allocate()
        .iter()
        .map(|one| (one.framework, one.resources.scalar("cpus").milli() / 1000))
        .collect();
    cpus.sort_unstable();
    // No role holds anything yet, so the unreserved CPU goes to the first role by name.
    assert_eq!(cpus, [(b, 4), (ax, 11)]);
    assert_eq!(
        cluster.allocator.held(c, &role("c")).unwrap().milli("cpus"),
        0
    );
}

#[test]
fn shares_follow_the_weights_at_every_level() {
    let mut cluster = Cluster::new();
    for at in 0..60 {
        cluster.agent(&format!("s{at}"), "cpus:1");
    }
    let all = [
        cluster.framework("f1", &["a/x"]),
        cluster.framework("f2", &["a/y"]),
        cluster.framework("f3", &["b"]),
    ];
    let weigh = |cluster: &mut Cluster, name, units| {
        let weight = Scalar::from_units(units);
        cluster.allocator.set_weight(&role(name), weight).unwrap();
    };
    weigh(&mut cluster, "a", 2);
    weigh(&mut cluster, "a/x", 3);
    assert_eq!(
        cluster.allocator.set_weight(&role("b"), Scalar::ZERO),
        Err(AllocatorError::Weight(Scalar::ZERO))
    );
    let out = cluster.served();
    let counts = all.map(|who| out.iter().filter(|other| **other == who).count());
    assert_eq!(counts, [30, 10, 20]);
}

#[test]
fn what_is_not_held_cannot_be_given_back() {
    let mut cluster = Cluster::new();
    let agent = cluster.agent("s1", "cpus:4;ports:[1-9]");
    let f1 = cluster.framework("f1", &["a", "b"]);
    let out = cluster.allocate();
    let mut refused = |name, text: &str| {
        let allocator = &mut cluster.allocator;
        let free = allocator.free(agent).cloned();
        let back = resources(text);
        let role = role(name);
        let error = allocator.recover_resources(Time::ZERO, f1, &role, agent, back, None);
        assert!(error.is_err(), "{text}");
        assert_eq!(allocator.free(agent), free.as_ref());
    };
    refused("b", "cpus:1");
    refused("a", "cpus:5");
    refused("a", "mem:1");
    refused("a", "ports:[9-10]");
    cluster.give_back(&out[0], &resources("cpus:1;ports:[1-2]"), 0);
    let error = cluster
        .allocator
        .claim(f1, &role("a"), agent, &resources("cpus:2"));
    assert!(error.is_err());
    assert!(cluster.add_framework("f1", &[]).is_err());
    assert_eq!(
        cluster.allocator.free(agent),
        Some(&resources("cpus:1;ports:[1-2]"))
    );
    let ports = resources("ports:[2-3]");
    let again = cluster
        .allocator
        .recover_resources(Time::ZERO, f1, &role("a"), agent, ports, None);
    assert!(again.is_err(), "port 2 is free already");
    cluster.allocate();
}

#[test]
fn a_volume_is_offered_as_it_was_created_whatever_its_tasks_called_it() {
    let volume = |path| {
        let space = resources("disk(a):8");
        let volumes = space.iter().map(|item| {
            let mut item = item.clone();
            item.kind.disk = Some(Disk {
                volume: Some(Volume::new("v", path)),
                source: None,
            });
            item
        });
        Resources::new(volumes).unwrap()
    };
    let mut cluster = Cluster::new();
    let total = resources("cpus:1;mem:64").checked_add(&volume("data"));
    let agent = cluster.add_agent("s1", total.unwrap(), &[]);
    cluster.framework("f1", &["a"]);
    let out = cluster.allocate();
    cluster.give_back(&out[0], &volume("other"), 0);
    let free = cluster.allocator.free(agent.unwrap()).unwrap();
    let paths: Vec<_> = free
        .iter()
        .filter_map(|item| item.kind.volume())
        .map(|volume| &*volume.container_path)
        .collect();
    assert_eq!(paths, ["data"]);
}

#[test]
fn the_tasks_of_a_framework_that_is_gone_give_back_what_they_used() {
    let mut cluster = Cluster::new();
    let agent = cluster.agent("s1", "cpus:4;mem:64");
    let gone = cluster.framework("f1", &["a"]);
    let out = cluster.allocate();
    cluster.allocator.remove_framework(gone).unwrap();
    assert_eq!(
        cluster.allocator.remove_framework(gone),
        Err(AllocatorError::UnknownFramework)
    );
    let heir = cluster.framework("f1", &["a"]);
    assert_eq!(cluster.served(), []);
    cluster.give_back(&out[0], &resources("cpus:3"), 5_000);
    let out = cluster.allocate();
    assert_eq!(
        (out[0].framework, &out[0].resources),
        (heir, &resources("cpus:3"))
    );
    cluster.allocator.remove_agent(agent).unwrap();
    assert_eq!(
        cluster.allocator.remove_agent(agent),
        Err(AllocatorError::UnknownAgent)
    );
    assert!(cluster.allocator.held(heir, &role("a")).unwrap().is_zero());
    cluster.allocate();
}

#[test]
fn an_agent_that_comes_back_with_more_than_it_has_offers_nothing_until_that_is_over() {
    let mut cluster = Cluster::new();
    let f1 = cluster.framework("f1", &["a"]);
    let used = [(f1, role("a"), resources("cpus:3;ports:[1-5]"))];
    let total = resources("cpus:2;ports:[4-9]");
    let agent = cluster.add_agent("s1", total, &used).unwrap();
    assert_eq!(
        cluster.allocator.free(agent),
        Some(&resources("ports:[6-9]"))
    );
    assert_eq!(cluster.served(), []);
    let back = resources("cpus:2;ports:[1-4]");
    let now = cluster.now;
    let role = role("a");
    cluster
        .allocator
        .recover_resources(now, f1, &role, agent, back, None)
        .unwrap();
    assert_eq!(
        cluster.allocator.free(agent),
        Some(&resources("cpus:1;ports:[4-4,6-9]"))
    );
    cluster
        .allocator
        .update_agent_total(agent, resources("cpus:9"))
        .unwrap();
    assert_eq!(cluster.allocate()[0].resources, resources("cpus:8"));
}

#[test]
fn amounts_too_large_to_be_summed_are_refused() {
    let mut cluster = Cluster::new();
    let huge = format!("cpus:{}", Scalar::MAX);
    let mut refused = None;
    for at in 0..10_000 {
        let added = cluster.add_agent(&format!("s{at}"), resources(&huge), &[]);
        refused = added.err();
        if refused.is_some() {
            break;
        }
    }
    assert!(matches!(refused, Some(AllocatorError::TooLarge(_))));
    cluster.framework("f1", &["a"]);
    assert_eq!(cluster.allocate().len(), 9_223);
}

#[test]
fn an_agent_that_is_away_offers_nothing() {
    let mut cluster = Cluster::new();
    let agent = cluster.agent("s1", "cpus:1");
    cluster.allocator.deactivate_agent(agent).unwrap();
    let f1 = cluster.framework("f1", &["a"]);
    assert_eq!(cluster.served(), []);
    cluster.allocator.activate_agent(agent).unwrap();
    assert_eq!(cluster.served(), [f1]);
}

/// Two runs of the same operations with the same seed give the same allocations in the same order.
/// Another seed gives another order.
#[test]
fn the_order_of_agents_is_drawn_from_the_seed() {
    let run = |seed| {
        let mut cluster = Cluster::new();
        cluster.allocator.rng = Rng::from_seed(seed, "allocator");
        for at in 0..40 {
            cluster.agent(&format!("s{at}"), "cpus:1");
        }
        cluster.framework("f1", &["a"]);
        cluster.framework("f2", &["a"]);
        cluster.served()
    };
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(2));
}

#[test]
fn a_change_outdates_only_the_quota_of_its_role() {
    let mut cluster = Cluster::new();
    cluster.agent("s1", "cpus:40");
    let mut quota = Quota::default();
    quota.limits.set("cpus", Scalar::from_units(1));
    for number in 0..20 {
        let name = format!("role-{number}");
        cluster.framework(&name, &[&format!("{name}/below")]);
        let change = [(role(&name), quota.clone())];
        cluster.allocator.set_quotas(&change).unwrap();
    }
    let offers = cluster.allocate();
    assert_eq!(offers.len(), 20);
    assert_eq!(cluster.allocator.quota.exhausted[0].count(), 20);
    cluster.decline(&offers[0], 0);
    assert_eq!(cluster.allocator.outdated_bounds().count(), 1);
    // The last quota takes the index of the removed one.
    let change = [(role("role-1"), Quota::default())];
    cluster.allocator.set_quotas(&change).unwrap();
    assert!(cluster.allocator.outdated_bounds().is_empty());
    assert!(!cluster.allocate().is_empty());
}

#[test]
fn excluding_a_new_agent_leaves_the_other_agents_alone() {
    let mut cluster = Cluster::new();
    let framework = cluster.framework("A", &["a"]);
    cluster.agent("s1", "cpus:1");
    let offers = cluster.allocate();
    cluster.decline(&offers[0], 60_000);
    cluster.allocate();
    let agent = cluster.agent("s2", "cpus:1");
    let allocator = &mut cluster.allocator;
    allocator
        .exclude(framework, &role("a"), agent, true)
        .unwrap();
    assert!(allocator.woken.is_empty() && allocator.dirty.count() == 1);
    assert!(cluster.allocate().is_empty());
    let allocator = &mut cluster.allocator;
    allocator
        .exclude(framework, &role("a"), agent, false)
        .unwrap();
    assert_eq!(cluster.served(), [framework]);
}
