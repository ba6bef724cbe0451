use super::*;

/// One line of a log.
fn line(number: u32, submitted: u32, runs: i32, processors: u32, limit: i32, user: u32) -> String {
    format!(
        "{number} {submitted} 7 {runs} {processors} 1.5 -1 {processors} {limit} -1 1 {user} \
         1 -1 -1 -1 -1 -1\n"
    )
}

fn waits(lines: &[String], hosts: u32, order: Order) -> Vec<u64> {
    let log = Log::parse(&lines.concat()).unwrap();
    let cluster = Cluster {
        hosts,
        processors_per_host: 4 / hosts,
        order,
    };
    let waits = replay(&log.jobs, cluster, |_| ()).unwrap();
    waits.into_iter().map(|wait| wait as u64).collect()
}

#[test]
fn a_short_job_fills_the_gap_and_a_long_one_waits_for_the_large_one() {
    let lines = [
        line(1, 0, 1000, 3, 1000, 1),
        line(2, 10, 500, 4, 500, 2),
        line(3, 20, 2000, 1, 2000, 3),
        line(4, 30, 100, 1, 900, 4),
    ];
    for hosts in [1, 2, 4] {
        let expected = match hosts {
            // Three processors become two tasks of two, which leave no gap.
            2 => [0, 990, 1480, 1470],
            _ => [0, 990, 1480, 0],
        };
        assert_eq!(waits(&lines, hosts, Order::Arrival), expected, "{hosts}");
    }
}

#[test]
fn in_the_fair_order_a_new_user_overtakes_a_heavy_one() {
    let lines = [
        line(1, 0, 1000, 4, 1000, 1),
        line(2, 10, 100, 4, 100, 1),
        line(3, 20, 100, 4, 100, 2),
    ];
    assert_eq!(waits(&lines, 1, Order::Arrival), [0, 990, 1080]);
    assert_eq!(waits(&lines, 1, Order::Fair), [0, 1090, 980]);
}

#[test]
fn a_job_without_a_limit_is_evicted_and_waits_until_its_last_start() {
    let lines = [
        line(1, 0, 1000, 3, 1000, 1),
        line(2, 10, 500, 4, 500, 2),
        line(3, 20, 5000, 1, -1, 3),
    ];
    assert_eq!(waits(&lines, 1, Order::Arrival), [0, 990, 1480]);
}

#[test]
fn a_log_is_sorted_and_its_unusable_lines_are_counted() {
    let partial = line(2, 150, 10, 1, 60, 1).replace("-1 1 1 1", "-1 2 1 1");
    let lines = [
        "; MaxNodes: 2\n;MaxProcs:  8 (4 each)\n\n".to_owned(),
        line(2, 150, 90, 2, 60, 5),
        line(1, 100, 10, 9, -1, 5),
        line(3, 120, -1, 1, 60, 5),
        partial,
    ];
    let mut log = Log::parse(&lines.concat()).unwrap();
    for ending in ["\r\n", "\r", " ; a comment\n"] {
        let text = lines.concat().replace('\n', ending).replace(' ', "\t");
        assert_eq!(Log::parse(&text).unwrap().jobs, log.jobs, "{ending:?}");
    }
    assert_eq!(log.processors, Some(8));
    log.skip_larger_than(8);
    let job = Job {
        number: 2,
        submitted: 50,
        logged_wait: Some(7),
        runs: 60,
        logged_run: 90,
        limit: Some(60),
        processors: 2,
        user: 5,
    };
    assert_eq!(log.jobs, [job]);
    let skipped = Skipped {
        incomplete: 1,
        partial: 1,
        too_large: 1,
    };
    assert_eq!(log.skipped, skipped);
}

#[test]
fn short_jobs_count_and_the_parts_of_a_job_are_joined() {
    let with_status = |line: String, status| line.replace("-1 1 9 1", &format!("-1 {status} 9 1"));
    let lines = [
        with_status(line(1, 0, 0, 1, 60, 9), 1),
        with_status(line(2, 0, 0, 1, 60, 9), 5),
        with_status(line(3, 5, 20, 1, 60, 9), 2),
        with_status(line(3, 9, 30, 1, 60, 9), 3),
    ];
    let log = Log::parse(&lines.concat()).unwrap();
    let read = |job: &Job| (job.number, job.submitted, job.runs);
    let jobs = Vec::from_iter(log.jobs.iter().map(read));
    assert_eq!(jobs, [(1, 0, 1), (3, 5, 50)]);
    assert_eq!((log.skipped.incomplete, log.skipped.partial), (1, 1));
}

#[test]
fn the_logged_figures_use_the_logged_run_time() {
    let log = Log::parse(&line(1, 0, 70, 1, 10, 1)).unwrap();
    let logged = Waits::as_logged(&log.jobs, 1).unwrap();
    assert_eq!(logged.mean_bounded_slowdown, 1.1);
}

#[test]
fn no_job_is_larger_than_a_gang() {
    let largest = |hosts| {
        let cluster = Cluster {
            hosts,
            processors_per_host: 2,
            order: Order::Fair,
        };
        cluster.largest_job()
    };
    assert_eq!([largest(10), largest(1_000)], [20, 512]);
}

#[test]
fn a_bad_line_is_named() {
    let error = |text: &str| Log::parse(text).unwrap_err().to_string();
    let good = line(1, 0, 10, 1, 60, 1);
    assert!(error(&format!("{good}1,0,7\n")).starts_with("line 2 has 1 of the 18"));
    assert!(error(&good.replace("1.5", "NaN")).starts_with("line 1, field 6: 'NaN'"));
    assert!(error("; MaxProcs: 4\n").contains("no job"));
    let late = good.clone() + &line(2, 4_000_000_000, 10, 1, 60, 1);
    assert!(error(&late).starts_with("job 2 "));
}

#[test]
fn the_figures_follow_their_definitions() {
    let lines = [line(1, 0, 2, 1, 60, 1), line(2, 0, 100, 3, 200, 1)];
    let log = Log::parse(&lines.concat()).unwrap();
    let expected = Waits {
        mean_wait_s: 150.0,
        mean_bounded_slowdown: 2.5,
        longest_wait_s: 300.0,
        mean_wait_of_large_s: Some(300.0),
        used_percent: 18.875,
    };
    assert_eq!(Waits::of(&log.jobs, &[0.0, 300.0], 4), expected);
}

#[test]
fn reading_stops_early_unless_the_beginning_is_a_log() {
    use std::io::{Read, repeat};
    let size = 8 << 20;
    let prose = "no log\n".repeat(size / 7).into_bytes();
    for (bytes, wanted) in [
        (vec![0; size], "zero bytes"),
        (vec![b'1'; size], "no line break"),
        (prose, "line 1 has 2 of"),
    ] {
        let mut rest = bytes.as_slice();
        let error = Log::from_reader(&mut rest).unwrap_err().to_string();
        assert!(error.contains(wanted) && rest.len() > size / 2, "{error}");
    }
    let log = line(1, 0, 10, 1, 60, 1).repeat(30_000);
    let marked = format!("\u{feff}{log}");
    let wide = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes));
    for bytes in [log.as_bytes(), &wide] {
        assert_eq!(Log::from_reader(bytes).unwrap().jobs.len(), 30_000);
    }
    let blank_lines = repeat(b'\n').take(2 << 20);
    assert!(Log::from_reader(blank_lines.chain(log.as_bytes())).is_ok());
}
