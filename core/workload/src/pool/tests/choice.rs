//! Tests which agents and resources the pool chooses for tasks.

use super::*;
use crate::{GROUP_BY_TIMEOUT, Reason, TaskSpec};
use proptest::prelude::*;
use tepui_core::ids::TaskId;
use tepui_core::model::Unavailability;

fn sized(cpus: &[u32]) -> Vec<Offer> {
    let one = |(cpus, name): (&u32, char)| {
        let rack = format!("rack:{name}");
        offer(&name.to_string(), &format!("cpus:{cpus}"), &rack)
    };
    cpus.iter().zip('a'..).map(one).collect()
}

fn hosts(offers: &[Offer], cpus: u32, count: usize, rules: &str) -> String {
    let placed = place(&mut pool(offers), &needs(cpus, &[]), count, rules);
    counts(&placed, "hostname")
}

#[test]
fn small_tasks_leave_large_agents_and_gpus_free() {
    assert_eq!(hosts(&sized(&[64, 1, 3, 8]), 2, 1, ""), "c=1");
    let offers = [
        offer("gpu", "cpus:2;gpus:1", ""),
        offer("cpu", "cpus:64", ""),
    ];
    assert_eq!(hosts(&offers, 2, 1, ""), "cpu=1");
    assert_eq!(hosts(&offers[..1], 2, 1, ""), "gpu=1");
    // If the offers were used in their order of arrival, the small tasks would leave no capacity
    // for the large task.
    let mut pool = pool(&sized(&[8, 2, 2, 2, 2]));
    for cpus in [2, 2, 2, 2, 8] {
        assert_eq!(place(&mut pool, &needs(cpus, &[]), 1, "").len(), 1);
    }
}

#[test]
fn an_application_survives_the_loss_of_one_agent() {
    assert_eq!(hosts(&sized(&[50, 60, 70, 80]), 1, 20, ""), "a=7 b=7 c=6");
    assert_eq!(hosts(&sized(&[50, 60]), 1, 20, ""), "a=10 b=10");
    assert_eq!(hosts(&sized(&[50, 2]), 1, 20, ""), "a=18 b=2");
}

#[test]
fn instances_of_one_search_count_for_the_constraints() {
    let offers = sized(&[9, 9, 9]);
    assert_eq!(hosts(&offers, 1, 5, "hostname:UNIQUE"), "a=1 b=1 c=1");
    assert_eq!(
        hosts(&offers, 1, 9, "rack:MAX_PER:2 rack:UNLIKE:b"),
        "a=2 c=2"
    );
    assert_eq!(hosts(&offers, 1, 10, "rack:GROUP_BY"), "a=4 b=3 c=3");
    // `CLUSTER` must start on the agent with the most capacity. If the first instance went to the
    // fullest agent, the other two would wait forever.
    assert_eq!(hosts(&sized(&[1, 4, 2]), 1, 3, "rack:CLUSTER"), "b=3");
}

#[test]
fn groups_are_even_although_offers_arrive_one_by_one() {
    let offers = sized(&[20, 20, 20]);
    let mut pool = pool(&offers);
    settle(&mut pool, 0, true);
    let needs = needs(1, &[]);
    let mut census = census("rack:GROUP_BY");
    let mut waiting = Waiting::new(at(0));
    let mut all = vec![];
    for offer in offers {
        give(&mut pool, &[offer]);
        let demand = Demand::new(&needs, 10 - all.len());
        let placed = pool.place(at(0), &demand, &mut census, &mut waiting);
        placed.iter().for_each(|one| census.add(&one.agent));
        all.extend(placed);
        settle(&mut pool, 0, true);
    }
    assert_eq!(counts(&all, "rack"), "a=4 b=3 c=3");
}

#[test]
fn a_full_or_missing_group_only_delays() {
    let cases = [
        (
            &[20, 20, 1][..],
            "rack:GROUP_BY",
            "a=3 b=3 c=1",
            "a=4 b=4 c=1",
        ),
        (&[20, 20], "rack:GROUP_BY:3", "a=3 b=3", "a=5 b=4"),
    ];
    for (cpus, rule, at_once, later) in cases {
        let mut pool = pool(&sized(cpus));
        let needs = needs(1, &[]);
        let mut census = census(rule);
        let mut waiting = Waiting::new(at(0));
        let mut all = pool.place(at(0), &Demand::new(&needs, 9), &mut census, &mut waiting);
        assert_eq!(counts(&all, "rack"), at_once);
        all.iter().for_each(|one| census.add(&one.agent));
        settle(&mut pool, 0, true);
        assert_eq!(pool.deadline(), Some(Time::ZERO + GROUP_BY_TIMEOUT));
        assert!(matches!(
            settle(&mut pool, 3_000, true)[..],
            [Call::Revive { .. }]
        ));
        give(&mut pool, &sized(&[17, 17]));
        let demand = Demand::new(&needs, 9 - all.len());
        all.extend(pool.place(at(3_001), &demand, &mut census, &mut waiting));
        assert_eq!(counts(&all, "rack"), later);
    }
}

#[test]
fn random_ports_avoid_fixed_ones() {
    let offers = [offer("a", "cpus:9;ports:[80-81,90-90]", "")];
    let placed = place(&mut pool(&offers), &needs(1, &[0, 81, 0]), 2, "");
    assert_eq!(placed.len(), 1);
    assert_eq!(placed[0].host_ports, [80, 81, 90]);
    assert_eq!(place(&mut pool(&offers), &needs(1, &[82]), 1, ""), []);
    assert_eq!(place(&mut pool(&offers), &needs(1, &[80, 80]), 1, ""), []);
}

#[test]
fn roles_maintenance_and_exclusions_are_obeyed() {
    let offers = [offer("a", "cpus:1;cpus(web):2", "")];
    let fitting = |roles: &[&str]| {
        let accepted_roles = roles.iter().map(|role| Role::new(role).unwrap()).collect();
        let needs = Needs {
            accepted_roles,
            ..needs(1, &[])
        };
        place(&mut pool(&offers), &needs, 9, "").len()
    };
    assert_eq!(
        [fitting(&[]), fitting(&["*"]), fitting(&["web"])],
        [3, 1, 2]
    );

    let mut offers = sized(&[1, 1, 1, 1]);
    for (offer, start_s) in offers.iter_mut().zip([-100_i64, 100, 1_000]) {
        offer.unavailability = Some(Unavailability {
            start_nanos: (10_000 + start_s) * 1_000_000_000,
            duration_nanos: Some(50_000_000_000),
        });
    }
    let demand = Demand {
        claim: None,
        needs: &needs(1, &[]),
        count: 9,
        exclude: &|agent| (agent.hostname == "d").then_some(Reason::AgentMaintenance),
    };
    let now = at(10_000_000);
    let placed = pool(&offers).place(now, &demand, &mut census(""), &mut Waiting::new(now));
    assert_eq!(counts(&placed, "hostname"), "a=1 c=1");
}

#[test]
fn offers_of_one_agent_are_used_together_in_one_call() {
    let mut second = offer("a", "cpus:3", "");
    second.id = OfferId::new("second").unwrap();
    let mut pool = pool(&[offer("a", "cpus:1", ""), second, offer("b", "cpus:1", "")]);
    for placement in place(&mut pool, &needs(2, &[]), 3, "") {
        let task = TaskSpec::default().into_task(TaskId::new("t").unwrap(), &placement);
        pool.launch(&placement, task);
    }
    let calls = settle(&mut pool, 0, true);
    let [
        Call::Accept {
            offer_ids,
            operations,
            ..
        },
        Call::Decline {
            offer_ids: unused, ..
        },
    ] = &calls[..]
    else {
        panic!("{calls:?}");
    };
    assert_eq!((offer_ids.len(), unused.len()), (2, 1));
    assert_eq!((operations.len(), operations[0].tasks().len()), (1, 2));
}

#[test]
fn a_step_with_large_tasks_ends_early_and_asks_for_offers_again() {
    let mut pool = pool(&[offer("a", "cpus:3", "")]);
    for placement in place(&mut pool, &needs(1, &[]), 2, "") {
        assert!(!pool.is_spent());
        let mut task = TaskSpec::default().into_task(TaskId::new("t").unwrap(), &placement);
        Arc::make_mut(&mut task).name = "x".repeat(16 << 20);
        pool.launch(&placement, task);
    }
    assert!(pool.is_spent() && place(&mut pool, &needs(1, &[]), 1, "").is_empty());
    let calls = settle(&mut pool, 10_000, true);
    assert!(matches!(
        calls[..],
        [Call::Accept { .. }, Call::Revive { .. }]
    ));
    assert!(!pool.is_spent());
}

/// A search that visited every offer for every task would call `exclude` 50 million times.
#[test]
fn five_thousand_placements_visit_few_of_ten_thousand_offers() {
    let one = |index| {
        let attributes = format!("zone:z{};rack:r{}", index % 3, index % 249);
        offer(&format!("a{index}"), "cpus:4;ports:[1-99]", &attributes)
    };
    let offered = pool(&(0..10_000).map(one).collect::<Vec<_>>());
    let cases = [
        ("", 1),
        ("hostname:UNIQUE", 5_000),
        ("zone:GROUP_BY hostname:GROUP_BY", 5_000),
        ("rack:GROUP_BY", 5_000),
    ];
    for (rules, count) in cases {
        let mut pool = offered.clone();
        let visits = core::cell::Cell::new(0);
        let demand = Demand {
            claim: None,
            needs: &needs(1, &[0]),
            count,
            exclude: &|_| {
                visits.set(visits.get() + 1);
                None
            },
        };
        for _ in 0..5_000 / count {
            let placed = pool.place(at(0), &demand, &mut census(rules), &mut Waiting::new(at(0)));
            assert_eq!(placed.len(), count, "{rules}");
        }
        assert!(visits.get() < 50_000, "{rules}: {visits:?}");
    }
}

proptest! {
    #[test]
    fn all_that_fits_is_placed_and_nothing_twice(
        agents in prop::collection::vec((0_u32..9, 1_u32..5), 1..8),
        cpus in 1_u32..4,
        most in 1_u32..5,
        count in 1_usize..20,
    ) {
        let one = |(index, (cpus, ports)): (usize, &(u32, u32))| {
            offer(&format!("a{index}"), &format!("cpus:{cpus};ports:[1-{ports}]"), "")
        };
        let offers: Vec<Offer> = agents.iter().enumerate().map(one).collect();
        let rule = format!("hostname:MAX_PER:{most}");
        let placed = place(&mut pool(&offers), &needs(cpus, &[0]), count, &rule);
        let room = agents.iter().map(|(own, ports)| (own / cpus).min(*ports).min(most));
        prop_assert_eq!(placed.len(), count.min(room.sum::<u32>() as usize));
        for offer in offers {
            let mut left = offer.resources;
            for placement in placed.iter().filter(|one| one.agent.id == offer.agent_id) {
                left = left.checked_sub(&placement.resources).unwrap();
            }
        }
    }
}
