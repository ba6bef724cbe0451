use crate::api::Request;
use crate::*;
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use core::time::Duration;
use proptest::prelude::*;
use tepui_core::time::{Now, Time, Wall};
use tepui_core::wire;

/// A leader with one receiver, which checks the cluster every five seconds.
#[derive(Default)]
struct Leader {
    notifier: Notifier,
    watch: Watch,
    seconds: u64,
    is_receiver_down: bool,
    received: Vec<(u64, Message)>,
}

fn add(name: &str, only_critical: bool) -> Request {
    Request::Add {
        name: name.into(),
        url: "http://localhost/".into(),
        format: Format::Webhook,
        only_critical,
    }
}

fn problem(condition: &str, subject: &str, is_critical: bool) -> Problem {
    Problem {
        condition: condition.into(),
        subject: subject.into(),
        is_critical,
        size: 1,
        hosts: Vec::new(),
        text: format!("{condition} {subject}").trim().into(),
    }
}

impl Leader {
    fn new() -> Leader {
        let mut leader = Leader::default();
        leader.apply(add("chat", false));
        leader
    }

    fn now(&self) -> Now {
        Now {
            mono: Time::ZERO + Duration::from_secs(self.seconds),
            wall: Wall(self.seconds.cast_signed() * 1_000),
        }
    }

    fn apply(&mut self, request: Request) {
        self.notifier.apply(request, self.now().wall).unwrap();
    }

    fn replace(&mut self) {
        self.watch = Watch::default();
        self.notifier = wire::decode(&wire::encode(&self.notifier)).unwrap();
    }

    /// Returns the messages that the receiver gets meanwhile.
    fn see(&mut self, problems: &[Problem], seconds: u64) -> Vec<String> {
        let findings = Findings {
            problems: problems.to_vec(),
            ..Findings::default()
        };
        self.find(&findings, seconds)
    }

    fn find(&mut self, findings: &Findings, seconds: u64) -> Vec<String> {
        let before = self.received.len();
        for _ in 0..seconds / 5 {
            let now = self.now();
            if let Some(message) = self.watch.review(&self.notifier, findings, now) {
                self.notifier.add_message(message);
            }
            if let Some(message) = self.notifier.undelivered(&self.notifier.receivers[0])
                && self.watch.may_send("chat", now.mono)
            {
                if self.is_receiver_down {
                    self.watch.on_sent("chat", Err("down".into()), now.mono);
                } else {
                    self.watch.on_sent("chat", Ok(()), now.mono);
                    self.notifier.on_delivered("chat", message.number);
                    self.received.push((self.seconds, message));
                }
            }
            self.seconds += 5;
        }
        self.received[before..]
            .iter()
            .map(|(_, message)| message.text())
            .collect()
    }
}

#[test]
fn problems_are_grouped_announced_once_and_resolved_across_leaders() {
    let mut leader = Leader::new();
    let both = [
        problem("agents_away", "", true),
        problem("app_short", "web", false),
    ];
    assert_eq!(leader.see(&both, 5), [""; 0]);
    assert_eq!(leader.see(&[], 60), [""; 0], "a restart is no news");
    assert_eq!(
        leader.see(&both, 15),
        ["CRITICAL: agents_away\nWARNING: app_short web"]
    );
    for _ in 0..5 {
        leader.replace();
        assert_eq!(leader.see(&[], 10), [""; 0], "a new leader knows little");
        assert_eq!(leader.see(&both, 110), [""; 0]);
    }
    assert_eq!(
        leader.see(&both[1..], 300),
        ["RESOLVED after 10 min: agents_away"]
    );
}

#[test]
fn a_problem_is_announced_again_when_it_gets_worse() {
    let mut leader = Leader::new();
    assert_eq!(
        leader.see(&[problem("app_short", "web", false)], 55),
        [""; 0]
    );
    assert_eq!(
        leader.see(&[problem("app_short", "web", false)], 10).len(),
        1
    );
    assert_eq!(
        leader.see(&[problem("app_short", "web", true)], 15),
        ["CRITICAL: app_short web"]
    );
    let mut leader = Leader::new();
    let away = |size| {
        [Problem {
            size,
            ..problem("agents_away", "", true)
        }]
    };
    let counts = [(1, 100), (2, 100), (1, 20), (2, 100), (1, 100), (2, 100)]
        .map(|(size, seconds)| leader.see(&away(size), seconds).len());
    assert_eq!(counts, [1, 1, 0, 0, 0, 1]);
}

#[test]
fn what_is_unchecked_or_hidden_is_not_resolved() {
    let mut leader = Leader::new();
    leader.see(&[problem("app_short", "web", true)], 20);
    let unchecked = Findings {
        problems: Vec::new(),
        unchecked: ["app_short".into()].into(),
    };
    assert_eq!(leader.find(&unchecked, 300), [""; 0]);
    assert_eq!(
        leader.see(&[problem("app_fails", "web", true)], 300),
        ["CRITICAL: app_fails web"]
    );
    assert_eq!(leader.see(&[], 300).len(), 1);
}

#[test]
fn a_silence_holds_back_its_conditions_until_it_ends() {
    let mut leader = Leader::new();
    leader.apply(Request::Silence {
        conditions: vec!["agents_away".into()],
        seconds: 600,
        reason: String::new(),
    });
    let both = [problem("agents_away", "", true), problem("disk", "", false)];
    assert_eq!(leader.see(&both, 600), ["WARNING: disk"]);
    assert_eq!(leader.see(&both, 5), ["CRITICAL: agents_away"]);
}

#[test]
fn a_receiver_that_was_down_gets_one_message() {
    let mut leader = Leader::new();
    leader.apply(add("pager", true));
    leader.is_receiver_down = true;
    leader.see(&[problem("disk", "", false)], 100);
    leader.see(&[problem("agents_away", "", true)], 1_000);
    assert_eq!(leader.watch.failure("chat"), Some("down"));
    leader.is_receiver_down = false;
    assert_eq!(
        leader.see(&[problem("agents_away", "", true)], 600),
        ["CRITICAL: agents_away\nRESOLVED after 100 s: disk"]
    );
    let for_pager = leader.notifier.undelivered(&leader.notifier.receivers[1]);
    assert_eq!(for_pager.unwrap().text(), "CRITICAL: agents_away");
}

#[test]
fn the_stored_state_fits_into_a_secret_and_a_text_into_ntfy() {
    let mut leader = Leader::new();
    for round in 0..30 {
        let large = |number| Problem {
            text: "ä".repeat(2_000),
            ..problem(
                "app_short",
                &format!("{round} {number} {}", "x".repeat(999)),
                true,
            )
        };
        for text in leader.see(&Vec::from_iter((0..500).map(large)), 80) {
            assert!(text.len() < 4_000);
        }
        assert!(wire::encoded_len(&leader.notifier) < tepui_core::access::SECRET_BYTES_MAX);
    }
}

proptest! {
    /// Each step is a set of problems, how long it lasts, and whether the leader changes first.
    #[test]
    fn receivers_end_up_with_the_truth_and_get_no_storm(
        steps in prop::collection::vec((0_u8..16, 1_u64..20, any::<bool>()), 1..40),
    ) {
        let mut leader = Leader::new();
        let problems = |set: u8| {
            let members = (0..4).filter(|bit| set & (1 << bit) != 0);
            Vec::from_iter(members.map(|bit| problem(&format!("c{bit}"), "", bit < 2)))
        };
        let believed = |leader: &Leader| {
            let mut set = 0_u8;
            for change in leader.received.iter().flat_map(|(_, message)| &message.changes) {
                let bit = 1 << (change.problem.condition.as_bytes()[1] - b'0');
                assert_eq!(set & bit != 0, change.ended_at.is_some(), "it alternates");
                set ^= bit;
            }
            set
        };
        for (set, length, is_new_leader) in &steps {
            if *is_new_leader {
                leader.replace();
            }
            leader.see(&problems(*set), length * 5);
            if length * 5 > 20 {
                prop_assert_eq!(believed(&leader) & set & 3, set & 3, "critical ones in time");
            }
        }
        let (last, ..) = steps[steps.len() - 1];
        leader.see(&problems(last), 80);
        prop_assert_eq!(believed(&leader), last);
        // Each of the four problems begins and ends at most once in 70 s.
        prop_assert!(leader.received.len() as u64 <= 8 * (leader.seconds / 70 + 1));
    }
}

#[test]
fn the_schema_only_grows() {
    let mut tracer = tepui_schema::Tracer::default();
    tracer.trace::<Notifier>(api::SECRET);
    let schema = tracer.schema(Some(wire::VERSION));
    schema.pin(env!("CARGO_MANIFEST_DIR"));
}

#[test]
fn a_second_outage_after_a_partial_recovery_is_announced() {
    let mut leader = Leader::new();
    let [down, short] = [true, false].map(|is_critical| [problem("app_short", "web", is_critical)]);
    assert_eq!(leader.see(&down, 30).len(), 1);
    assert_eq!(leader.see(&short, 20), [""; 0]);
    assert_eq!(leader.see(&down, 30), [""; 0], "it has only flickered");
    assert_eq!(leader.see(&short, 300), [""; 0]);
    assert_eq!(leader.see(&down, 300), ["CRITICAL: app_short web"]);
}

#[test]
fn only_a_count_of_further_problems_hides_an_end() {
    for (subject, ends) in [("", true), (Problem::MORE, false)] {
        let mut leader = Leader::new();
        let other = problem("route_not_served", subject, false);
        leader.see(
            &[problem("route_not_served", "web", true), other.clone()],
            100,
        );
        assert_eq!(
            leader.see(&[other], 100).concat().contains("RESOLVED"),
            ends
        );
    }
}

#[test]
fn another_host_that_fails_is_announced_although_the_count_is_the_same() {
    let mut leader = Leader::new();
    for host in ["h2", "h3"] {
        let away = Problem {
            hosts: vec![host.into()],
            text: host.into(),
            ..problem("agents_away", "", true)
        };
        assert_eq!(leader.see(&[away], 30), [format!("CRITICAL: {host}")]);
    }
}

#[test]
fn a_message_without_a_leader_is_not_repeated_after_skipped_warnings() {
    let mut leader = Leader::default();
    leader.apply(add("chat", true));
    leader.see(&[problem("app_short", "web", false)], 100);
    let (now, lost) = (leader.now().wall, problem("no_leader", "", true));
    let sent = Watch::without_leader(&leader.notifier, lost, now, now).unwrap();
    leader.notifier.add_sent_message(sent);
    assert_eq!(
        leader.notifier.undelivered(&leader.notifier.receivers[0]),
        None
    );
}
