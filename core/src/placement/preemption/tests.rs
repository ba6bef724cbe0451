use super::search::SITES_COMPARED;
use super::*;
use crate::resources::{Disk, Reservation, Resource, ResourceKind, Value, Volume};
use proptest::prelude::*;

fn amounts(cpus: i64, mem: i64) -> Quantities {
    Quantities::from_columns([cpus * 1000, mem * 1000, 0, 0])
}

fn batch() -> Role {
    Role::new("batch").unwrap()
}

fn victim(amounts: Quantities, started_at: i64) -> Victim {
    Victim {
        role: batch(),
        amounts,
        tasks: 1,
        started_at: Wall(started_at),
        group: None,
    }
}

/// A member of a group of `tasks` such tasks.
fn member(id: usize, tasks: u32, one: Victim) -> Victim {
    let group = Some(Group {
        id,
        amounts: amounts_of(tasks, &one.amounts),
        tasks,
        started_at: one.started_at,
    });
    Victim { group, ..one }
}

/// Chooses on full sites that have one victim each. Returns the chosen sites.
fn chosen_sites(need: &Need, victims: &[Victim]) -> Vec<usize> {
    let sites = Vec::from_iter(victims.chunks(1).map(|it| site(Quantities::ZERO, it)));
    let choice = choose(need, &sites, |site| Vec::from([victims[site].clone()]));
    choice.placed.iter().map(|placed| placed.site).collect()
}

fn site(available: Quantities, victims: &[Victim]) -> Site {
    let mut preemptible = Quantities::ZERO;
    for victim in victims {
        preemptible.add(&victim.amounts);
    }
    Site {
        available,
        preemptible,
        kept: 0,
    }
}

/// Chooses on full sites, whose victims are given as their CPUs and their start. Returns the starts
/// of the chosen ones.
fn stopped(need: &Need, sites: &[&[(i64, i64)]]) -> Vec<i64> {
    let convert = |(cpus, start): &(i64, i64)| victim(amounts(*cpus, 0), *start);
    let victims = Vec::from_iter(
        sites
            .iter()
            .map(|it| Vec::from_iter(it.iter().map(convert))),
    );
    let sites = Vec::from_iter(victims.iter().map(|it| site(Quantities::ZERO, it)));
    let mut starts = Vec::new();
    for placed in choose(need, &sites, |site| victims[site].clone()).placed {
        let chosen = placed.victims.iter();
        starts.extend(chosen.map(|index| victims[placed.site][*index].started_at.0));
    }
    starts.sort_unstable();
    starts
}

#[test]
fn fewer_victims_count_more_than_younger_ones() {
    let need = Need::new(amounts(2, 0), 1);
    assert_eq!(stopped(&need, &[&[(1, 8), (1, 9)], &[(2, 1), (2, 2)]]), [2]);
}

#[test]
fn a_large_victim_spares_one_on_another_site() {
    let need = Need::new(amounts(1, 0), 2);
    assert_eq!(stopped(&need, &[&[(1, 9)], &[(2, 1)]]), [1]);
}

#[test]
fn small_victims_are_chosen_if_a_large_one_exceeds_the_slack() {
    let mut need = Need::new(amounts(4, 0), 1);
    let left = slack(&amounts(3, 0), &amounts(7, 0));
    need.slack.insert(batch(), left);
    assert_eq!(stopped(&need, &[&[(3, 9), (2, 1), (2, 2)]]), [1, 2]);
}

#[test]
fn a_group_costs_all_of_its_tasks_but_only_once() {
    let one = |start| victim(amounts(1, 0), start);
    let need = |count| Need::new(amounts(1, 0), count);
    assert_eq!(chosen_sites(&need(1), &[member(0, 9, one(9)), one(1)]), [1]);
    let pairs = [0, 1, 0, 1].map(|id| member(id, 2, one(5)));
    assert_eq!(chosen_sites(&need(2), &pairs), [0, 2]);
    // The single task is chosen first, and spared once the group has to stop as well.
    let mixed = [one(9), member(0, 2, one(1)), member(0, 2, one(1))];
    assert_eq!(chosen_sites(&need(2), &mixed), [1, 2]);
}

#[test]
fn a_whole_group_must_be_within_the_slack() {
    let gang = [0; 8].map(|id| member(id, 8, victim(amounts(4, 0), 1)));
    let mut need = Need::new(amounts(4, 0), 2);
    let left = slack(&amounts(28, 0), &amounts(32, 0));
    need.slack.insert(batch(), left);
    assert!(chosen_sites(&need, &gang).is_empty());
    let left = slack(&amounts(28, 0), &amounts(60, 0));
    need.slack.insert(batch(), left);
    assert_eq!(chosen_sites(&need, &gang), [0, 1]);
}

#[test]
fn tasks_with_volumes_or_reservations_are_protected() {
    let is = |text: &str| is_protected(&text.parse().unwrap());
    assert!(!is("cpus:1;disk:10"));
    assert!(is("cpus(db):1"));
    let mut kind = ResourceKind::plain("disk");
    kind.reservations = [Reservation::fixed(batch())].into();
    kind.disk = Some(Disk {
        volume: Some(Volume::new("data", "data")),
        source: None,
    });
    let size = Value::Scalar(Scalar::from_units(10));
    let volume = Resource::new(kind, size);
    assert!(is_protected(&Resources::new([volume]).unwrap()));
}

#[test]
fn a_large_cluster_costs_a_look_at_few_tasks() {
    let victims = Vec::from_iter((0..20).map(|start| victim(amounts(1, 1), start)));
    let sites = alloc::vec![site(Quantities::ZERO, &victims); 50_000];
    let mut looks = 0;
    let choice = choose(&Need::new(amounts(3, 1), 10), &sites, |_| {
        looks += 1;
        victims.clone()
    });
    assert_eq!(choice.parts(), 10);
    assert!(looks <= SITES_COMPARED + 20, "{looks}");
}

#[test]
fn a_fruitless_search_is_bounded_too() {
    let promising = site(Quantities::ZERO, &[victim(amounts(1, 0), 1)]);
    let mut need = Need::new(amounts(1, 0), 1);
    need.fruitless_max = 3;
    let mut looks = 0;
    let choice = choose(&need, &alloc::vec![promising; 100], |_| {
        looks += 1;
        Vec::new()
    });
    assert_eq!(choice.fruitless, [0, 1, 2]);
    assert_eq!(looks, 3);
}

fn sizes() -> impl Strategy<Value = Quantities> {
    (0..5_i64, 0..5_i64).prop_map(|(cpus, mem)| amounts(cpus, mem))
}

/// Sites with their available amounts and victims. Some victims are in one of two groups.
fn sites() -> impl Strategy<Value = Vec<(Quantities, Vec<Victim>)>> {
    let id = prop::option::weighted(0.3, 0..2_usize);
    let one = (sizes(), 0..20_i64, id).prop_map(|(amounts, start, id)| match id {
        Some(id) => member(id, 1, victim(amounts, start)),
        None => victim(amounts, start),
    });
    let sites = prop::collection::vec((sizes(), prop::collection::vec(one, 0..5)), 0..5);
    sites.prop_map(with_whole_groups)
}

/// Gives each member the sums of its group.
fn with_whole_groups(mut sites: Vec<(Quantities, Vec<Victim>)>) -> Vec<(Quantities, Vec<Victim>)> {
    let mut groups: BTreeMap<usize, Group> = BTreeMap::new();
    let victims = sites.iter().flat_map(|(_, victims)| victims);
    for part in victims.filter_map(|victim| victim.group.as_ref()) {
        let group = groups.entry(part.id).and_modify(|group| {
            group.amounts.add(&part.amounts);
            group.tasks += 1;
        });
        group.or_insert_with(|| part.clone());
    }
    let victims = sites.iter_mut().flat_map(|(_, victims)| victims);
    for group in victims.filter_map(|victim| victim.group.as_mut()) {
        *group = groups[&group.id].clone();
    }
    sites
}

/// What ends when a victim is stopped.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Unit {
    Single(usize, usize),
    Group(usize),
}

prop_compose! {
    fn needs()(
        (cpus, mem) in (1..6_i64, 0..6_i64),
        count in 1..6_u32,
        per_agent_max in prop::option::of(1..3_u32),
        together in any::<bool>(),
        spare in prop::option::weighted(0.3, 0..8_i64),
        free in prop::option::weighted(0.3, 0..8_i64),
    ) -> Need {
        let mut need = Need { per_agent_max, together, ..Need::new(amounts(cpus, mem), count) };
        if let Some(spare) = spare {
            need.slack.insert(batch(), slack(&amounts(1, 0), &amounts(1 + spare, 0)));
        }
        if let Some(free) = free {
            set_limit(&mut need.free_max, "cpus", free * 1000);
        }
        need
    }
}

/// How many parts fit if the victims that `is_stopped` accepts are stopped.
fn fitting(
    need: &Need,
    sites: &[(Quantities, Vec<Victim>)],
    is_stopped: impl Fn(usize, usize) -> bool,
) -> u32 {
    let mut parts = 0;
    for (site, (available, victims)) in sites.iter().enumerate() {
        let mut room = available.clone();
        for (index, victim) in victims.iter().enumerate() {
            if is_stopped(site, index) {
                room.add(&victim.amounts);
            }
        }
        parts += parts_in(&room, &need.amounts).min(need.per_agent_max.unwrap_or(u32::MAX));
    }
    parts.min(need.count)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, ..ProptestConfig::default() })]

    #[test]
    fn what_is_placed_fits_and_no_victim_could_be_spared(need in needs(), given in sites()) {
        let sites = Vec::from_iter(given.iter().map(|(free, it)| site(free.clone(), it)));
        let choice = choose(&need, &sites, |site| given[site].1.clone());
        let unit = |site: usize, index: usize| match &given[site].1[index].group {
            Some(group) => Unit::Group(group.id),
            None => Unit::Single(site, index),
        };
        let mut listed = BTreeSet::new();
        let mut chosen = BTreeSet::new();
        let mut taken = Quantities::ZERO;
        let mut drawn = Quantities::ZERO;
        for placed in &choice.placed {
            let (available, victims) = &given[placed.site];
            let mut freed = Quantities::ZERO;
            for index in &placed.victims {
                prop_assert!(listed.insert((placed.site, *index)));
                if chosen.insert(unit(placed.site, *index)) {
                    taken.add(victims[*index].loss());
                }
                freed.add(&victims[*index].amounts);
            }
            let from_free = amounts_of(placed.parts, &need.amounts).saturating_sub(&freed);
            prop_assert!(available.contains(&from_free));
            prop_assert!(need.per_agent_max.is_none_or(|most| placed.parts <= most));
            drawn.add(&from_free);
        }
        prop_assert!(need.slack.values().all(|slack| slack.contains(&taken)));
        prop_assert!(need.free_max.contains(&drawn));
        prop_assert!(choice.parts() <= need.count);
        prop_assert!(!need.together || [0, need.count].contains(&choice.parts()));
        if !need.free_max.is_empty() {
            return Ok(());
        }
        for spared in &chosen {
            let others = |site, index| {
                unit(site, index) != *spared && chosen.contains(&unit(site, index))
            };
            prop_assert!(fitting(&need, &given, others) < choice.parts());
        }
        let possible = fitting(&need, &given, |_, _| true);
        if need.slack.is_empty() && (!need.together || possible == need.count) {
            prop_assert_eq!(choice.parts(), possible);
        }
    }
}
