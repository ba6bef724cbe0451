//! `tepui dns` and `tepui haproxy`: the processes through which clients find tasks.

use clap::Args;
use std::process::ExitCode;
use tepui_base::cli::flags::{EndWithParent, Logging};
use tepui_base::cli::process::{self, Signals};
use tepui_base::cli::{Failure, logging};
use tepui_discovery::{dns, haproxy};

#[derive(Debug, Args)]
pub(super) struct DnsFlags {
    #[command(flatten)]
    own: dns::Flags,
    #[command(flatten)]
    logging: Logging,
}

#[derive(Debug, Args)]
pub(super) struct HaproxyFlags {
    #[command(flatten)]
    own: haproxy::Flags,
    #[command(flatten)]
    logging: Logging,
}

pub(super) fn dns(flags: DnsFlags) -> Result<ExitCode, Failure> {
    logging::start(&flags.logging, "dns")?;
    until_signal(dns::run(flags.own))
}

pub(super) fn haproxy(flags: HaproxyFlags) -> Result<ExitCode, Failure> {
    logging::start(&flags.logging, "haproxy")?;
    until_signal(haproxy::run(flags.own))
}

fn until_signal(work: impl Future<Output = Result<(), String>>) -> Result<ExitCode, Failure> {
    process::block_on(2, async {
        let mut signals = Signals::listen(&EndWithParent {
            end_with_parent: false,
        })?;
        tokio::select! {
            result = work => result.map_err(Failure::run)?,
            _ = signals.next() => {}
        }
        Ok(ExitCode::SUCCESS)
    })
}
