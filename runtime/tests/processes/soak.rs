//! Runs a few rounds of random faults on real processes, from a fixed seed. `tepui-reports soak`
//! runs the same test for hours.

use crate::support::Directory;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tepui_needs::skip;
use tepui_testkit::soak::{self, Options};

#[tokio::test(flavor = "multi_thread")]
async fn a_few_rounds_of_faults_break_no_promise() {
    a_few_rounds(None).await;
}

/// The rounds take longer than a certificate lasts, so the test fails unless each certificate is
/// renewed.
#[tokio::test(flavor = "multi_thread")]
async fn nor_do_they_in_a_secure_cluster_whose_certificates_expire() {
    a_few_rounds(Some(Duration::from_secs(8))).await;
}

async fn a_few_rounds(secure: Option<Duration>) {
    let mut directory = Directory::new();
    let options = Options {
        binary: env!("CARGO_BIN_EXE_tepui").into(),
        directory: directory.path().to_owned(),
        seed: 1,
        first_round: 0,
        only: Vec::new(),
        time: Duration::from_secs(15),
        masters: 3,
        agents: 2,
        services: 5,
        writers: 2,
        secure,
        apps: false,
        stop: Arc::new(AtomicBool::new(false)),
    };
    let outcome = soak::run(&options, &mut |seen| println!("{seen:?}")).await;
    let outcome = outcome.unwrap();
    outcome.left_out.iter().for_each(skip);
    if let Some(failure) = &outcome.failure {
        panic!(
            "{failure:?}; the logs are in {}",
            directory.keep().display()
        );
    }
    assert!(outcome.replays.len() >= 3, "{outcome:?}");
    assert!(outcome.writes.acknowledged > 0, "{outcome:?}");
}
