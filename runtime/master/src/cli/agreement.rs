//! Checks whether `--masters` agrees with the cluster's members. This master's own log may be out
//! of date, so the check waits until it has caught up with the others.

use crate::http::masters::Masters;
use std::future::pending;
use std::time::Duration;
use tepui_core::ids::MasterId;
use tepui_core_master::MasterNode;
use tepui_process::driver::Handle;

/// The pause between two comparisons of `--masters` with the membership in the log.
const PAUSE: Duration = Duration::from_millis(100);

/// The result of comparing `--masters` with the membership in this master's log.
enum CheckResult {
    /// The result is unknown, because this master's log is not up to date.
    Unknown,
    /// `--masters` lists the current members or, if `outdated` is set, an earlier set of members.
    Matches { outdated: bool, flag: String },
    /// The cluster never had exactly the listed masters.
    Mismatch { flag: String },
}

/// Returns only if `--masters` is wrong, that is, if the cluster never consisted of exactly the
/// masters in the sorted list `given`. The result tells the operator which list to use. An outdated
/// list is accepted, because after a membership change the other masters still start with their old
/// command lines.
pub async fn mismatch(node: Handle<MasterNode>, given: Vec<MasterId>) -> String {
    let member = node.inspect(|node| {
        let members = node.log().membership();
        members.epoch() > 0 && members.contains(node.log().me())
    });
    // Skip the check on a master that is not a member yet. Its `--masters` lists the members that
    // the cluster will have once this master has joined.
    if member.await != Some(true) {
        return pending().await;
    }
    loop {
        let given = given.clone();
        match node.inspect(move |node| look(node, &given)).await {
            None => return pending().await,
            Some(CheckResult::Unknown) => tokio::time::sleep(PAUSE).await,
            Some(CheckResult::Matches { outdated, flag }) => {
                if outdated {
                    tracing::warn!("--masters is out of date: start this master with {flag}");
                }
                return pending().await;
            }
            Some(CheckResult::Mismatch { flag }) => {
                return format!(
                    "--masters is not this cluster's: start this master with {flag}; to add or \
                     remove masters use 'tepui masters'"
                );
            }
        }
    }
}

fn look(node: &MasterNode, given: &[MasterId]) -> CheckResult {
    if !node.log().is_current() {
        return CheckResult::Unknown;
    }
    let members = node.log().membership();
    let flag = Masters::of(node).flag;
    let now = members.masters().iter().map(|master| master.id);
    let outdated = !now.eq(given.iter().copied());
    match !outdated || members.ever_was(given) {
        true => CheckResult::Matches { outdated, flag },
        false => CheckResult::Mismatch { flag },
    }
}
