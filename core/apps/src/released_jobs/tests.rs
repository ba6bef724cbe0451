//! Tests the jobs of a release, and their handover.

use super::*;
use crate::Writes;
use crate::definition::PathId;
use alloc::{format, vec};
use tepui_core::access::Rights;
use tepui_core::message::handover::{Adoption, JobHandover};
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::{Now, Time, Wall};
use tepui_core::wire;

fn image() -> ImageUse {
    ImageUse {
        name: "shop:v1".into(),
        login: None,
    }
}

fn jobs(is_complete: bool, names: &[&str]) -> ReleasedJobs {
    let mut jobs = ReleasedJobs::new("cron/chronos".into(), is_complete).unwrap();
    for name in names {
        jobs.add(name, b"{}", Some(image())).unwrap();
    }
    jobs
}

/// A store, whose leader changes after each step.
#[derive(Default)]
struct Store {
    entries: Entries,
    steps: i64,
}

impl Store {
    fn step<T>(&mut self, run: impl FnOnce(&mut Handover, &mut Writes) -> T) -> T {
        self.steps += 1;
        let now = Now {
            mono: Time::ZERO,
            wall: Wall(self.steps),
        };
        let mut handover = Handover::restore(now, &self.entries).unwrap();
        let mut writes = Writes::default();
        let result = run(&mut handover, &mut writes);
        for (key, value) in writes.writes {
            match value {
                Some(value) => self.entries.insert(key, value),
                None => self.entries.remove(&key),
            };
        }
        result
    }

    fn publish(&mut self, project: &str, number: u32, jobs: &ReleasedJobs) {
        let project = PathId::parse(project).unwrap();
        self.step(|own, writes| own.publish(&project, number, jobs, None, &Rights::all(), writes));
    }

    fn state(&mut self, number: u32) -> HandoverState {
        self.step(|own, _| own.state(&PathId::parse("/shop").unwrap(), number))
    }

    fn pending(&self) -> Option<JobHandover> {
        Some(wire::decode(self.entries.get("handover:/shop")?).unwrap())
    }

    fn answer(&mut self, id: u64, refusal: Option<&str>) {
        let refusal = refusal.map(String::from);
        self.step(|own, writes| own.on_adoptions(&[Adoption { id, refusal }], writes));
    }
}

#[test]
fn only_a_complete_list_takes_digests_and_removes_jobs() {
    let digests = BTreeMap::from([(image(), String::from("sha256:1"))]);
    let earlier = jobs(true, &["a", "b"]);
    let mut later = jobs(true, &["b", "c"]);
    later.pin(&digests);
    assert_eq!(later.pinned_images(), [image().id("sha256:1")].into());
    let expected = [
        ("a".into(), JobDifference::Removed),
        ("b".into(), JobDifference::Changed),
        ("c".into(), JobDifference::Added),
    ];
    assert_eq!(later.differences(&earlier), expected);

    let mut other = jobs(false, &["b"]);
    other.pin(&digests);
    assert!(other.image_uses().is_empty() && other.pinned_images().is_empty());
    assert_eq!(other.differences(&jobs(false, &["a", "b"])), []);
}

#[test]
fn names_and_sizes_are_checked() {
    let mut all = jobs(true, &["shop-a", "bank-a"]);
    let twice = all.add("shop-a", b"{}", None);
    assert_eq!(twice, Err(InvalidJobs::Duplicate("shop-a".into())));
    let large = all.add("large", &vec![0; ReleasedJobs::BYTES_MAX], None);
    assert_eq!(large, Err(InvalidJobs::TooLarge));
}

#[test]
fn a_handover_is_stored_until_its_own_result_arrives() {
    let mut store = Store::default();
    store.publish("/shop", 1, &jobs(true, &[]));
    assert!(store.entries.is_empty());
    store.publish("/shop", 2, &jobs(true, &["a"]));
    let replaced = store.pending().unwrap().id;
    store.publish("/shop", 3, &jobs(true, &["b"]));
    store.answer(replaced, None);
    assert_eq!(store.state(3), HandoverState::Pending);
    store.answer(store.pending().unwrap().id, Some("no"));
    assert_eq!(store.state(3), HandoverState::Refused("no".into()));
    assert_eq!(store.pending(), None);

    let shop = PathId::parse("/shop").unwrap();
    store.step(|own, writes| own.remove_project(&shop, &Rights::all(), writes));
    let removal = store.pending().unwrap();
    assert!(removal.is_complete && removal.jobs.is_empty());
    assert_eq!(removal.scheduler, "cron/chronos");
    store.answer(removal.id, None);
    assert!(store.entries.is_empty());
}

#[test]
fn the_number_of_pending_handovers_is_limited() {
    let mut store = Store::default();
    for index in 0..JobHandover::PENDING_MAX {
        store.publish(&format!("/p{index}"), 1, &jobs(true, &["a"]));
    }
    store.publish("/shop", 1, &jobs(true, &["a"]));
    assert!(matches!(store.state(1), HandoverState::Refused(_)));
    assert_eq!(store.pending(), None);
}
