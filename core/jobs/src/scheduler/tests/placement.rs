//! Tests the order in which jobs are launched, their placement constraints, and the content of the
//! launched tasks.

use super::*;
use tepui_core::resources::Scalar;
use tepui_workload::{Constraint, Container, SecretVersions};

const ONE_SLOT: &str = "cpus:0.1;mem:1000;disk:1000";

#[test]
fn high_priority_and_then_the_oldest_due_time_come_first() {
    let mut bench = Bench::new();
    let jobs = [("c", 500, false), ("b", 128, false), ("a", 500, false)];
    for (text, mem, high_priority) in jobs.into_iter().chain([("d", 128, true)]) {
        let mut job = scheduled(text, "R1//P1D");
        job.mem = Scalar::from_units(mem);
        job.high_priority = high_priority;
        bench.post(job);
        bench.wait(1);
    }
    let order: Vec<TaskId> = (0..4)
        .flat_map(|_| bench.offer_agents(&[ONE_SLOT]))
        .collect();
    let expected = [(3, "d"), (0, "c"), (1, "b"), (2, "a")];
    assert_eq!(order, expected.map(|(due, job)| id(due, 0, job)));
}

#[test]
fn a_run_that_fits_nowhere_blocks_no_other_and_is_missed_with_the_reason() {
    let mut bench = Bench::new();
    let cpus = Scalar::from_units(500);
    let job = scheduled("big", "R1//P1D");
    bench.post(Job { cpus, ..job });
    bench.wait(1);
    bench.post(scheduled("small", "R1//P1D"));
    assert_eq!(bench.offer(), [id(1, 0, "small")]);
    let why = bench.jobs.why_waiting("big")[0].to_string();
    assert!(why.contains("500"), "{why}");
    bench.wait(63);
    let missed = Outcome::Missed(Missed::NoOffer(why));
    assert_eq!(bench.results("big"), [(missed, 1)]);
}

#[test]
fn constraints_count_the_runs_of_a_job_across_a_failover() {
    let mut bench = Bench::new();
    let mut job = manual("a");
    job.concurrent = true;
    let constraints = [&["hostname", "UNIQUE"][..], &["rack", "UNLIKE", "r0"]];
    job.constraints = constraints
        .map(|one| Constraint::parse(one).unwrap())
        .into();
    bench.post(job);
    (0..3).for_each(|_| bench.run_now("a"));
    let agents = ["cpus:4;mem:4000;disk:4000"; 3];
    let first = bench.offer_agents(&agents);
    assert_eq!(first.len(), 2);
    bench.fail_over(1);
    assert_eq!(bench.offer_agents(&agents), []);
    bench.update(&first[0], TaskState::Finished);
    assert_eq!(bench.offer_agents(&agents).len(), 1);
}

#[test]
fn an_agent_that_does_not_answer_a_launch_is_used_last() {
    let mut bench = Bench::new();
    let agents = [ONE_SLOT; 2];
    for (job, offered) in [("a", 2), ("b", 2), ("c", 1)] {
        bench.post(scheduled(job, "R1//P1D"));
        bench.offer_agents(&agents[..offered]);
        bench.wait(1);
    }
    assert_eq!(bench.launched.len(), 3);
    assert_ne!(bench.launched[0].agent_id, bench.launched[1].agent_id);
}

#[test]
fn thousands_of_jobs_start_with_one_round_of_offers() {
    let mut bench = Bench::new();
    let job = |number| scheduled(&format!("job {number}"), "R/2026-01-01T00:00:01Z/P1D");
    let posts = (0..2_000).map(job).map(Post::from).collect();
    bench.request(Intent::Post(posts)).unwrap();
    bench.wait(1);
    let launched = bench.offer_agents(&["cpus:10;mem:20000;disk:30000"; 20]);
    assert_eq!(launched.len(), 2_000);
}

#[test]
fn one_step_compiles_a_limited_number_of_patterns() {
    let mut bench = Bench::new();
    let job = |number| {
        let constraint = Constraint::parse(&["rack", "UNLIKE", &format!("x{number}")]);
        Post::from(Job {
            constraints: vec![constraint.unwrap()],
            ..scheduled(&format!("job {number}"), "R1//P1D")
        })
    };
    let posts = (0..100).map(job).collect();
    bench.request(Intent::Post(posts)).unwrap();
    assert_eq!((bench.offer().len(), bench.offer().len()), (64, 36));
}

#[test]
fn a_task_has_the_names_and_variables_of_chronos() {
    let mut bench = Bench::new();
    let mut job = manual("a b");
    job.command = String::from("echo \"$X\"");
    job.environment = vec![("X".into(), "1".into()), ("HOST".into(), "mine".into())];
    bench.post(job);
    let name = name("a b");
    let arguments = String::from("-o /tmp");
    bench.request(Intent::Run { name, arguments }).unwrap();
    assert_eq!(bench.start().as_str(), format!("ct:{START}:0:a b:-o tmp"));
    assert_eq!(bench.launched[0].name, "ChronosTask:a b");
    let command = bench.launched[0].command.as_ref().unwrap();
    assert_eq!(command.value, "echo \"$X\" -o /tmp");
    let values = |wanted: &str| -> Vec<&str> {
        let found = command.environment.iter().filter(|(key, _)| key == wanted);
        found.map(|(_, value)| value.as_str()).collect()
    };
    assert_eq!((values("X"), values("HOST")), (vec!["1"], vec!["host0"]));
    assert_eq!(values("CHRONOS_JOB_RUN_TIME"), [START.to_string()]);
    assert_eq!(values("CHRONOS_RESOURCE_MEM"), ["128.0"]);
}

#[test]
fn commands_are_lines_programs_downloads_or_entry_points() {
    let cases = [
        ("/bin/echo", false, (false, "/bin/echo", "/bin/echo x")),
        ("http://h/run.sh?v=1 -q", true, (true, "./run.sh -q", "")),
        ("httpd -f", true, (true, "httpd -f", "")),
        ("", true, (false, "", "x")),
    ];
    for (command, shell, expected) in cases {
        let mut job = scheduled("a", "R1//P1D");
        job.command = command.into();
        job.shell = shell;
        job.arguments = vec!["x".into()];
        job.container = command.is_empty().then(|| Container {
            image: Some(String::from("busybox")),
            ..Container::default()
        });
        let mut bench = Bench::new();
        bench.post(job);
        bench.start();
        let sent = bench.launched[0].command.as_ref().unwrap();
        let arguments = sent.arguments.join(" ");
        assert_eq!((sent.shell, &*sent.value, &*arguments), expected);
    }
}

#[test]
fn a_run_waits_for_its_secret_and_blocks_no_other() {
    let mut bench = Bench::new();
    let mut job = scheduled("a", "R1//P1D");
    job.secrets.sources.insert("s".into(), "db".into());
    job.secrets.variables.insert("PASSWORD".into(), "s".into());
    bench.post(job);
    bench.post(scheduled("b", "R1//P1D"));
    let stored = |name: &str| Request::Secrets(SecretVersions::new([(name.into(), 1)].into()));
    bench.request(stored("other")).unwrap();
    assert_eq!(bench.offer(), [id(0, 0, "b")]);
    let why = bench.jobs.why_waiting("a")[0].to_string();
    assert!(why.ends_with("tepui secret set db"), "{why}");
    bench.request(stored("db")).unwrap();
    assert_eq!(bench.offer(), [id(0, 0, "a")]);
}
