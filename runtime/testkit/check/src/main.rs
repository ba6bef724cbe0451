//! `cargo tests`: builds the tests of the workspace, runs each in a process of its own, and reports
//! what failed, what was slow and what was skipped.

mod request;
mod run;
mod summary;
mod workspace;

use request::{Request, USAGE};
use std::process::ExitCode;
use std::time::Instant;
use std::{env, fs};
use workspace::Workspace;

fn main() -> ExitCode {
    let words: Vec<String> = env::args().skip(1).collect();
    if words.iter().any(|word| word == "--help" || word == "-h") {
        print!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    match Request::parse(&words).and_then(|request| test(&request)) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::from(2)
        }
    }
}

/// Runs the tests that `request` selects. Returns `true` if none of them failed.
fn test(request: &Request) -> Result<bool, String> {
    let began = Instant::now();
    let workspace = Workspace::find()?;
    let packages = workspace.select(request)?;
    let programs = workspace.build(&packages)?;
    if request.no_run {
        return Ok(true);
    }
    let built = began.elapsed();

    let mut tests = Vec::new();
    let mut ignored = 0;
    for program in &programs {
        if request.includes(program.kind) {
            ignored += program.list(&request.filter, &mut tests)?;
        }
    }
    if request.filter.is_empty() {
        tests.extend(workspace.doc_tests(&packages, request));
    }
    let Some(program) = programs.first().filter(|_| !tests.is_empty()) else {
        return Err(String::from(
            "no test is selected: check the kind, the package and the filter",
        ));
    };
    let outcomes = run::all(tests, request.jobs, &program.beside("test-output"))?;

    // The list is optional: without it, the summary cannot suggest packages to install.
    let debian = fs::read_to_string(workspace.root.join(".ci/packages")).unwrap_or_default();
    print!("{}", summary::details(&outcomes, &debian));
    println!(
        "\n{}, {ignored} ignored. Built in {} s, tested in {} s, with {} s of CPU time.",
        summary::counts(&outcomes),
        built.as_secs(),
        (began.elapsed() - built).as_secs(),
        run::cpu_of_children().as_secs()
    );
    Ok(outcomes.iter().all(|outcome| outcome.failure.is_none()))
}
