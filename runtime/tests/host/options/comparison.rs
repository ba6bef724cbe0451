//! Runs the same image with the same options in Docker Engine and in Tepui, and compares all that a
//! probe in the container observes.

use super::super::installed::{self, Registry};
use super::case::{self, Case};
use super::{Site, is_apart};
use crate::support::needs::available;
use crate::support::until;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::path::Path;
use std::thread;
use tepui_testkit::docker::Engine;

/// How many consecutive seeds share an image.
const CASES_PER_IMAGE: u64 = 4;

/// The observations that may differ, by the start of their names, each with its row in the manual.
const DOCUMENTED: [(&str, &str); 14] = [
    ("pid", "Process ID"),
    ("variable MESOS_", "Further variables"),
    ("variable MARATHON_", "Further variables"),
    ("variable LIBPROCESS_", "Further variables"),
    ("variable TEPUI_", "Further variables"),
    ("variable PORT0", "`PORT`"),
    ("variable PORTS", "`PORT`"),
    ("variable PORT_", "`PORT`"),
    ("NoNewPrivs", "Setuid programs"),
    ("raw socket", "Raw sockets"),
    (
        "volume /not/in/image",
        "A new volume at a path that the image lacks",
    ),
    ("mknod", "Device files"),
    ("device /dev/mqueue", "`/dev/mqueue`"),
    ("/etc/resolv.conf", "Name servers"),
];

/// What the probe has observed in one start of its container, by name.
type Observed = BTreeMap<String, String>;

#[test]
fn each_permitted_difference_is_in_the_manual() {
    let manual = include_str!("../../../docs/reference/docker-differences.md");
    for (_, row) in DOCUMENTED {
        assert!(manual.contains(&format!("\n| {row} |")), "{row}");
    }
}

#[test]
fn a_few_containers_behave_as_in_docker() {
    compare("a_few_containers_behave_as_in_docker", 0..8, 1);
}

#[test]
#[ignore = "takes many minutes"]
fn five_hundred_containers_behave_as_in_docker() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let seeds = number("TEPUI_FIRST_SEED", 0)..number("TEPUI_END_SEED", 500);
    compare("five_hundred_containers_behave_as_in_docker", seeds, 3);
}

/// The cases of `images_at_once` images run together, because they mostly wait for SIGKILL.
fn compare(test: &str, seeds: Range<u64>, images_at_once: usize) {
    if !available(&["dockerd", "docker"]) || !is_apart(module_path!(), test) {
        return;
    }
    let registry = Registry::start();
    let engine = Engine::start(true).unwrap();
    let site = Site::start();
    let mut differences = Vec::new();
    let seeds = Vec::from_iter(seeds);
    for batch in seeds.chunks(images_at_once * CASES_PER_IMAGE as usize) {
        let mut images = BTreeMap::new();
        for number in BTreeSet::from_iter(batch.iter().map(|seed| seed / CASES_PER_IMAGE)) {
            let image = case::image(&registry, number);
            docker(&engine, &["pull", &image]);
            images.insert(number, image);
        }
        thread::scope(|scope| {
            let start = |&seed: &u64| {
                let trial = Trial {
                    site: &site,
                    engine: &engine,
                    image: &images[&(seed / CASES_PER_IMAGE)],
                    seed,
                    case: Case::draw(seed),
                };
                scope.spawn(move || trial.differences())
            };
            for running in Vec::from_iter(batch.iter().map(start)) {
                differences.extend(running.join().unwrap());
            }
        });
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

fn docker(engine: &Engine, arguments: &[&str]) -> String {
    let host = format!("--host=unix://{}", engine.socket());
    installed::run("docker", &[&[host.as_str()], arguments].concat())
}

struct Trial<'a> {
    site: &'a Site,
    engine: &'a Engine,
    image: &'a str,
    seed: u64,
    case: Case,
}

impl Trial<'_> {
    /// A line for each difference that the manual does not list.
    fn differences(&self) -> Vec<String> {
        let expected = self.in_docker();
        let found = self.in_tepui();
        let mut lines = Vec::new();
        for (start, (docker, tepui)) in expected.iter().zip(&found).enumerate() {
            assert!(docker.contains_key("signal"), "{docker:?}");
            for name in BTreeSet::from_iter(docker.keys().chain(tepui.keys())) {
                let (docker, tepui) = (docker.get(name), tepui.get(name));
                let is_documented = DOCUMENTED.iter().any(|(own, _)| name.starts_with(own));
                if docker != tepui && !is_documented {
                    let seed = self.seed;
                    lines.push(format!(
                        "seed {seed}, start {start}: {name}: {docker:?} in Docker, {tepui:?} here"
                    ));
                }
            }
        }
        if !lines.is_empty() {
            lines.push(format!("seed {}: {}", self.seed, self.case.app));
        }
        lines
    }

    /// A container with a volume is started again, to see what remains.
    fn starts(&self) -> Range<usize> {
        0..if self.case.volume.is_some() { 2 } else { 1 }
    }

    fn in_docker(&self) -> Vec<Observed> {
        let name = format!("docker-{}", self.seed);
        let out = self.site.output(&name);
        let mut flags = self.case.flags.clone();
        // Tepui sets this variable to the app's `port`.
        flags.push(String::from("--env=PORT=3000"));
        flags.push(format!("--volume={}:/out", out.display()));
        flags.extend(
            self.case
                .volume
                .map(|path| format!("--volume={name}:{path}")),
        );
        let mut run = vec!["run", "--detach", "--name", &name];
        run.extend(flags.iter().map(String::as_str));
        run.push(self.image);
        run.extend(&self.case.command);
        let start = |_| {
            docker(self.engine, &run);
            until_ready(&out);
            docker(self.engine, &["stop", &name]);
            docker(self.engine, &["rm", &name]);
            take_observed(&out)
        };
        self.starts().map(start).collect()
    }

    fn in_tepui(&self) -> Vec<Observed> {
        let name = format!("tepui-{}", self.seed);
        let out = self.site.output(&name);
        let mut app = super::small(&name, self.image, &out, &self.case.app);
        app["port"] = json!(3000);
        if let Some(path) = self.case.volume {
            let volumes = app["volumes"].as_array_mut().unwrap();
            volumes.push(json!({ "path": path, "size": 10 }));
        }
        let api = &self.site.service.api;
        let path = format!("/v2/apps/{name}");
        let mut put = |instances: u32| {
            app["instances"] = json!(instances);
            let answer = api.put(&format!("{path}?force=true&partialUpdate=false"), &app);
            assert!(answer.status < 300, "{}: {app}", answer.text());
        };
        let start = |_| {
            put(1);
            until("the probe is ready", || {
                let shown = api.get(&path).json();
                let failure = &shown["app"]["lastTaskFailure"];
                assert!(failure.is_null(), "seed {}: {failure}", self.seed);
                is_ready(&out).then_some(())
            });
            put(0);
            until("the task has ended", || {
                api.get(&path).json()["app"]["tasks"][0]
                    .is_null()
                    .then_some(())
            });
            take_observed(&out)
        };
        let observed = self.starts().map(start).collect();
        api.delete(&path).expect(200);
        observed
    }
}

fn is_ready(out: &Path) -> bool {
    let log = fs::read_to_string(out.join("log")).unwrap();
    log.contains("ready=yes\n")
}

fn until_ready(out: &Path) {
    until("the probe is ready in Docker", || {
        is_ready(out).then_some(())
    });
}

/// Reads the probe's observations, and empties its file.
fn take_observed(out: &Path) -> Observed {
    let log = out.join("log");
    let text = fs::read_to_string(&log).unwrap();
    fs::write(&log, "").unwrap();
    let pairs = text
        .lines()
        .map(|line| line.split_once('=').unwrap_or((line, "")));
    pairs
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}
