//! A standalone binary that contains only the container helper. The agent can use it instead of its
//! own, larger binary, which saves memory for each container.

use std::process::ExitCode;
use tepui_isolation::launch::{HELPER, helper};

fn main() -> ExitCode {
    if std::env::args_os()
        .nth(1)
        .is_some_and(|first| first == HELPER)
    {
        return helper();
    }
    eprintln!("this program is started by an agent, not by hand");
    ExitCode::FAILURE
}
