//! Runs `tepui import`, and supplies the access token for the cluster into which the definitions
//! are imported.

use clap::Args;
use std::path::PathBuf;
use std::process::ExitCode;
use tepui_commands::Reach;
use tepui_process::cli::Failure;
use tepui_schedulers::marathon::import;

#[derive(Debug, Args)]
#[group(skip)]
pub(super) struct Flags {
    #[command(flatten)]
    own: import::Flags,
    /// The file with your token, if the receiving cluster is secure. Without it: the variable
    /// TEPUI_TOKEN, then what `tepui login` has stored. The sources never receive it.
    #[arg(long = "token_file", env = "TEPUI_TOKEN_FILE", hide_env_values = true)]
    #[arg(value_name = "PATH")]
    token_file: Option<PathBuf>,
}

pub(super) fn run(flags: &Flags) -> Result<ExitCode, Failure> {
    let reach = Reach {
        master: Vec::from_iter(std::env::var("TEPUI_MASTER")),
        context: None,
        token_file: flags.token_file.clone(),
    };
    // If the URL of the receiving scheduler is invalid, look up no token. The import reports that
    // error later.
    if let Some(receiver) = flags.own.receiver() {
        reach.use_token_for(&receiver)?;
    }
    Ok(ExitCode::from(import::run(&flags.own)))
}
