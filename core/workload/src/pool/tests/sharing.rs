//! Tests revocable resources, other regions, and tasks that start together.

use super::*;
use tepui_core::model::Domain;

fn with_revocable(name: &str, ordinary: &str, revocable: &str) -> Offer {
    let mut whole = offer(name, ordinary, "");
    for mut item in offer(name, revocable, "").resources.iter().cloned() {
        item.kind.revocable = true;
        whole.resources.include(&item).unwrap();
    }
    whole
}

fn in_region(name: &str, region: &str) -> Offer {
    Offer {
        domain: Some(Domain {
            region: region.into(),
            zone: "zone".into(),
        }),
        ..offer(name, "cpus:1", "")
    }
}

#[test]
fn revocable_resources_are_used_last_and_only_for_what_is_short() {
    let offers = [
        with_revocable("a", "cpus:1;mem:1000", "cpus:4;mem:1000"),
        offer("b", "cpus:2;mem:100", ""),
    ];
    let mut needs = Needs {
        mem: Scalar::from_units(100),
        ..needs(2, &[])
    };
    let placed = place(&mut pool(&offers), &needs, 9, "");
    assert_eq!(counts(&placed, "hostname"), "b=1");
    needs.accepts_revocable = true;
    assert!(!place(&mut pool(&offers), &needs, 1, "")[0].is_revocable());
    let placed = place(&mut pool(&offers), &needs, 9, "");
    assert_eq!(counts(&placed, "hostname"), "a=2 b=1");
    for placement in &placed[1..] {
        let borrowed = placement.resources.filter(|item| item.kind.revocable);
        assert_eq!(borrowed.scalar("cpus"), Scalar::from_units(2));
        assert!(borrowed.scalar("mem").is_zero());
    }
}

#[test]
fn only_work_with_a_constraint_on_regions_leaves_the_masters_region() {
    let hosts = |rules| {
        let mut pool = pool(&[]);
        pool.set_region(Some("home"));
        let plain = offer("c", "cpus:1", "");
        give(
            &mut pool,
            &[in_region("a", "home"), in_region("b", "far"), plain],
        );
        counts(&place(&mut pool, &needs(1, &[]), 3, rules), "hostname")
    };
    assert_eq!(hosts(""), "a=1 c=1");
    assert_eq!(hosts("@zone:GROUP_BY"), "a=1");
    assert_eq!(hosts("@region:IS:far"), "b=1");
    assert_eq!(hosts("@region:GROUP_BY"), "a=1 b=1");
}

#[test]
fn an_explanation_counts_other_regions_apart_from_constraints() {
    let mut pool = pool(&[]);
    pool.set_region(Some("home"));
    give(&mut pool, &[in_region("a", "home"), in_region("b", "far")]);
    settle(&mut pool, 0, true);
    let needs = needs(1, &[]);
    let demand = Demand::new(&needs, 1);
    let waiting = Waiting::new(at(0));
    let why = pool.explain(at(0), &demand, &census("hostname:IS:b"), &waiting, 9);
    assert_eq!(
        why.sentence,
        "No offer fits: constraints such as hostname:IS:b rule out 1 agent; another region on 1 \
         agent (only work with a constraint on @region runs there)."
    );
}

#[test]
fn tasks_that_start_together_take_nothing_unless_all_fit() {
    let mut pool = pool(&[offer("a", "cpus:4", ""), offer("b", "cpus:2", "")]);
    let needs = needs(2, &[]);
    let mut together = |count| {
        let mut census = Census::default().one_per_agent();
        let demand = Demand::new(&needs, count);
        pool.place_together(at(0), &demand, &mut census, &mut Waiting::new(at(0)))
    };
    assert_eq!(together(3), []);
    assert_eq!(counts(&together(2), "hostname"), "a=1 b=1");
    let free: i64 = pool.free().map(|(_, free)| free.cpu_milli).sum();
    assert_eq!(free, 2_000);
}
