//! Measures how long container operations take with Docker Engine. Run with `--ignored
//! --nocapture`.

use crate::case::Case;
use std::time::{Duration, Instant};

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times[times.len() / 2]
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "prints figures"]
async fn containers() {
    let Some(case) = Case::alone("measure").await else {
        return;
    };
    let mut starts = Vec::new();
    let mut statistics = Vec::new();
    let mut ends = Vec::new();
    for _ in 0..20 {
        let start = Instant::now();
        let running = case.start("a", "while true; do usleep 100000; done").await;
        starts.push(start.elapsed());
        let start = Instant::now();
        running.statistics().await.unwrap();
        statistics.push(start.elapsed());
        let start = Instant::now();
        running.kill().await.unwrap();
        running.wait().await;
        ends.push(start.elapsed());
        running.remove().await.unwrap();
    }
    println!("start: {:?}", median(starts));
    println!("statistics: {:?}", median(statistics));
    println!("kill and exit status: {:?}", median(ends));
    let start = Instant::now();
    let running = case.start("b", "seq 1 1000000").await;
    running.wait().await;
    println!("a million lines of output: {:?}", start.elapsed());
    running.remove().await.unwrap();
    case.finish().await;
}
