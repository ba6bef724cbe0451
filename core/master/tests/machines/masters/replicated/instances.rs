//! Tests the guarantees that an instance of a replicated scheduler gives to the program that runs
//! it.

use super::bench::{Bench, UNREADABLE, entries};
use std::time::Duration;
use tepui_core::scheduler::Exit;
use tepui_core::scheduler::replicated::{Config, Failure, Input, KEY_BYTES_MAX};
use tepui_core::settings::SCHEDULERS_MAX;

#[test]
fn ten_thousand_requests_share_a_few_batches() {
    let mut bench = Bench::start(3, 1, |_| {});
    let (_, before) = bench.stored();
    for id in 0..10_000 {
        bench.request(0, id, entries(&id.to_string(), 1, 100));
    }
    assert!(bench.instances[0].outputs.is_empty());
    bench.run_until(|bench| bench.instances[0].answers.len() == 10_000);
    assert!(bench.instances[0].outputs.iter().copied().eq(1..=10_000));
    let (count, after) = bench.stored();
    assert_eq!(count, 10_000);
    assert!(after - before <= 6, "{} batches", after - before);
}

#[test]
fn a_step_of_twenty_megabytes_appears_at_once_and_reaches_the_next_leader() {
    let mut bench = Bench::start(1, 2, |_| {});
    bench.request(0, 1, entries("large", 200, 100_000));
    bench.run_until(|bench| {
        assert!([0, 200].contains(&bench.stored().0));
        bench.instances[0].answers.contains_key(&1)
    });
    let written = bench.instances[0].node.logic().unwrap().0.clone();
    bench.input(0, Input::Abdicate);
    bench.run_until(|bench| bench.instances[1].node.term() == Some(2));
    assert!(bench.instances[1].node.logic().unwrap().0 == written);
}

#[test]
fn large_writes_are_replaced_by_a_snapshot_that_a_restarted_master_reads() {
    let mut bench = Bench::start(1, 1, |_| {});
    for _ in 0..9 {
        assert_eq!(bench.ask(0, entries("large", 8, 1 << 20)), Ok(8));
    }
    let master = bench.cluster.serving()[0];
    let before = bench.cluster.node(master).registry().schedulers().clone();
    bench.run_until(|bench| bench.cluster.has_snapshot(master));
    bench.cluster.kill(master);
    bench.cluster.restart(master);
    bench.cluster.elect();
    assert!(*bench.cluster.node(master).registry().schedulers() == before);
}

#[test]
fn a_step_that_was_cut_short_leaves_nothing() {
    let mut bench = Bench::start(1, 2, |_| {});
    let (_, before) = bench.stored();
    bench.request(0, 1, entries("large", 40, 100_000));
    bench.instances[0].is_cut_off = true;
    let took = bench.run_until(|bench| bench.instances[1].node.term() == Some(2));
    assert!(took < Duration::from_secs(4), "{took:?}");
    assert!(bench.stored().1 > before + 1, "some parts were staged");
    assert_eq!(bench.ask(1, entries("small", 1, 1)), Ok(1));
    assert_eq!(bench.stored().0, 1);
    let old = &bench.instances[0];
    assert_eq!(old.answers[&1], Err(Failure::UnknownOutcome));
    assert!(old.outputs.is_empty() && old.node.logic().is_none());
}

#[test]
fn writes_continue_on_a_new_connection_wherever_the_old_one_broke() {
    for steps in 0..6 {
        let mut bench = Bench::start(1, 1, |_| {});
        bench.request(0, 1, entries("large", 30, 100_000));
        (0..steps).for_each(|_| bench.step());
        bench.reset(0);
        assert_eq!(bench.ask(0, entries("small", 1, 1)), Ok(31));
        assert_eq!(bench.instances[0].answers[&1], Ok(30));
        assert_eq!(bench.instances[0].node.term(), Some(1));
        assert_eq!(bench.stored().0, 31);
    }
}

#[test]
fn a_barrier_waits_for_earlier_writes_and_for_the_master() {
    let mut bench = Bench::start(3, 2, |_| {});
    bench.request(0, 1, entries("large", 20, 100_000));
    bench.input(0, Input::Barrier { id: 1 });
    bench.run_until(|bench| bench.instances[0].barriers.contains_key(&1));
    assert_eq!(
        (bench.stored().0, &bench.instances[0].barriers[&1]),
        (20, &Ok(()))
    );

    bench.instances[0].is_cut_off = true;
    bench.input(0, Input::Barrier { id: 2 });
    bench.request(0, 2, Vec::new());
    bench.run_until(|bench| bench.instances[0].barriers.contains_key(&2));
    let not_leading = Failure::NotLeading { leader: None };
    assert_eq!(bench.instances[0].barriers[&2], Err(not_leading));
    // The request wrote nothing, but its output was already emitted. It has therefore had an
    // effect, and fails with `UnknownOutcome` instead of `NotLeading`, which would promise that
    // nothing happened.
    assert_eq!(bench.instances[0].answers[&2], Err(Failure::UnknownOutcome));
}

#[test]
fn a_standby_names_the_leader() {
    let mut bench = Bench::start(3, 2, |_| {});
    let leader = Some("instance-0".to_owned());
    let answer = bench.ask(1, entries("key", 1, 1));
    assert_eq!(answer, Err(Failure::NotLeading { leader }));
}

#[test]
fn a_leader_that_stops_answers_its_requests_first() {
    let mut bench = Bench::start(3, 2, |_| {});
    bench.request(0, 1, entries("key", 3, 1));
    bench.input(0, Input::Stop);
    let took = bench.run_until(|bench| bench.instances[1].node.term() == Some(2));
    assert!(took < Duration::from_millis(50), "{took:?}");
    assert_eq!(bench.instances[0].answers[&1], Ok(3));
    assert_eq!(bench.instances[0].exit, Some(Exit::SUCCESS));
}

#[test]
fn a_single_instance_that_abdicates_is_elected_again() {
    let mut bench = Bench::start(1, 1, |_| {});
    let framework_id = bench.instances[0].node.framework_id().cloned();
    bench.input(0, Input::Abdicate);
    bench.run_until(|bench| bench.instances[0].node.term() == Some(2));
    assert_eq!(
        bench.instances[0].node.framework_id(),
        framework_id.as_ref()
    );
}

#[test]
fn at_the_limits_requests_are_rejected_and_deletions_still_work() {
    let mut bench = Bench::start(1, 1, |config| {
        config.unconfirmed_bytes_max = 500;
        config.state_bytes_max = 1_000;
    });
    bench.request(0, 1, entries("a", 1, 2_000));
    assert_eq!(bench.ask(0, entries("b", 1, 1)), Err(Failure::Busy));
    bench.run_until(|bench| bench.instances[0].node.is_stored());
    let bytes = 2_131;
    let limit = 1_000;
    assert_eq!(
        bench.ask(0, entries("b", 1, 1)),
        Err(Failure::Full { bytes, limit })
    );
    assert_eq!(bench.ask(0, vec![("a/0".into(), None)]), Ok(0));
    assert_eq!(bench.ask(0, entries("b", 1, 1)), Ok(1));
}

#[test]
fn what_other_schedulers_store_lowers_the_limit() {
    let mut bench = Bench::start(1, 1, |config| config.total_bytes_max = 2_500);
    bench.add(Config::new("other", "there"));
    bench.run_until(|bench| bench.instances[1].node.logic().is_some());
    assert_eq!(bench.ask(1, entries("a", 1, 2_000)), Ok(1));
    assert_eq!(bench.ask(0, entries("a", 1, 1_000)), Ok(1));
    // Send a barrier and wait for its answer, which comes only after the master has answered a
    // ping.
    bench.input(0, Input::Barrier { id: 1 });
    bench.run_until(|bench| bench.instances[0].barriers.contains_key(&1));
    let bytes = 1_131;
    let limit = 2_500 - 2_131;
    let answer = bench.ask(0, entries("b", 1, 1));
    assert_eq!(answer, Err(Failure::Full { bytes, limit }));
}

#[test]
fn a_step_that_the_registry_rejects_ends_the_term_and_not_the_scheduler() {
    let mut bench = Bench::start(1, 1, |_| {});
    let answer = bench.ask(0, entries(&"k".repeat(KEY_BYTES_MAX), 1, 1));
    assert_eq!(answer, Err(Failure::UnknownOutcome));
    bench.run_until(|bench| bench.instances[0].node.term() == Some(2));
    assert_eq!(bench.ask(0, entries("key", 1, 1)), Ok(1));
}

#[test]
fn an_instance_that_cannot_read_the_state_exits_and_changes_nothing() {
    let mut bench = Bench::start(1, 1, |_| {});
    let request = vec![(UNREADABLE.into(), Some([].into()))];
    assert_eq!(bench.ask(0, request), Ok(1));
    bench.input(0, Input::Abdicate);
    bench.run_until(|bench| bench.instances[0].exit.is_some());
    let exit = bench.instances[0].exit.as_ref().unwrap();
    assert!(exit.message.contains("cannot be read"), "{exit:?}");
    assert_eq!(bench.stored().0, 1);
}

#[test]
fn an_instance_of_one_scheduler_too_many_exits() {
    let mut bench = Bench::start(1, 1, |_| {});
    for number in 1..=SCHEDULERS_MAX {
        bench.add(Config::new(&format!("table-{number}"), "here"));
    }
    let exits = |bench: &Bench| bench.instances.iter().filter(|i| i.exit.is_some()).count();
    let leads = |bench: &Bench| bench.instances.iter().filter_map(|i| i.node.term()).count();
    bench.run_until(|bench| (exits(bench), leads(bench)) == (1, SCHEDULERS_MAX));
}

/// Prints how long the state machines take for a large state, without network and disk.
#[test]
#[ignore = "a measurement: run it with --ignored --nocapture"]
#[expect(clippy::disallowed_types, reason = "it measures time")]
fn two_hundred_thousand_entries() {
    use tepui_core::wire::Format;
    use tepui_core_master::registry::snapshot;
    let mut bench = Bench::start(1, 2, |_| {});
    bench.cluster.checks = tepui_core::invariant::Cost::Constant;
    let mut since = std::time::Instant::now();
    let mut lap = |what: &str| {
        println!("{what}: {:?}", since.elapsed());
        since = std::time::Instant::now();
    };
    assert_eq!(bench.ask(0, entries("task", 200_000, 240)), Ok(200_000));
    lap("write 50 MB");
    bench.input(0, Input::Abdicate);
    let took = bench.run_until(|bench| bench.instances[1].node.term() == Some(2));
    lap(&format!("fail over, in {took:?} of simulated time"));
    let registry = bench.cluster.node(bench.cluster.serving()[0]).registry();
    let frozen = snapshot::Frozen::new(registry);
    lap("copy the registry, which blocks the master");
    let bytes = frozen.encode();
    lap("encode the copy");
    let decoded = snapshot::decode(&bytes, &Format::PRESENT);
    lap("decode it");
    assert!(decoded.as_ref() == Ok(registry));
}
