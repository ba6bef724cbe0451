//! Keeps changes that an earlier release cannot read out of a cluster that still runs one.

use super::AccessManager;
use crate::http::ui::releases;
use std::time::Duration;
use tepui_core::access::{Change, Rights, Verb};
use tepui_core::message::operator::Refusal;
use tepui_core::wire;

const EARLIER_RELEASES: [&str; 2] = ["0.1.0", "0.2.0"];

/// How long another master may take to report its release.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// The addresses of the masters that may run a release before 0.3.0.
#[derive(Debug, Default)]
struct Doubtful {
    earlier: Vec<String>,
    silent: Vec<String>,
}

fn new_verb(rights: &Rights) -> Option<Verb> {
    let mut verbs = rights.may.iter().copied();
    verbs.find(|verb| !verb.is_in_release_0_2())
}

impl AccessManager {
    async fn doubtful_masters(&self) -> Doubtful {
        let mut doubtful = Doubtful::default();
        if tepui_process::format::get().version() < wire::OF_0_3 {
            doubtful.earlier.push(self.parts.me.address.clone());
            return doubtful;
        }
        let mut others = self.members().await.unwrap_or_default();
        others.retain(|one| one.id != self.parts.me.id);
        let addresses = others.iter().map(|one| one.address.as_str().into());
        let answers = releases::of_all(addresses.collect(), RELEASE_TIMEOUT).await;
        for master in others {
            match answers.iter().find(|(at, _)| **at == *master.address) {
                None => doubtful.silent.push(master.address),
                Some((_, release)) if EARLIER_RELEASES.contains(&&*release.version) => {
                    doubtful.earlier.push(master.address);
                }
                Some(_) => {}
            }
        }
        doubtful
    }

    /// How many previous values of a secret to keep. It is zero while any master reports an earlier
    /// release, because that master could not read a change that keeps previous values.
    pub async fn secret_history(&self) -> u8 {
        let wanted = self.parts.secret_history;
        if wanted == 0 || !self.doubtful_masters().await.earlier.is_empty() {
            return 0;
        }
        wanted
    }

    /// Checks that all masters, and the connected agents and schedulers, run 0.3.0 or later.
    /// `what` is the subject of the error, such as "The permission 'deploy'".
    ///
    /// # Errors
    /// If a node runs an earlier release, or a master does not answer.
    pub async fn require_upgraded(&self, what: &str) -> Result<(), Refusal> {
        let doubtful = self.doubtful_masters().await;
        let why = if let Some(address) = doubtful.earlier.first() {
            format!("the master at {address} runs an earlier release. Upgrade it")
        } else if let Some(node) = self.parts.connections.earlier_node() {
            format!("the {node} runs an earlier release. Upgrade it")
        } else if let Some(address) = doubtful.silent.first() {
            format!("the master at {address} does not report its release. Start or remove it")
        } else {
            return Ok(());
        };
        Err(Refusal::Conflict(format!(
            "{what} needs all nodes to be upgraded, but {why} first."
        )))
    }

    /// Refuses the first principal with a verb that release 0.2.0 cannot read, until all nodes are
    /// upgraded. Later ones need no check, because such a master cannot follow the log any more.
    pub(super) async fn check_verbs(&self, changes: &[Change]) -> Result<(), Refusal> {
        let verb = changes.iter().find_map(|change| match change {
            Change::SetPrincipal { principal, .. } => new_verb(&principal.rights),
            _ => None,
        });
        let Some(verb) = verb else {
            return Ok(());
        };
        let principals = self.access().principals;
        let is_in_use = (principals.values()).any(|one| new_verb(&one.rights).is_some());
        if is_in_use {
            return Ok(());
        }
        let what = format!("The permission '{}'", verb.name());
        self.require_upgraded(&what).await
    }
}
