//! The simulator's model of an operator, on real processes in a secure cluster.
//!
//! `TEPUI_SOAK_MINUTES=30 cargo test -p tepui --test processes -- --ignored --nocapture data::soak`
//! runs one cluster after another for that long. `TEPUI_SOAK_SEED` sets the first seed.

mod hosts;
mod observe;
mod orders;

use super::Site;
use std::collections::{BTreeMap, BTreeSet};
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};
use tepui_core::rng::Rng;
use tepui_sim_checks::operator::model::{
    Approvals, Ledger, Operator, Order, Overview, Steering, Verdict, VolumeId, Workload,
};

/// The simulated operator acts on hosts 1 to 3. Host 0 runs the master, and also an agent.
const AGENTS: usize = 3;

/// How long the apps may take to become ready at the end. After a rescue, the search for existing
/// volumes alone takes a minute.
const REPAIR_TAKES: Duration = Duration::from_secs(240);

struct Soak {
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

impl Soak {
    fn new(seed: u64) -> Soak {
        let keep = if seed.is_multiple_of(3) { 0 } else { 20 };
        let rng = Rng::from_seed(seed, "soak");
        let settings = [
            &format!("--set=service.keep_volumes={keep}secs"),
            // If an agent disappears before its task starts, the rolling update of an app that runs
            // on every agent waits this long for it.
            "--set=service.task_launch_timeout=60000",
        ];
        Soak {
            site: Site::start(AGENTS, &settings),
            seed,
            began: Instant::now(),
            operator: Operator::new(rng.fork("orders")),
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
            let shown = self.site.output(&["volumes"]) + &self.site.output(&["status"]);
            panic!("seed {}: {promise}: {found}\n{shown}", self.seed);
        }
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
            }
        }
    }

    /// Restarts all hosts, and follows the advice in the cluster's warnings until all apps are
    /// ready.
    fn repair(&mut self) {
        let mut undeployed = Workload::ALL.to_vec();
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
                }
            } else if let Some(trouble) = self.trouble() {
                if Instant::now() > end {
                    self.enforce(Err(("operator.all-apps-serve-at-last", trouble)));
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

fn run(seed: u64, orders: usize) {
    eprintln!("seed {seed}");
    let mut soak = Soak::new(seed);
    soak.post_job();
    soak.give_orders(orders);
    soak.repair();
    soak.run_job();
}

#[test]
fn a_few_orders_of_an_operator_lose_no_data() {
    // Only root can mount the volume of the pod.
    if !crate::support::needs::is_root() {
        return;
    }
    run(1, 20);
}

#[test]
#[ignore = "it runs for TEPUI_SOAK_MINUTES"]
fn no_order_of_an_operator_loses_data() {
    let number = |name| Some(std::env::var(name).ok()?.parse::<u64>().expect(name));
    let minutes = number("TEPUI_SOAK_MINUTES").unwrap_or(30);
    let fresh = || u64::from(SystemTime::UNIX_EPOCH.elapsed().unwrap().subsec_micros());
    let mut seed = number("TEPUI_SOAK_SEED").unwrap_or_else(fresh);
    let end = Instant::now() + Duration::from_secs(60 * minutes);
    while Instant::now() < end {
        run(seed, 100);
        seed += 1;
    }
}
