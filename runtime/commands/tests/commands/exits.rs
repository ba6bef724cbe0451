//! Tests the exit codes of commands, because scripts depend on them.

use crate::world::Place;
use std::io::{self, ErrorKind, Write};
use tepui_api::sample::Size;
use tepui_api::time::Moment;

#[test]
fn exit_codes_say_what_happened() {
    let table: &[(&[&str], u8)] = &[
        (&["status"], 0),
        (&["tasks"], 0),
        (&["tasks", "state:unknown"], 0),
        (&["tasks", "cart", "--until", "state:running count>=1"], 0),
        (&["check", "disk"], 0),
        (&["check", "agents_away"], 2),
        (&["check"], 2),
        (&["tasks", "--colour"], 2),
        (&["tasks", "-q", "colour:red"], 2),
        (&["tasks", "--sort", "colour"], 2),
        (&["tasks", "--until", "count>=many"], 2),
        (&["quota", "set", "web"], 2),
        (&["quota", "set", "web", "--limit", "cpus=-1"], 2),
        (&["weights", "set", "web", "0"], 2),
        (&["why"], 2),
        (&["cat", "cart.206"], 2),
        (&["tasks", "no-such-task"], 3),
        (&["agents", "no-such-agent"], 3),
        (&["frameworks", "no-such-framework"], 3),
        (&["roles", "no-such-role"], 3),
        (&["search", "no-such-thing"], 3),
        (&["why", "no-such-thing"], 3),
        (&["logs", "no-such-task"], 3),
        (&["kill", "no-such-task"], 3),
        (&["kill", "cart."], 3),
        (&["rescind", "no-such-offer", "--yes"], 3),
        (&["metrics", "no-such-metric"], 3),
        (&["context", "use", "no-such-context"], 3),
        (&["status", "--context", "no-such-context"], 3),
        // Refused, because there is no terminal on which to confirm the change.
        (&["kill", "cart.206"], 5),
        (&["drain", "agent-0001"], 5),
        (&["kill", "cart.206", "--dry-run"], 0),
        (&["kill", "cart.206", "--yes"], 0),
        (
            &["tasks", "cart", "--until", "count>=9999", "--timeout", "5s"],
            124,
        ),
        (&["agents", "--watch", "--timeout", "5s"], 124),
        (
            &["drain", "agent-0001", "--yes", "--wait", "--timeout", "5s"],
            124,
        ),
    ];
    let mut wrong = Vec::new();
    for (words, wanted) in table {
        let ran = Place::new(Size::Small).run(words);
        if ran.code != *wanted {
            wrong.push(format!(
                "{words:?}: {} instead of {wanted}\n{}",
                ran.code, ran.errors
            ));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// One example of each command that queries a master.
const ALL: &[&[&str]] = &[
    &["status"],
    &["tasks"],
    &["tasks", "cart.206"],
    &["agents"],
    &["agents", "agent-0001"],
    &["frameworks"],
    &["frameworks", "marathon"],
    &["roles"],
    &["roles", "web"],
    &["offers"],
    &["masters"],
    &["why", "marathon"],
    &["events"],
    &["search", "cart"],
    &["logs", "cart.206"],
    &["ls", "cart.206"],
    &["cat", "cart.206:stdout"],
    &["quota"],
    &["weights"],
    &["maintenance"],
    &["metrics"],
    &["api", "GET_HEALTH"],
    &["kill", "cart.206", "--yes"],
    &["drain", "agent-0001", "--yes"],
    &["quota", "set", "web", "--limit", "cpus=41", "--yes"],
];

#[test]
fn no_master_is_exit_code_4() {
    for words in ALL {
        let mut place = Place::new(Size::Small);
        place.fake.silent = usize::MAX;
        let ran = place.run(words);
        assert_eq!(ran.code, 4, "{words:?}: {}", ran.errors);
        assert!(
            ran.errors.contains("127.0.0.1:5050 does not answer"),
            "{}",
            ran.errors
        );
        assert_eq!(ran.out, "", "{words:?}");
    }
}

#[test]
fn what_is_not_allowed_is_exit_code_5() {
    // Skip the commands that call Mesos' own endpoints, because those have separate permissions.
    let ours = ALL
        .iter()
        .filter(|words| !["metrics", "api"].contains(&words[0]));
    for words in ours {
        let mut place = Place::new(Size::Small);
        place.deny();
        let ran = place.run(words);
        assert_eq!(ran.code, 5, "{words:?}: {}", ran.errors);
        assert!(ran.errors.contains("may not do this"), "{}", ran.errors);
    }
}

/// A pipe whose reader closes it after this many bytes.
struct Closing(usize);

impl Write for Closing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0 == 0 {
            return Err(ErrorKind::BrokenPipe.into());
        }
        let length = bytes.len().min(self.0);
        self.0 -= length;
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_closed_pipe_ends_a_command_quietly() {
    for words in ALL.iter().filter(|words| !words.contains(&"--yes")) {
        for bytes in [0, 7] {
            let mut place = Place::new(Size::Small);
            let (code, errors) = place.run_into(words, &mut Closing(bytes));
            assert_eq!((code, &*errors), (141, ""), "{words:?} after {bytes} bytes");
        }
    }
    let (code, _) = Place::new(Size::Small).run_into(&["events", "-f"], &mut Closing(300));
    assert_eq!(code, 141);
}

#[test]
fn monitoring_tools_read_standard_output() {
    let mut place = Place::new(Size::Small);
    place.fake.silent = usize::MAX;
    let ran = place.run(&["check"]);
    assert_eq!(ran.code, 2);
    assert!(
        ran.out
            .starts_with("TEPUI CRITICAL - 127.0.0.1:5050 does not answer"),
        "{}",
        ran.out
    );
    place.fake.silent = 0;
    place.deny();
    assert_eq!(place.run(&["check"]).code, 3);
    // The sample schedulers have a failing app and a failing job.
    let ran = Place::new(Size::Well).run(&["check", "--ignore", "below_guarantee"]);
    assert_eq!(ran.code, 1, "{}", ran.out);
    let ran = Place::new(Size::Well).run(&["check", OTHERS]);
    assert_eq!(ran.code, 0, "{}", ran.out);
}

const OTHERS: &str = "--ignore=below_guarantee,app_short,job_failed";

#[test]
fn nodes_without_authentication_change_the_exit_code_only_on_request() {
    let mut place = Place::new(Size::Well);
    let text = "No authentication beyond loopback on 1 master";
    assert!(!place.run(&["status"]).out.contains("No authentication"));
    let address = place.fake.cluster.masters[0].address.clone();
    let release = place.fake.cluster.releases.get_mut(&address);
    release.expect("the sample has all releases").is_exposed = Some(true);
    for (words, code) in [
        (&["status"][..], 0),
        (&["status", "--json"], 0),
        (&["check", OTHERS], 0),
        (&["check", OTHERS, "--also=unauthenticated"], 1),
        (&["check", "unauthenticated"], 1),
    ] {
        let ran = place.run(words);
        assert!(
            ran.code == code && ran.out.contains(text),
            "{words:?}: {}",
            ran.out
        );
    }
}

/// A cluster without a leader, where two of three masters are unresponsive.
fn leaderless(size: Size) -> Place {
    let mut place = Place::new(size);
    place.fake.dead = &["10.0.0.1:5050", "10.0.0.2:5050"];
    place.fake.cluster.about.leader = None;
    place.fake.cluster.about.elected_at = Moment(0);
    for master in &mut place.fake.cluster.masters {
        master.answers = false;
        master.leads = false;
    }
    place
}

#[test]
fn without_a_leader_commands_say_who_is_unresponsive() {
    let text = "there is no leader: 1 of 3 answers, 2 are needed. Unresponsive: 10.0.0.1:5050, \
                10.0.0.2:5050";
    for words in [
        &["status"][..],
        &["status", "--json"],
        &["agents"],
        &["check"],
    ] {
        let mut place = leaderless(Size::Small);
        for agent in place.fake.cluster.agents().clone().into_keys() {
            place.fake.cluster.remove_agent(&agent);
        }
        let ran = place.run(words);
        let output = ran.out + &ran.errors;
        assert_eq!(ran.code, if words == ["check"] { 2 } else { 4 }, "{output}");
        assert!(output.contains(text), "{words:?}: {output}");
        let has_date = output.contains("1 Jan") || output.contains("20804d");
        assert!(!has_date, "{words:?}: {output}");
    }
    let ran = leaderless(Size::Small).run(&["masters"]);
    assert_eq!(
        (ran.code, ran.out.matches("does not answer").count()),
        (4, 2)
    );
    assert!(ran.errors.contains(text), "{}", ran.errors);
    let ran = leaderless(Size::Small).run(&["tasks"]);
    assert_eq!(ran.code, 4);
    assert!(ran.errors.contains(text), "{}", ran.errors);
}

#[test]
fn commands_do_not_wait_for_an_election_that_cannot_take_place() {
    let mut place = leaderless(Size::Small);
    place.fake.cluster.about.elected_at = Moment(1);
    for master in &mut place.fake.cluster.masters {
        master.position = 0;
    }
    place.fake.on_sleep = Some(|_, _| panic!("the command waits"));
    let ran = place.run(&["status"]);
    let text =
        "1 of 3 answers, and a new cluster needs all 3 to start (then any 2). Unresponsive: ";
    assert!(ran.code == 4 && ran.errors.contains(text), "{}", ran.errors);
}

#[test]
fn a_master_that_has_just_started_is_given_time() {
    let mut place = leaderless(Size::Small);
    place.fake.on_sleep = Some(|fake, _| fake.cluster.about.leader = Some("3".into()));
    let ran = place.run(&["status"]);
    assert_eq!((ran.code, &*ran.errors), (0, ""));
    assert!(ran.out.contains("master 3 leads"), "{}", ran.out);
}

#[test]
fn a_note_of_a_later_release_does_not_fail_a_check() {
    let mut place = Place::new(Size::Well);
    let before = place.run(&["check"]).out;
    let note = tepui_api::problems::Fault::warning("later", "Something new", &["status"]);
    place.fake.cluster.notify_notes.push(note);
    let after = place.run(&["check"]).out;
    assert_eq!(after.lines().next(), before.lines().next());
    assert!(after.contains("Note: Something new"), "{after}");
}
