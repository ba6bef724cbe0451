//! The flags of list commands whose output is always short. These commands need no filter flags.

use crate::list::{Listing, Output, span};
use clap::Args;
use std::time::Duration;

/// Flags of short lists.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Output")]
pub struct Short {
    /// Refresh the list whenever it changes.
    #[arg(short, long)]
    watch: bool,
    /// Stop watching after this time and exit with code 124.
    #[arg(long, value_name = "TIME", value_parser = span, requires = "watch")]
    timeout: Option<Duration>,
    #[command(flatten)]
    pub output: Output,
}

impl Short {
    pub fn listing(&self) -> Listing {
        Listing {
            watch: self.watch,
            timeout: self.timeout,
            output: self.output,
            ..Listing::default()
        }
    }
}
