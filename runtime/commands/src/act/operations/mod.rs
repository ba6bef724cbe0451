//! `tepui operations`: lists, watches and cancels the changes that the cluster finishes by itself.

pub mod follow;

use super::steps::{after, done};
use super::{Consent, approve};
use crate::contexts::To;
use crate::failure::{Failure, code};
use crate::list::{Listing, span};
use crate::session::{Session, encoded};
use crate::show::operations::{one, run as list};
use crate::show::write_json;
use crate::text::{command, plain};
use clap::{Args, Subcommand};
use follow::Follower;
use serde::de::IgnoredAny;
use serde_json::json;
use std::time::Duration;
use tepui_api::act::Preview;
use tepui_api::routes::operations::CancelRequest;
use tepui_api::view::OperationRow;
use tepui_core::procedure::Outcome;

/// Flags of `tepui operations`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    #[command(subcommand)]
    verb: Option<Verb>,
    /// An ID or the start of one, or search terms: a host, an app, or a filter such as since:1d.
    #[arg(value_name = "OPERATION")]
    pub words: Vec<String>,
    /// Only list operations in these states: running, succeeded, failed, timed-out, cancelled.
    #[arg(long)]
    pub state: Option<String>,
    /// Only list operations of these kinds, such as drain or move.
    #[arg(long)]
    pub kind: Option<String>,
    #[command(flatten)]
    pub listing: Listing,
    #[command(flatten)]
    pub to: To,
}

#[derive(Clone, Debug, Subcommand)]
enum Verb {
    /// Show an operation's progress until it ends, and exit with its result.
    ///
    /// Ctrl-C only ends the watching.
    Watch {
        /// The operation's ID, or the start of it.
        #[arg(value_name = "OPERATION")]
        id: String,
        /// Stop watching after this time and exit with code 124. The operation continues.
        #[arg(long, value_name = "TIME", value_parser = span)]
        timeout: Option<Duration>,
        /// Print the ended operation as one JSON object.
        #[arg(long)]
        json: bool,
    },
    /// Cancel an operation, and wait until it has undone its work.
    Cancel {
        /// The operation's whole ID.
        #[arg(value_name = "OPERATION")]
        id: String,
        /// For a drain or a removal: do not reactivate the agents that it has deactivated.
        #[arg(long = "keep_deactivated")]
        keep_deactivated: bool,
        /// For a conversion whose agent does not respond: give up undoing it, and keep both
        /// volumes.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        consent: Consent,
    },
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    match &flags.verb {
        None => list(session, flags),
        Some(Verb::Watch { id, timeout, json }) => watch(session, id, *timeout, *json),
        Some(Verb::Cancel {
            id,
            keep_deactivated,
            force,
            consent,
        }) => {
            let request = CancelRequest {
                keep_deactivated: *keep_deactivated,
                force: *force,
                ..CancelRequest::default()
            };
            cancel(session, id, request, *consent)
        }
    }
}

fn watch(
    session: &mut Session<'_, '_>,
    id: &str,
    timeout: Option<Duration>,
    is_json: bool,
) -> Result<(), Failure> {
    let end = timeout.map(|timeout| after(session, timeout));
    let row = one(session, id)?;
    let mut follower = Follower::watching(session, &row, end);
    let row = follower.wait(session, &|_| false)?;
    if is_json {
        write_json(session, json!(row).to_string().as_bytes())?;
    }
    let row = follower.judged(session, row)?;
    if !is_json {
        session.say(format_args!("{}", plain(row.latest())))?;
    }
    Ok(())
}

/// Replaces the error for an unknown ID, if that is the start of an operation's ID.
fn advise_whole_id(session: &mut Session<'_, '_>, start: &str, failure: Failure) -> Failure {
    if failure.code != code::MISSING {
        return failure;
    }
    let Ok(row) = one(session, start) else {
        return failure;
    };
    let cancel = command(&["operations", "cancel", &row.id]);
    Failure::missing(format!("cancelling requires the whole ID: run `{cancel}`"))
}

fn cancel(
    session: &mut Session<'_, '_>,
    id: &str,
    mut request: CancelRequest,
    consent: Consent,
) -> Result<(), Failure> {
    // As for other changes, a part of an ID is not enough: it could match another one next time.
    let path = format!("operations/{}", encoded(id));
    let row: OperationRow = session
        .view(&path)
        .map_err(|failure| advise_whole_id(session, id, failure))?;
    let path = path + "/cancel";
    request.framework = row.framework_id.clone().unwrap_or_default();
    request.dry_run = true;
    let preview: Preview = session.post(&path, &json!(request).to_string())?;
    if !approve(session, &preview, consent)? {
        return Ok(());
    }
    request.dry_run = false;
    request.expect = preview.expect;
    session.post::<IgnoredAny>(&path, &json!(request).to_string())?;
    if request.force {
        let text = "Gave up the conversion. Compare the volumes that `tepui volumes` lists.";
        return done(session, consent, text);
    }
    let mut follower = Follower::watching(session, &row, None);
    follower.skip_notes(&row);
    let mut row = follower.wait(session, &|_| false)?;
    if !row.has_outcome(Outcome::Cancelled) {
        row = follower.judged(session, row)?;
    }
    done(session, consent, row.latest())
}
