//! Tests single decisions. The simulator's logic `network` runs the whole client.

use crate::interface::Setup;
use crate::renewal::Watch;
use crate::self_check::SelfCheck;
use crate::*;
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use alloc::{format, vec};
use core::ops::Range;
use core::time::Duration;
use tepui_apps::{Acme, CertificateOrder, OrderStep, Validity};
use tepui_core::rng::Rng;
use tepui_core::time::{Now, Time, Wall};

/// A leading client, and the open call of each job.
struct Bench {
    client: Client,
    now: Now,
    calls: BTreeMap<Job, (CallId, Call)>,
}

impl Bench {
    /// Starts with these due domains.
    fn new(records: Vec<(String, CertificateOrder)>) -> Bench {
        let mut bench = Bench {
            client: Client::new(Rng::from_seed(1, "test")),
            now: Now {
                mono: Time::ZERO + Duration::from_secs(1),
                wall: Wall(1_000),
            },
            calls: BTreeMap::new(),
        };
        bench.handle(Input::Leading(true));
        let setup = Setup::default();
        // The last label of a domain names its group.
        let group = |domain: &String| (domain.clone(), domain.rsplit('.').next().unwrap().into());
        let owners = records.iter().map(|(domain, _)| group(domain)).collect();
        bench.reply(
            &Job::Queue,
            Reply::Domains(Some(Domains {
                setup,
                records,
                owners,
            })),
        );
        bench
    }

    fn handle(&mut self, input: Input) {
        for output in self.client.handle(self.now, input) {
            match output {
                Output::Call(job, id, call) => drop(self.calls.insert(job, (id, call))),
                Output::End(job) => drop(self.calls.remove(&job)),
                Output::Enabled(_) | Output::Log(..) => {}
            }
        }
    }

    fn reply(&mut self, job: &Job, reply: Reply) {
        let (id, _) = self.calls.remove(job).unwrap();
        self.handle(Input::Result(id, Ok(reply)));
    }

    fn attempts(&self) -> usize {
        let jobs = self.calls.keys();
        jobs.filter(|job| matches!(job, Job::Attempt(_))).count()
    }
}

#[test]
fn domains_with_an_error_leave_room_for_new_ones_and_the_end_of_the_term_cancels_all() {
    for (error, expected) in [(None, 8), (Some(String::from("wrong")), 4)] {
        let record = CertificateOrder {
            error,
            ..CertificateOrder::default()
        };
        let domains = (0..20).map(|number| (format!("{number}.test"), record.clone()));
        let mut bench = Bench::new(domains.collect());
        assert_eq!(bench.attempts(), expected);
        bench.handle(Input::Leading(false));
        assert!(bench.calls.is_empty());
        assert_eq!(bench.client.deadline(), None);
    }
}

#[test]
fn a_group_with_many_domains_does_not_delay_another_one() {
    for error in [None, Some(String::from("the load balancer was reloading"))] {
        let greedy =
            (0..200).map(|number| (format!("{number}.greedy"), CertificateOrder::default()));
        let record = CertificateOrder {
            error,
            ..CertificateOrder::default()
        };
        let bench = Bench::new(greedy.chain([("www.shop".into(), record)]).collect());
        assert!(bench.calls.contains_key(&Job::Attempt("www.shop".into())));
        assert_eq!(bench.attempts(), 8);
    }
}

#[test]
fn an_unrecorded_certificate_of_the_previous_ca_stays_due() {
    let validity = Validity {
        from: Wall(0),
        until: Wall(90_000),
    };
    for (failures, renew_at) in [(0, Some(Wall(0))), (1, None)] {
        let record = CertificateOrder {
            renew_at: Some(Wall(0)),
            failures,
            ..CertificateOrder::default()
        };
        let mut bench = Bench::new(vec![("shop.test".into(), record)]);
        let job = Job::Attempt("shop.test".into());
        let stored = Certificate { validity, id: None };
        bench.reply(&job, Reply::StoredCertificate(Some(stored)));
        let (_, Call::Change(Change::Step { step, .. })) = &bench.calls[&job] else {
            panic!("{:?}", bench.calls);
        };
        assert_eq!(*step, OrderStep::Issued { validity, renew_at });
    }
}

fn rate_limit(seconds: u64) -> Error {
    Error::Refused(Refusal {
        status: Some(429),
        retry_after: Some(Duration::from_secs(seconds)),
        ..Refusal::default()
    })
}

#[test]
fn a_rate_limit_counts_even_if_the_order_has_failed_already() {
    for error in [None, Some(Refusal::default())] {
        let mut bench = Bench::new(vec![("shop.test".into(), CertificateOrder::default())]);
        let job = Job::Attempt("shop.test".into());
        for reply in [
            Reply::StoredCertificate(None),
            Reply::Addresses(Ok(vec!["192.0.2.1:80".parse().unwrap()])),
            Reply::Fetched(vec![Ok(())]),
            Reply::StoredAccount(Some(String::new())),
            Reply::StoredCertificate(None),
            Reply::Done,
            Reply::Done,
            Reply::Thumbprint(String::new()),
            Reply::Order(OrderState {
                status: OrderStatus::Invalid,
                error,
                authorizations: Vec::new(),
                retry_after: None,
            }),
        ] {
            bench.reply(&job, reply);
        }
        let (id, _) = bench.calls[&job];
        bench.handle(Input::Result(id, Err(rate_limit(300))));
        let (_, Call::Change(Change::Step { step, .. })) = &bench.calls[&job] else {
            panic!("{:?}", bench.calls);
        };
        let OrderStep::Failed { retry_after, .. } = step else {
            panic!("{step:?}");
        };
        assert_eq!(*retry_after, Some(Duration::from_secs(300)));
    }
}

#[test]
fn the_pause_after_a_failed_review_depends_on_the_cause() {
    let outdated = Error::Rejected(tepui_apps::Error::Invalid(Vec::new()));
    for (error, seconds) in [
        (outdated, 60),
        (rate_limit(300), 6 * 3_600),
        (rate_limit(9 * 3_600), 9 * 3_600),
    ] {
        let mut watch = Watch::default();
        watch.schedule(&Err(error), Time::ZERO);
        assert_eq!(watch.next, Time::ZERO + Duration::from_secs(seconds));
    }
}

#[test]
fn the_self_check_names_the_one_wrong_address() {
    use AddressProblem::{Closed, NoRoute};
    for (second, problem, expected) in [
        (
            "192.0.2.2:80",
            Some(Closed),
            "its A record points to 192.0.2.2, which refuses",
        ),
        ("[2001:db8::1]:80", Some(Closed), "listen on IPv6"),
        ("192.0.2.2:80", Some(NoRoute), "has no route"),
        ("[2001:db8::1]:80", Some(NoRoute), "passes"),
        ("0.0.0.0:80", None, "which no CA can reach"),
        ("[fe80::1]:80", None, "which no CA can reach"),
    ] {
        let mut check = SelfCheck::of_domain("shop.test", &Setup::default());
        check.resolve_next().unwrap();
        let found = [second, "192.0.2.1:80"].map(|text| text.parse().unwrap());
        let call = check.resume(Ok(Reply::Addresses(Ok(found.to_vec()))));
        let Ok(Some(Call::Fetch { addresses, .. })) = call else {
            panic!("{call:?}");
        };
        let mut results = vec![Ok(())];
        results.extend(problem.map(Err));
        assert_eq!(addresses.len(), results.len());
        let text = match check.resume(Ok(Reply::Fetched(results))) {
            Ok(_) => "passes".into(),
            Err(error) => error.to_string(),
        };
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn enabling_again_keeps_the_settings_only_for_the_same_ca() {
    let at = |directory: &str| Enrollment {
        directory: Some(directory.into()),
        ..Enrollment::default()
    };
    let first = Enrollment {
        email: Some("ana@shop.test".into()),
        trusted_roots: Some("roots".into()),
        ..at("https://ca.test/dir")
    };
    let current = first.settings(None).unwrap();
    assert_eq!(current.email, first.email);
    let again = Enrollment::default().settings(Some(&current));
    assert_eq!(again.unwrap(), current);
    let expected = Acme {
        directory: "https://other.test/dir".into(),
        ..Acme::default()
    };
    let other = at(&expected.directory).settings(Some(&current));
    assert_eq!(other.unwrap(), expected);
    assert!(at("http://ca.test/dir").settings(None).is_err());
}

#[test]
fn self_checks_slow_down_but_continue() {
    let pauses = [0, 80, 1_000_000].map(|seconds| queue::pause(Duration::from_secs(seconds)));
    assert_eq!(pauses.map(|pause| pause.as_millis()), [250, 10_000, 60_000]);
}

#[test]
fn renewals_follow_the_window_without_flooding_the_ca() {
    let now = Wall(1_000_000);
    let planned = Wall(9_000_000);
    let future = Wall(2_000_000)..Wall(3_000_000);
    let past = Wall(0)..Wall(1_000);
    let mut watch = Watch::default();
    let mut rng = Rng::from_seed(1, "test");
    let mut choose = |window: &Range<Wall>, planned| watch.choose(window, planned, now, &mut rng);
    let chosen = choose(&future, planned).unwrap();
    assert!(future.contains(&chosen));
    assert_eq!(choose(&future, chosen), None);

    let times = [(); 3].map(|()| choose(&past, planned).unwrap().0 - now.0);
    assert_eq!(times, [0, 60_000, 120_000]);
    // Asking again about the same certificate does not postpone its renewal.
    assert_eq!(choose(&past, Wall(now.0 + 120_000)), None);
    choose(&future, planned);
    assert_eq!(choose(&past, planned), Some(now));
}
