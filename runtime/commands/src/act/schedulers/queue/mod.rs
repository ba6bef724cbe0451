//! `tepui queue`: submits work, waits for it, cancels it, and runs it again.

mod follow;
mod script;
mod submit;

use super::{Common, Consent, make, span};
use crate::contexts::To;
use crate::failure::Failure;
use crate::list::refuse_before_subcommand;
use crate::session::Session;
use crate::show::queue::{self, ListFlags};
use crate::show::schedulers::Scheduler;
use clap::{Args, Subcommand};
use std::time::Duration;
use tepui_api::change::Change;
use tepui_api::schedulers::queue::Address;

/// Flags of `tepui queue`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    #[command(subcommand)]
    verb: Option<Verb>,
    #[command(flatten)]
    list: ListFlags,
    /// The scheduler's framework name or ID, if the cluster has several schedulers.
    #[arg(long, value_name = "FRAMEWORK", help_heading = "Cluster")]
    #[arg(global = true)]
    framework: Option<String>,
    #[command(flatten)]
    pub to: To,
}

#[derive(Clone, Debug, Subcommand)]
enum Verb {
    /// List the unfinished submissions, and the last finished ones. This is the default.
    List(ListFlags),
    /// Submit a script or a command, and print its ID. It waits in the queue until it can run.
    Submit(Box<submit::Flags>),
    /// Show a submission in detail: its members, why it waits, and when it should start.
    Show {
        /// A submission, or one member of it, as in 12.3.
        #[arg(value_name = "ID", value_parser = address)]
        address: Address,
        /// Print one JSON object.
        #[arg(long)]
        json: bool,
    },
    /// Wait until a submission has finished, and exit with its result.
    ///
    /// For a single command or member, this shows its output and returns its exit code. For an
    /// array, it returns 0 if all members succeeded, and otherwise 1. Ctrl-C only ends the wait.
    Wait {
        /// A submission, or one member of it, as in 12.3.
        #[arg(value_name = "ID", value_parser = address)]
        address: Address,
        /// Stop waiting after this time and exit with code 124. The submission continues.
        #[arg(long, value_name = "TIME", value_parser = span)]
        timeout: Option<Duration>,
        /// Print the result as one JSON object, instead of the output.
        #[arg(long)]
        json: bool,
    },
    /// Kill the running members of a submission, and start no others.
    Cancel(OfSubmission),
    /// Queue the failed and the cancelled members of a submission again.
    Retry(OfSubmission),
    /// Start the members of a submission that are held after a restore of the masters.
    Release(OfSubmission),
}

#[derive(Clone, Debug, Args)]
struct OfSubmission {
    /// The submission's ID.
    #[arg(value_name = "ID", value_parser = address)]
    address: Address,
    #[command(flatten)]
    consent: Consent,
}

fn address(text: &str) -> Result<Address, &'static str> {
    Address::parse(text).ok_or("write a number from `tepui queue`, such as 12")
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let of = Scheduler {
        framework: flags.framework.clone(),
        to: flags.to.clone(),
    };
    let common = |consent| Common {
        consent,
        of: of.clone(),
        ..Common::default()
    };
    let Some(verb) = &flags.verb else {
        return queue::list(session, &of, &flags.list);
    };
    refuse_before_subcommand(&flags.list)?;
    match verb {
        Verb::List(list) => queue::list(session, &of, list),
        Verb::Submit(work) => submit::run(session, work, &common(work.consent)),
        Verb::Show { address, json } => queue::show(session, &of, *address, *json),
        Verb::Wait {
            address,
            timeout,
            json,
        } => follow::run(session, &of, *address, *timeout, *json),
        Verb::Cancel(one) => {
            let submission = one.address.to_string();
            let change = Change::CancelSubmission { submission };
            make(session, &change, &common(one.consent), false).map(drop)
        }
        Verb::Release(one) => {
            let submission = one.address.to_string();
            let change = Change::ReleaseSubmission { submission };
            make(session, &change, &common(one.consent), false).map(drop)
        }
        Verb::Retry(one) => {
            let submission = one.address.to_string();
            let change = Change::RetrySubmission { submission };
            make(session, &change, &common(one.consent), false).map(drop)
        }
    }
}
