use super::*;

#[test]
fn a_framework_that_ended_is_neither_absent_nor_present_again() {
    let mut registry = led();
    assert_eq!(
        run(&mut registry, &[absent(1, 60), end(1)]),
        [Ok(()), Ok(())]
    );
    let refused = Err(Reject::FrameworkRemoved(framework_id(1)));
    let again = [absent(1, 90), present(1), end(1)];
    assert_eq!(run(&mut registry, &again), vec![refused; 3]);
    assert!(registry.frameworks().absent().is_empty());
    assert!(registry.frameworks().removed().contains(&framework_id(1)));
    assert_sound(&registry);
}

#[test]
fn led_time_never_goes_back() {
    let mut registry = led();
    let record = |seconds| Operation::RecordLedTime {
        led: Duration::from_secs(seconds),
    };
    run(&mut registry, &[record(9), record(5)]);
    assert_eq!(registry.frameworks().led(), Duration::from_secs(9));
}

#[test]
fn what_the_registry_holds_of_frameworks_is_bounded() {
    let mut registry = led();
    let most = ABSENT_FRAMEWORKS_MAX as u64;
    let all: Vec<_> = (0..most).map(|number| absent(number, 60)).collect();
    run(&mut registry, &all);
    let beyond = run(&mut registry, &[absent(most, 60), absent(0, 70), end(most)]);
    assert_eq!(beyond, [Err(Reject::TooManyAbsent), Ok(()), Ok(())]);
}
