//! This host's part of the cluster network, as seen from outside its agent.

use super::components::Host;
use super::config::Role;
use crate::cli::supervisor::READY_PAUSE;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_agent::host_services::{Membership, read_membership};
use tepui_host_network::{HostNetwork, Options};
use tepui_isolation::network::OwnChildren;
use tepui_process::cli::{Failure, report};

/// How long a registered agent may take to learn that the cluster has a network. The master sends
/// that with its first heartbeat, at once.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the agent may take to get its subnet and to configure the kernel.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Reports it if the cluster has a network that this host cannot use. The host must be ready.
pub(super) async fn report_problem(host: &Host) {
    if !host.config.components.contains_key(&Role::Agent) {
        return;
    }
    let settings = host.settings(Role::Agent);
    let began = Instant::now();
    let problem = loop {
        match read_membership(Path::new(&settings["work_dir"])) {
            Membership::Joined => return,
            Membership::Disabled if began.elapsed() > NOTICE_TIMEOUT => return,
            Membership::Joining if began.elapsed() > JOIN_TIMEOUT => {
                break String::from(
                    "it has no subnet yet: check that it reaches the app scheduler",
                );
            }
            Membership::Failed(problem) => break problem,
            Membership::Disabled | Membership::Joining => tokio::time::sleep(READY_PAUSE).await,
        }
    };
    report(format_args!(
        "this host cannot use the cluster network: {problem}.\n  Apps on that network do not start \
         here. The agent keeps trying, and 'tepui network' shows its state."
    ));
}

/// Removes the network's device and rules, unless an agent still runs them.
pub(super) fn remove(directory: &Path) -> Result<ExitCode, Failure> {
    let options = Options {
        state_dir: directory.to_owned(),
        plugins_dirs: Vec::new(),
        containers: BTreeMap::new(),
    };
    let network = HostNetwork::start(options, Arc::new(OwnChildren));
    network
        .map_err(|problem| Failure::run(problem.to_string()))?
        .teardown();
    Ok(ExitCode::SUCCESS)
}
