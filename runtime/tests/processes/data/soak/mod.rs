//! The simulator's model of an operator, on real processes in a secure cluster.
//!
//! `TEPUI_SOAK_MINUTES=30 cargo test -p tepui --test processes -- --ignored --nocapture data::soak`
//! runs one cluster after another for that long, with backups and the cluster network. It needs
//! root. `TEPUI_SOAK_SEED` sets the first seed. Two of three seeds have the model's *site*, with
//! named volumes and all operations. The others have its workloads, with rollouts and clones.

mod hosts;
mod network;
mod observe;
mod operations;
mod orders;
mod rows;
mod site_file;
mod site_orders;
mod site_view;

use super::Site;
use crate::support::needs::{apart, available, is_root};
use crate::support::secure::SecureCluster;
use crate::support::{mesh, until};
use operations::Operations;
use rows::Rows;
use std::collections::{BTreeMap, BTreeSet};
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};
use tepui_core::rng::Rng;
use tepui_sim_checks::operator::model::{
    Approvals, Ledger, Operator, Order, Overview, Steering, Verdict, VolumeId, Workload,
};
use tepui_testkit::network::Network;

/// The simulated operator acts on hosts 1 to 3. Host 0 runs the master, and also an agent.
const AGENTS: usize = 3;

/// How long the apps may take to become ready at the end. After a rescue, the search for existing
/// volumes alone takes a minute, and an operation may wait for 90 seconds.
const REPAIR_TAKES: Duration = Duration::from_secs(330);

/// What the operator deploys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subject {
    Workloads,
    Site,
}

struct Soak {
    operations: Operations,
    rows: Rows,
    subject: Subject,
    is_long: bool,
    /// The hosts that must join again.
    removed: BTreeSet<usize>,
    /// Whether the masters' backup has the present identities of all hosts.
    may_rescue: bool,
    site: Site,
    seed: u64,
    began: Instant,
    rng: Rng,
    operator: Operator,
    ledger: Ledger,
    approvals: Approvals,
    /// The build number that each version of an app runs.
    builds: BTreeMap<(Workload, String), u64>,
    /// The most recent agent id of each host.
    agent_ids: BTreeMap<usize, String>,
    /// What each volume with data contained when it was last read.
    contents: BTreeMap<VolumeId, Vec<String>>,
    /// The tasks whose launches have already been checked.
    judged: BTreeSet<String>,
    /// What each cloned volume contained when it was copied.
    cloned: BTreeMap<VolumeId, Vec<String>>,
    off_since: BTreeMap<usize, Instant>,
    unmounted: BTreeSet<usize>,
    overview: Overview,
}

fn start_cluster(keep: u64, network: Option<Network>) -> Site {
    let keep = format!("--set=service.keep_volumes={keep}secs");
    // If an agent disappears before its task starts, the rolling update of an app that runs on
    // every agent waits this long for it.
    let settings = [keep.as_str(), "--set=service.task_launch_timeout=60000"];
    if network.is_none() {
        return Site::start(AGENTS, &settings);
    }
    let flags = [
        "--network=none",
        "--set=master.agent_ping_timeout=1secs",
        "--set=service.task_drain_time=0",
        "--set=service.task_min_uptime=500",
    ];
    let mut cluster = SecureCluster::new(network);
    cluster.init(&[&flags[..], &settings].concat());
    for _ in 0..AGENTS {
        cluster.join("agent", &[]);
    }
    let site = Site { cluster };
    site.until_scheduler_leads();
    site
}

impl Soak {
    /// A run with a `network` is a long one, which leaves no kind of order out.
    fn new(seed: u64, subject: Subject, network: Option<Network>) -> Soak {
        let is_long = network.is_some();
        let mut rng = Rng::from_seed(seed, "soak");
        let (operator, keep) = match subject {
            Subject::Workloads => {
                let mut operator = Operator::new(rng.fork("orders"));
                if is_long {
                    operator.add_backups();
                    operator.add_routing();
                }
                (operator, if seed.is_multiple_of(9) { 0 } else { 20 })
            }
            // No volume of the site expires during a run, so only a wipe may delete one.
            Subject::Site => {
                let host_weight = 1 + rng.below(3);
                (Operator::of_site(rng.fork("orders"), host_weight), 86_400)
            }
        };
        Soak {
            operations: Operations::default(),
            rows: Rows::default(),
            subject,
            is_long,
            removed: BTreeSet::new(),
            may_rescue: false,
            site: start_cluster(keep, network),
            seed,
            began: Instant::now(),
            operator,
            rng,
            ledger: Ledger::new(Duration::from_secs(keep)),
            approvals: Approvals::default(),
            builds: BTreeMap::new(),
            agent_ids: BTreeMap::new(),
            contents: BTreeMap::new(),
            judged: BTreeSet::new(),
            cloned: BTreeMap::new(),
            off_since: BTreeMap::new(),
            unmounted: BTreeSet::new(),
            overview: Overview::default(),
        }
    }

    #[track_caller]
    fn enforce(&self, verdict: Verdict) {
        if let Err((promise, found)) = verdict {
            let lists = ["volumes", "operations", "status"];
            let shown = lists.map(|list| self.site.output(&[list])).concat();
            panic!("seed {}: {promise}: {found}\n{shown}", self.seed);
        }
    }

    /// Deploys the site's first file, and waits until its volumes have data.
    fn create_site(&mut self) {
        until("the site's first file is accepted", || {
            self.observe();
            let order = self.operator.deploy_site(&self.overview)?;
            self.give(&order).then_some(())
        });
        until("the site is deployed", || {
            self.observe();
            self.overview.site.deployments.is_empty().then_some(())
        });
    }

    fn give_orders(&mut self, count: usize) {
        let mut given = 0;
        while given < count {
            // Pause for a random time, which is also derived from the seed. The pause lets tasks
            // start and timeouts expire.
            let longest = if self.rng.chance(1, 20) { 10_000 } else { 800 };
            sleep(Duration::from_millis(self.rng.below(longest)));
            self.observe();
            self.enforce(self.check_status());
            if let Some(order) = self.operator.draw(&self.overview) {
                self.give(&order);
                given += 1;
                if self.subject == Subject::Site && self.rng.chance(1, 8) {
                    self.start_writing_job();
                }
            }
        }
    }

    /// Restarts all hosts, and follows the advice in the cluster's warnings until all apps are
    /// ready.
    fn repair(&mut self) {
        let mut undeployed = match self.subject {
            Subject::Workloads => Workload::ALL.to_vec(),
            Subject::Site => Vec::new(),
        };
        let end = Instant::now() + REPAIR_TAKES;
        loop {
            self.observe();
            if let Some(order) = self.operator.undo(&self.overview) {
                if Instant::now() > end {
                    self.enforce(Err(("operator.all-hosts-return", format!("{order:?}"))));
                }
                self.give(&order);
            } else if let Some(workload) = undeployed.last() {
                let build = self.operator.good_build(*workload);
                if self.give(&Order::Deploy { build, force: true }) {
                    undeployed.pop();
                } else if Instant::now() > end {
                    let found = "its definition is refused".to_owned();
                    self.enforce(Err(("operator.all-apps-serve-at-last", found)));
                }
            } else if let Some(trouble) = self.trouble() {
                if Instant::now() > end {
                    self.enforce(Err(("operator.all-apps-serve-at-last", trouble)));
                }
                if let Some(framework_id) = self.site.replaced_framework() {
                    self.command(&["teardown", &framework_id]);
                }
                for order in self.advised_orders() {
                    self.give(&order);
                }
            } else {
                return;
            }
            sleep(Duration::from_millis(500));
        }
    }

    fn advised_orders(&self) -> Vec<Order> {
        // All hosts are running now. After a rescue, some have rejoined with a different agent id
        // than the backup lists, so mark the old ids gone.
        let missing = self.missing_agents().into_iter();
        let gone: Vec<Order> = missing
            .map(|agent_id| Order::MarkGone { agent_id })
            .collect();
        if !gone.is_empty() {
            return gone;
        }
        if self.subject == Subject::Site {
            return Vec::from_iter(self.site_advice());
        }
        for volume in &self.overview.volumes {
            let has_data = self.ledger.contents().contains_key(&volume.id);
            if volume.is_disputed && has_data && self.ledger.is_required(&volume.id) {
                return vec![self.overview.take_back(volume)];
            }
        }
        for volume in &self.overview.volumes {
            let has_data = self.ledger.contents().contains_key(&volume.id);
            let why = || self.site.output(&["why", volume.workload.id()]);
            let advice = format!("set-aside {}", volume.id);
            if volume.is_disputed || (volume.is_attached && !has_data && why().contains(&advice)) {
                return vec![Order::SetAside(volume.id.clone())];
            }
        }
        let deployments = self.overview.deployments.iter();
        (deployments.map(|one| Order::Steer(one.id.clone(), Steering::Promote))).collect()
    }
}

fn run(mut soak: Soak, orders: usize) {
    eprintln!("seed {}: {:?}", soak.seed, soak.subject);
    soak.post_job();
    if soak.has_network() {
        assert!(soak.enable_network(1_370));
    }
    if soak.subject == Subject::Site {
        soak.create_site();
    }
    soak.give_orders(orders);
    soak.repair();
    soak.run_job();
    if soak.has_network() {
        soak.check_network();
        // The hosts' mounts would prevent the deletion of their directories.
        for host in 0..=AGENTS {
            soak.site.power_off(host);
            soak.reset_kernel(host);
        }
    }
}

#[test]
fn a_few_orders_of_an_operator_lose_no_data() {
    // Only root can mount the volume of the pod.
    if is_root() {
        run(Soak::new(1, Subject::Workloads, None), 20);
    }
}

#[test]
fn a_few_operations_on_named_volumes_lose_no_data() {
    // Only root can mount a volume read-only.
    if is_root() && available(&["flock"]) {
        // This seed begins with moves and conversions.
        run(Soak::new(4, Subject::Site, None), 8);
    }
}

#[test]
#[ignore = "it runs for TEPUI_SOAK_MINUTES"]
fn no_order_of_an_operator_loses_data() {
    let name = "no_order_of_an_operator_loses_data";
    let has_programs = mesh::is_supported() && available(&["busybox", "flock", "haproxy"]);
    if !has_programs || !apart(module_path!(), name, "export RUST_TEST_NOCAPTURE=1") {
        return;
    }
    let number = |name| Some(std::env::var(name).ok()?.parse::<u64>().expect(name));
    let minutes = number("TEPUI_SOAK_MINUTES").unwrap_or(30);
    let fresh = || u64::from(SystemTime::UNIX_EPOCH.elapsed().unwrap().subsec_micros());
    let mut seed = number("TEPUI_SOAK_SEED").unwrap_or_else(fresh);
    let end = Instant::now() + Duration::from_secs(60 * minutes);
    while Instant::now() < end {
        let subject = match seed.is_multiple_of(3) {
            true => Subject::Workloads,
            false => Subject::Site,
        };
        let network = Network::new().unwrap();
        let hub = network.hub().clone();
        let result = hub.enter(|| {
            run(Soak::new(seed, subject, Some(network)), 100);
            Ok(())
        });
        result.unwrap();
        seed += 1;
    }
}
