//! Reduces the simulation run that found a planted bug to a smaller run that still shows the bug.

use super::Program;
use crate::commands::{Error, at};
use std::fs;
use std::path::Path;

/// The simulator with the planted bug, and without it.
pub(super) struct Programs<'a> {
    pub faulty: &'a Program,
    pub sound: &'a Program,
}

/// Shrinks a failing scenario, and writes the result as `shrunk/NAME.yaml`, together with its page,
/// into `scratch`. Returns the number of lines of the shrunk scenario.
pub(super) fn run(
    scratch: &Path,
    programs: &Programs<'_>,
    name: &str,
    (scenario, seed): (&str, u64),
) -> Result<usize, Error> {
    let mut shrink = programs.faulty.command();
    shrink.args(["shrink", scenario, "--seed", &seed.to_string()]);
    let shrunk = shrink.current_dir(scratch.join("source")).output()?;
    if !shrunk.status.success() {
        let why = String::from_utf8_lossy(&shrunk.stderr);
        return Err(Error(format!("it does not shrink: {why}")));
    }
    let file = scratch.join(format!("shrunk/{name}.yaml"));
    fs::create_dir_all(scratch.join("shrunk"))?;
    at(file.display(), fs::write(&file, &shrunk.stdout))?;
    let passes = |program: &Program, flags: &[&Path]| {
        let mut run = program.command();
        let output = run.arg("run").arg(&file).args(flags).output();
        output.map(|output| output.status.success())
    };
    let page = file.with_extension("html");
    if passes(programs.faulty, &[Path::new("--html"), &page])? {
        return Err(Error(format!("{} passes with the bug", file.display())));
    }
    // Shrinking can produce a scenario that fails even without the bug.
    if !passes(programs.sound, &[])? {
        return Err(Error(format!("{} fails without the bug", file.display())));
    }
    Ok(String::from_utf8_lossy(&shrunk.stdout).lines().count())
}
