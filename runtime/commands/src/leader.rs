//! Finds out whether the cluster has a leader. A master that has just started or is partitioned
//! reports no leader even if one exists, so the other masters are queried too.

use crate::failure::{Failure, code};
use crate::session::{API, Session};
use std::time::Duration;
use tepui_api::time::Moment;
use tepui_api::view::{Masters, Overview};
use tepui_process::http::client;

/// The timeout for a request to another master while the command looks for the leader.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The delay between attempts, to allow for an election or a master's startup.
const PAUSE: Duration = Duration::from_secs(1);

/// How many times all masters are queried before the cluster is reported as having no leader.
const TRIES: usize = 3;

/// The state of the masters while there is no leader.
pub struct Absence {
    /// An error that says how many masters respond, and lists those that do not.
    pub failure: Failure,
    /// The masters' status, including which respond to this client.
    pub masters: Masters,
}

/// The overview and, if there is no leader, the reason.
pub struct State {
    pub body: Vec<u8>,
    pub view: Overview,
    pub absence: Option<Absence>,
}

/// Reads the overview, from another master if necessary. The session then keeps using that master.
pub fn overview(session: &mut Session<'_, '_>) -> Result<State, Failure> {
    let mut absence = None;
    for _ in 0..TRIES {
        if absence.is_some() {
            session.around.world.sleep(PAUSE);
        }
        let body = session.get("overview")?;
        let view: Overview = session.parsed(&body)?;
        let has_leader = view.masters.leader.is_some();
        absence = if has_leader { None } else { search(session)? };
        // A master sets `since` only after it has waited long enough for an election, so zero means
        // that it has just started.
        let has_waited = view.masters.since != Moment(0);
        let is_stuck = |absence: &Absence| has_waited && absence.masters.are_too_few();
        if has_leader || absence.as_ref().is_some_and(is_stuck) {
            return Ok(State {
                body,
                view,
                absence,
            });
        }
    }
    let body = session.get("overview")?;
    let view = session.parsed(&body)?;
    Ok(State {
        body,
        view,
        absence,
    })
}

/// Fails if there is no leader. Returns whether the session switched to another master.
pub fn check(session: &mut Session<'_, '_>) -> Result<bool, Failure> {
    let before = session.target.masters.clone();
    match overview(session)?.absence {
        Some(absence) => Err(absence.failure),
        None => Ok(session.target.masters != before),
    }
}

/// Reads a path that requires a leader. Without a leader, the failure lists the unresponsive
/// masters.
pub fn get(session: &mut Session<'_, '_>, path: &str) -> Result<Vec<u8>, Failure> {
    match session.get(path) {
        Err(failure) if failure.code == code::NO_MASTER => {
            check(session)?;
            session.get(path)
        }
        answer => answer,
    }
}

/// Looks for a master that has a leader, and switches the session to it. If there is none, returns
/// the reason.
fn search(session: &mut Session<'_, '_>) -> Result<Option<Absence>, Failure> {
    let mut masters: Masters = session.view("masters")?;
    let before = (session.target.masters.clone(), session.timeout);
    for row in &mut masters.items {
        session.target.masters = row.master.address.to_string();
        session.timeout = TIMEOUT;
        let answer = session.view::<Overview>("overview");
        session.timeout = before.1;
        match answer {
            Ok(view) if view.masters.leader.is_some() => return Ok(None),
            // Ignore this: the masters may reach the leader at an address that this client cannot
            // reach.
            Err(failure) if failure.code == code::NO_MASTER => {}
            _ => row.master.answers = true,
        }
    }
    session.target.masters = before.0;
    let text = format!("there is no leader: {}", masters.absence());
    let failure = Failure::new(code::NO_MASTER, text);
    Ok(Some(Absence { failure, masters }))
}

/// Explains why there is no leader, according to the master at `address`.
pub async fn absence_at(address: &str) -> String {
    let page = client::get(address, &format!("{API}masters")).await.ok();
    let masters = page.and_then(|page| serde_json::from_slice::<Masters>(&page.body).ok());
    match masters.filter(Masters::are_too_few) {
        Some(masters) => format!("there is no leader: {}", masters.absence()),
        None => format!("{address} reports that there is no leader"),
    }
}
