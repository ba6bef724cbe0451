//! Tests the explanations of why waiting tasks could not be placed on any offer.

use super::*;
use crate::{Explanation, Reason};

fn explained(offers: &[Offer], needs: &Needs, rules: &str) -> Explanation {
    let mut pool = pool(&[offer("full", "cpus:1", "")]);
    settle(&mut pool, 0, true);
    let demand = Demand::new(needs, 1);
    let mut census = census(rules);
    let mut waiting = Waiting::new(at(10));
    for millis in [20, 30] {
        give(&mut pool, offers);
        assert_eq!(
            pool.place(at(millis), &demand, &mut census, &mut waiting),
            []
        );
        settle(&mut pool, millis, true);
    }
    pool.explain(at(40), &demand, &census, &waiting, usize::MAX)
}

#[test]
fn the_funnel_has_first_reasons_and_the_sentence_all() {
    let offers = [
        offer("a", "cpus:1;ports:[80-80]", "rack:r2"),
        offer("b", "cpus:1.5", "rack:r1"),
        offer("c", "cpus:1;ports:[80-80]", "rack:r1"),
        offer("d", "cpus:9;ports:[81-81]", "rack:r1"),
    ];
    let why = explained(&offers, &needs(2, &[80]), "rack:IS:r1");
    assert_eq!(
        why.sentence,
        "No offer fits: constraints such as rack:IS:r1 rule out 1 agent; too few cpus on 2 agents \
         (2 needed, at most 1.5 free); port 80 is not offered by 2 agents; no offer from 1 agent \
         (full, or held by other frameworks)."
    );
    let rows: Vec<_> = why
        .last_offers
        .iter()
        .filter(|row| row.declined > 0)
        .map(|row| (row.reason, row.declined, row.processed))
        .collect();
    let expected = [
        (Reason::UnfulfilledConstraint, 1, 4),
        (Reason::InsufficientCpus, 2, 3),
        (Reason::InsufficientPorts, 1, 1),
    ];
    assert_eq!(rows, expected);
    let cpus = why.launch_attempt[Reason::InsufficientCpus as usize];
    assert_eq!((cpus.declined, cpus.processed), (4, 6));
    assert_eq!((why.processed_offers, why.unused_offers), (8, 8));
    assert_eq!(
        (why.last_used_at, why.last_unused_at),
        (None, Some(Wall(30)))
    );
    let both = [Reason::InsufficientCpus, Reason::InsufficientPorts];
    assert_eq!(why.last_unused_offers[1].reasons, both);
}

#[test]
fn missing_offers_and_a_missing_role_are_named() {
    let why = explained(&[], &needs(1, &[]), "");
    assert!(why.sentence.starts_with("No offers come: there are no"));
    let mut unreservable = offer("a", "cpus:9;disk:999;ports:[1-9]", "");
    unreservable.role = Role::any();
    let why = explained(
        &[unreservable],
        &volumes::resident(1, Default::default()),
        "",
    );
    assert!(why.sentence.contains("a role other than *"), "{why:?}");
}
