//! Who starts when: shares, promises, eviction, and work that never fits.

use super::*;

#[test]
fn the_first_submission_has_a_promise_that_backfilling_keeps() {
    let mut world = World::new(&[4]);
    let running = world.submit(work("ann", 3, Some(100)));
    let first = world.submit(work("ann", 4, Some(100)));
    let long = world.submit(work("ann", 1, Some(200)));
    let short = world.submit(work("ann", 1, Some(50)));
    assert_eq!(world.running(), [running, short]);
    let start = world.why(first).unwrap().expected_start().unwrap();
    assert!((100_000..101_000).contains(&(start.0 - world.now.wall.0)));
    assert_eq!(world.why(long), Some(Wait::Behind { first }));
    assert_eq!(world.queue.order(), [first, long]);
    world.fail_over();
    world.wait(seconds(1));
    assert_eq!(world.queue.first().unwrap().start, Some(start));

    // Waiting costs no steps.
    let steps = world.steps;
    world.wait(seconds(40));
    assert_eq!(world.steps, steps);

    world.finish(short);
    world.finish(running);
    assert_eq!(world.running(), [first]);
}

#[test]
fn members_without_limits_fill_gaps_and_give_way() {
    let mut world = World::new(&[4]);
    let running = world.submit(work("ann", 2, None));
    let first = world.submit(work("ann", 3, None));
    let filler = world.submit(array("ann", "1-2"));
    assert_eq!(world.counts(filler).running, 2);
    assert_eq!(world.why(first).unwrap().expected_start(), None);
    world.fail_over();
    world.wait(seconds(10));
    assert!(world.killed.is_empty(), "eviction would not be enough");

    world.finish(running);
    assert_eq!(world.killed.len(), 1, "one member can be spared");
    // Nothing else takes the free CPUs while the victim stops.
    let other = world.submit(work("bob", 1, None));
    world.wait(seconds(20));
    assert_eq!(world.running(), [filler]);
    world.obey_kills();
    assert_eq!(world.running(), [first, filler]);
    let victim = world.queue.member(filler, 2).unwrap();
    assert_eq!((victim.state, victim.failures), (MemberState::Waiting, 0));
    assert_eq!(victim.end.unwrap().how, Ending::Evicted);
    assert_eq!(world.counts(other).waiting, 1);
}

#[test]
fn users_with_endless_work_get_equal_shares() {
    let mut world = World::new(&[4]);
    world.submit(array("ann", "1-100000"));
    let mut large = array("bob", "1-100000");
    large.template.needs.cpus = Scalar::from_units(2);
    world.submit(large);
    // This lasts for longer than the ageing, which must not favour the older array.
    for _ in 0..100 {
        world.wait(seconds(3600));
        for id in world.running() {
            world.finish(id);
        }
        world.wait(seconds(2));
        world.obey_kills();
    }
    let users = world.queue.users(world.now.wall);
    let ratio = users[0].usage / users[1].usage;
    assert!((0.9..1.1).contains(&ratio), "{users:?}");
}

#[test]
fn new_capacity_goes_to_the_user_who_is_behind_now() {
    let mut world = World::new(&[2]);
    let earlier = world.submit(work("bob", 2, None));
    world.wait(seconds(10));
    world.finish(earlier);
    let ann = world.submit(array("ann", "1-100"));
    let bob = world.submit(array("bob", "1-100"));
    world.wait(seconds(20));
    world.add_agent(1);
    world.wait(seconds(1));
    assert_eq!(world.counts(ann).running, 2);
    assert_eq!(world.counts(bob).running, 1);
}

#[test]
fn backfilling_respects_a_submission_that_has_aged_since_the_last_event() {
    let config = Config {
        ageing: seconds(20),
        ..Config::default()
    };
    let mut world = World::with(&config, &[2]);
    world.submit(work("ann", 2, None));
    let old = world.submit(work("ann", 2, None));
    let young = world.submit(work("bob", 2, None));
    let filler = world.submit(work("bob", 1, None));
    world.wait(seconds(1));
    assert_eq!(world.queue.first().unwrap().id, young);
    world.wait(seconds(30));
    world.add_agent(1);
    world.wait(seconds(1));
    let Some(Output::Launched { id, passed, .. }) = world.outputs.last() else {
        panic!("{:?}", world.outputs);
    };
    assert_eq!((*id, *passed), (filler, Some(old)));
}

#[test]
fn an_eviction_keeps_an_array_first_for_only_one_member() {
    let config = Config {
        ageing: seconds(20),
        ..Config::default()
    };
    let mut world = World::with(&config, &[3]);
    let running = world.submit(work("ann", 1, None));
    world.submit(work("ann", 1, None));
    let old = world.submit(work("ann", 2, None));
    let mut large = array("bob", "1-2");
    large.template.needs.cpus = Scalar::from_units(2);
    let young = world.submit(large);
    world.submit(work("ann", 1, None));
    world.finish(running);
    world.wait(seconds(30));
    assert_eq!(world.killed.len(), 1);
    world.add_agent(4);
    world.wait(seconds(1));
    assert_eq!(world.counts(young).running, 1);
    assert_eq!(world.counts(old).running, 1);
}

#[test]
fn a_task_counts_once_if_an_offer_overtakes_its_last_update() {
    let mut world = World::new(&[4]);
    let running = world.submit(work("ann", 2, None));
    let first = world.submit(work("ann", 3, Some(100)));
    let next = world.submit(work("ann", 3, Some(100)));
    world.submit(work("ann", 2, None));
    world.finish(running);
    world.wait(seconds(3));
    let victim = world.killed.first().unwrap().clone();
    world.release(&victim);
    world.wait(Duration::from_millis(5));
    assert_eq!(world.running(), [first]);
    let promise = world.queue.first().unwrap();
    assert_eq!(promise.id, next);
    assert!(promise.start.unwrap().0 - world.now.wall.0 > 99_000);
    world.report(&victim, TaskState::Killed, None);
    assert_eq!(world.queue.first().unwrap().start, promise.start);
}

#[test]
fn an_offer_with_only_the_newly_freed_capacity_keeps_the_promise() {
    let mut world = World::new(&[4]);
    let early = world.submit(work("ann", 1, Some(100)));
    let late = world.submit(work("ann", 1, Some(100)));
    let first = world.submit(work("ann", 4, Some(100)));
    world.submit(work("ann", 1, Some(1000)));
    // The master has not received the answer to the last offer yet.
    world.take_away("S0", 2);
    world.finish(early);
    assert_eq!(world.running(), [late]);
    assert!(world.why(first).unwrap().expected_start().is_some());
}

#[test]
fn usage_halves_in_a_week() {
    let mut world = World::new(&[4]);
    let id = world.submit(work("ann", 2, None));
    world.wait(seconds(100));
    world.finish(id);
    world.wait(seconds(7 * 24 * 3600));
    world.fail_over();
    let usage = world.queue.users(world.now.wall)[0].usage;
    assert!((99.0..101.0).contains(&usage), "{usage}");
}

#[test]
fn work_that_never_fits_blocks_nothing_until_it_can() {
    let mut world = World::new(&[2]);
    let huge = world.submit(work("ann", 3, None));
    let running = world.submit(work("ann", 2, None));
    let next = world.submit(work("ann", 2, None));
    world.wait(seconds(1));
    assert!(matches!(world.why(huge), Some(Wait::NeverFits(_))));
    assert_eq!(world.queue.first().unwrap().id, next);
    world.finish(running);
    world.wait(seconds(3600));
    assert_eq!(world.running(), [next]);
    assert!(world.queue.summary(huge).unwrap().never_fits);
    assert!(world.claims.is_empty() && world.killed.is_empty());

    world.add_agent(3);
    world.wait(seconds(1));
    assert_eq!(world.running(), [huge, next]);
}

#[test]
fn an_outdated_picture_delays_other_work_only_briefly() {
    let mut world = World::new(&[1, 1]);
    let running = world.submit(work("ann", 1, Some(100)));
    let first = world.submit(gang("ann", 2, Some(100)));
    let long = world.submit(work("ann", 1, Some(1000)));
    world.take_away("S1", 1);
    world.finish(running);
    assert!(world.running().is_empty());
    world.wait(seconds(2));
    assert_eq!(world.running(), [long]);
    assert!(world.queue.member(long, 0).unwrap().is_evictable);
    assert_eq!(world.why(first).unwrap().expected_start(), None);
}

#[test]
fn ten_thousand_submissions_add_no_steps() {
    let mut world = World::new(&[4]);
    world.checks_invariants = false;
    let running = world.submit(work("ann", 3, Some(1_000_000)));
    let first = world.submit(work("ann", 4, Some(100)));
    for number in 0..10_000 {
        let owner = if number % 2 == 0 { "ann" } else { "bob" };
        let request = Request::Submit(Arc::new(work(owner, 1, Some(20_000 - number))));
        world.step(|queue, now, _| queue.apply(now, request));
    }
    world.wait(seconds(1));
    let steps = world.steps;
    for _ in 0..200 {
        let id = world.running()[1];
        world.finish(id);
    }
    assert!(world.steps - steps <= 200 * 4, "{}", world.steps - steps);
    assert_eq!(world.running()[0], running);
    assert_eq!(world.counts(first).waiting, 1);
    assert_eq!(world.queue.index_violation(), None);
}

#[test]
fn work_that_other_frameworks_keep_out_is_set_aside() {
    let mut world = World::new(&[4]);
    world.take_away("S0", 1);
    let running = world.submit(work("ann", 2, Some(1000)));
    let blocked = world.submit(work("ann", 4, None));
    let next = world.submit(work("ann", 3, None));
    world.wait(seconds(50));
    assert!(matches!(world.why(blocked), Some(Wait::Blocked(_))));
    assert!(!world.queue.summary(blocked).unwrap().never_fits);
    assert!(world.why(next).unwrap().expected_start().is_some());
    world.finish(running);
    assert_eq!(world.running(), [next]);
}

#[test]
fn a_borrower_that_other_frameworks_keep_out_waits_for_idle_capacity() {
    let mut world = World::new(&[4]);
    world.take_away("S0", 1);
    let mut borrower = work("ann", 4, None);
    borrower.template.needs.accepts_revocable = true;
    let borrower = world.submit(borrower);
    world.wait(seconds(50));
    assert_eq!(world.why(borrower), Some(Wait::Idle));
}
