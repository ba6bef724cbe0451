use super::{AgentState, Amounts, Cluster, FrameworkState, TaskState};
use crate::sample::{self, Size};
use std::collections::BTreeSet;

/// Recomputes the sums and counts from scratch, and compares them with the cluster's.
fn check(cluster: &Cluster) {
    let tally = cluster.tasks().tally();
    for state in TaskState::ALL {
        let there = cluster
            .tasks()
            .iter()
            .filter(|task| task.state == state)
            .count();
        assert_eq!(tally.of(state) as usize, there, "{state:?}");
    }
    let mut used = Amounts::ZERO;
    let occupying = cluster.tasks().iter().filter(|task| task.occupies);
    occupying.for_each(|task| used += task.resources);
    assert_eq!(tally.used, used);
    let mut total = Amounts::ZERO;
    let mut free = Amounts::ZERO;
    let mut offered = Amounts::ZERO;
    for agent in cluster
        .agents()
        .values()
        .filter(|agent| agent.state.has_capacity())
    {
        total += agent.total;
        free += agent.free;
    }
    cluster
        .offers()
        .values()
        .for_each(|offer| offered += offer.resources);
    let totals = cluster.totals();
    assert_eq!(
        (totals.total, totals.free, totals.offered),
        (total, free, offered)
    );
    let hosts: BTreeSet<_> = cluster.tasks().iter().map(|task| &task.agent_id).collect();
    let by_agent = hosts
        .iter()
        .map(|id| cluster.tasks().tally_of_agent(id).live());
    assert_eq!(by_agent.sum::<u32>(), tally.live());
}

#[test]
fn an_offer_never_looks_used_before_its_agent_is_read_again() {
    let mut cluster = sample::cluster(Size::Small);
    let offer = cluster.offers().values().next().unwrap().clone();
    let used = |cluster: &Cluster| cluster.used_on(cluster.agent(&offer.agent_id).unwrap());
    let before = used(&cluster);
    cluster.end_offer(&offer.id);
    assert_eq!(used(&cluster), before);
    check(&cluster);
    cluster.begin_offer(offer.clone());
    assert_eq!(used(&cluster), before);
    check(&cluster);
}

#[test]
fn sums_follow_each_change() {
    let mut cluster = sample::cluster(Size::Small);
    check(&cluster);
    let ids: Vec<_> = cluster.agents().keys().cloned().collect();
    for (number, id) in ids.into_iter().enumerate() {
        let mut agent = cluster.agent(&id).cloned().unwrap();
        if number % 3 == 0 {
            cluster.remove_agent(&id);
            check(&cluster);
        }
        agent.state = AgentState::ALL[number % AgentState::ALL.len()];
        agent.free = Amounts::new(number as f64 * 0.1, 100.0, 0.0, 0.0);
        cluster.put_agent(agent);
        check(&cluster);
    }
    for (number, mut task) in cluster
        .tasks()
        .iter()
        .cloned()
        .collect::<Vec<_>>()
        .into_iter()
        .enumerate()
    {
        task.state = TaskState::ALL[number % TaskState::ALL.len()];
        task.occupies = number % 2 == 0;
        cluster.put_task(task);
    }
    check(&cluster);
    let frameworks: Vec<_> = cluster.frameworks().keys().cloned().collect();
    for id in frameworks {
        cluster.remove_framework(&id);
        check(&cluster);
    }
    assert!(cluster.tasks().is_empty() && cluster.offers().is_empty());
}

#[test]
fn an_application_is_its_label_or_its_name_without_number() {
    let cluster = sample::cluster(Size::One);
    let mut task = cluster.tasks().iter().next().cloned().unwrap();
    for (name, app) in [
        ("cart.17", "cart"),
        ("cart", "cart"),
        ("k8s", "k8s"),
        ("17", "17"),
        ("a_b-3", "a_b"),
        ("x9", "x9"),
    ] {
        task.name = name.into();
        assert_eq!(task.app(), app);
    }
    task.labels = [("application".into(), "shop".into())].into();
    assert_eq!(task.app(), "shop");
}

#[test]
fn amounts_are_exact() {
    let mut sum = Amounts::ZERO;
    for _ in 0..10_000 {
        sum += Amounts::new(0.1, 0.3, 0.0, 0.0);
    }
    assert_eq!(sum, Amounts::new(1000.0, 3000.0, 0.0, 0.0));
    assert_eq!(Amounts::new(f64::NAN, f64::INFINITY, -1.0, 0.0).cpus, 0);
    let json = serde_json::to_string(&Amounts::new(1.5, 512.0, 0.0, 0.0)).unwrap();
    assert_eq!(json, r#"{"cpus":1.5,"mem":512.0,"disk":0.0}"#);
    assert_eq!(sample::cluster(Size::Small).frameworks_live(), 4);
    assert_eq!(FrameworkState::Ended.word(), "Ended");
}

/// Masters persist these events and copy them from each other, so the format must stay compatible
/// between releases.
#[test]
fn the_schema_only_grows() {
    let mut tracer = tepui_schema::Tracer::json("2026-01-01T00:00:00Z");
    tracer.trace::<super::Event>("timeline");
    tracer.schema(None).pin(env!("CARGO_MANIFEST_DIR"));
}
