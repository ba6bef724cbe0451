//! Finds out why there is no leader. Only a leader is in contact with all masters, so while there
//! is none, each master requests `/version` from the others to see which of them are up.

use super::mirror::copy;
use super::releases;
use crate::http::leader::LeaderView;
use crate::http::master::MasterHttp;
use std::sync::Arc;
use std::time::Duration;
use tepui_api::model::{Cluster, Release};
use tepui_api::view;
use tepui_core::access::Mode;
use tokio::sync::watch;
use tokio::time::sleep;

/// How long the cluster must be without a leader before the other masters are queried. Masters that
/// were started together are listening by then.
const FIRST_PAUSE: Duration = Duration::from_millis(500);

/// The pause between two rounds of requests to the other masters while there is no leader.
const PAUSE: Duration = Duration::from_millis(200);

/// How long this master waits for another master's response to a request that it sends while there
/// is no leader.
const TIMEOUT: Duration = Duration::from_millis(500);

/// How long a request waits for the end of an election.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);

/// The result of the last round of requests to the other masters, which finds out which of them
/// respond while there is no leader. It is empty while a master leads.
#[derive(Clone, Debug, Default)]
pub struct Absence(Arc<watch::Sender<Survey>>);

#[derive(Debug, Default)]
struct Survey {
    /// The masters that have answered, by their addresses.
    answers: Vec<(Arc<str>, Release)>,
    /// Whether too few masters responded to elect a leader.
    is_stuck: bool,
}

/// Queries the other masters whenever there is no leader, and logs if too few respond. Runs until
/// the node stops.
pub async fn watch(master: MasterHttp) {
    let mut leader = master.leader.subscribe();
    loop {
        // The channel is open, because `master` has a sender.
        let _ = leader.wait_for(|view| *view == LeaderView::Unknown).await;
        tokio::select! {
            _ = leader.wait_for(|view| *view != LeaderView::Unknown) => {}
            () = survey(&master) => return,
        }
        master.absence.0.send_replace(Survey::default());
    }
}

/// Queries the other masters in rounds, until the node stops.
async fn survey(master: &MasterHttp) {
    sleep(FIRST_PAUSE).await;
    let mut logged = String::new();
    while let Some(mut cluster) = master.node.inspect(copy::without_leader).await {
        let others = cluster
            .masters
            .iter()
            .filter(|other| !other.answers)
            .map(|other| Arc::clone(&other.address))
            .collect();
        let answers = releases::of_all(others, TIMEOUT).await;
        add(&answers, &mut cluster);
        let masters = view::masters(&cluster);
        let is_stuck = masters.are_too_few();
        let text = masters.absence();
        if is_stuck && text != logged {
            tracing::warn!("no master leads: {text}");
        }
        logged = text;
        master.absence.0.send_replace(Survey { answers, is_stuck });
        sleep(PAUSE).await;
    }
}

fn add(answers: &[(Arc<str>, Release)], cluster: &mut Cluster) {
    cluster.releases.extend(answers.iter().cloned());
    for master in &mut cluster.masters {
        master.answers |= cluster.releases.contains_key(&master.address);
    }
}

/// Returns the current leader. If there is none, waits briefly for an election, unless too few
/// masters respond for an election to succeed.
pub(super) async fn leader_soon(master: &MasterHttp) -> LeaderView {
    let mut leader = master.leader.subscribe();
    let mut survey = master.absence.0.subscribe();
    tokio::select! {
        biased;
        _ = leader.wait_for(|view| *view != LeaderView::Unknown) => {}
        _ = survey.wait_for(|survey| survey.is_stuck) => {}
        () = sleep(ELECTION_TIMEOUT) => {}
    }
    master.leader.view()
}

/// What is known about the cluster while there is no leader. `None` if the node has stopped.
pub async fn cluster(master: &MasterHttp) -> Option<Cluster> {
    let mut cluster = master.node.inspect(copy::without_leader).await?;
    add(&master.absence.0.borrow().answers, &mut cluster);
    cluster.about.name = Arc::from(master.about.cluster.as_str());
    cluster.about.is_secure = master.security.access().mode == Mode::Secure;
    // The time at which the leader was lost is not stored, so use the current time as an upper
    // bound.
    cluster.about.elected_at = cluster.as_of;
    cluster.about.elected_at.0 -= FIRST_PAUSE.as_millis() as u64;
    Some(cluster)
}
