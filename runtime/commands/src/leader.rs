//! Whether a master leads. One that has just started, or that has lost the others, reports none
//! although there is one: then the others are asked too.

use crate::failure::{Failure, code};
use crate::session::Session;
use std::time::Duration;
use tepui_page::view::{Masters, Overview};

/// How long another master may take to answer.
const TIMEOUT: Duration = Duration::from_secs(1);

/// An election takes a moment, and so does the start of a master.
const PAUSE: Duration = Duration::from_secs(1);

/// How often all masters are asked before a cluster counts as one without a leader.
const TRIES: usize = 3;

/// What is known of the masters while none leads.
pub struct Absence {
    /// How many answer, and who does not.
    pub failure: Failure,
    /// With the masters that answer from here, too.
    pub masters: Masters,
}

/// The overview, and why no master leads if that is so.
pub struct State {
    pub body: Vec<u8>,
    pub view: Overview,
    pub absence: Option<Absence>,
}

/// Reads the overview, if need be from another master. Then the session stays with that one.
pub fn overview(session: &mut Session<'_, '_>) -> Result<State, Failure> {
    let mut absence = None;
    for _ in 0..TRIES {
        if absence.is_some() {
            session.around.world.sleep(PAUSE);
        }
        let body = session.get("overview")?;
        let view: Overview = session.parsed(&body)?;
        if view.masters.leader.is_some() {
            let absence = None;
            return Ok(State {
                body,
                view,
                absence,
            });
        }
        absence = search(session)?;
    }
    let body = session.get("overview")?;
    let view = session.parsed(&body)?;
    Ok(State {
        body,
        view,
        absence,
    })
}

/// Fails if no master leads. Returns whether the session asks another master from now on.
pub fn check(session: &mut Session<'_, '_>) -> Result<bool, Failure> {
    let before = session.target.masters.clone();
    match overview(session)?.absence {
        Some(absence) => Err(absence.failure),
        None => Ok(session.target.masters != before),
    }
}

/// Reads a path that needs a leader. Without one, the failure names the masters that are silent.
pub fn get(session: &mut Session<'_, '_>, path: &str) -> Result<Vec<u8>, Failure> {
    match session.get(path) {
        Err(failure) if failure.code == code::NO_MASTER => {
            check(session)?;
            session.get(path)
        }
        answer => answer,
    }
}

/// Looks for a master that follows a leader, and makes it the session's. Without one, returns what
/// is wrong.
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
            // From here, the address may be unreachable although the masters reach it.
            Err(failure) if failure.code == code::NO_MASTER => {}
            _ => row.master.answers = true,
        }
    }
    session.target.masters = before.0;
    let failure = Failure::new(code::NO_MASTER, absence(&masters));
    Ok(Some(Absence { failure, masters }))
}

fn absence(masters: &Masters) -> String {
    let voting = masters.items.iter().filter(|row| row.master.votes);
    let silent = voting.clone().filter(|row| !row.master.answers);
    let silent: Vec<&str> = silent.map(|row| &*row.master.address).collect();
    let (total, quorum) = (voting.count(), masters.quorum as usize);
    // One has answered, or there would be no list of them.
    let answering = (total - silent.len()).max(1);
    let verb = if answering == 1 { "answers" } else { "answer" };
    let mut text = format!("no master leads: {answering} of {} {verb}", total.max(1));
    if answering < quorum {
        text += &format!(", {quorum} are needed");
    }
    if !silent.is_empty() {
        text += &format!(". Silent: {}", silent.join(", "));
        if masters.items.iter().all(|row| row.master.position == 0) {
            text += ". A new cluster begins when all of its masters answer";
        }
    }
    text
}
