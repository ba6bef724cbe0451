//! Test helpers that run a planner command and return the text of its HTML report.

use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::process::ExitCode;
use tepui_plan_cli::cli;

/// Runs a command on these files. Returns its exit status and its HTML report, or an empty string
/// if there is none. Pictures are removed from the report, and so are the headers that cells repeat
/// for narrow screens.
pub fn ask(name: &str, files: &[(&str, &str)], command: &str) -> (u8, String) {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("pages-{name}"));
    let _ = fs::remove_dir_all(&directory);
    fs::create_dir_all(&directory).unwrap();
    for (file, text) in files {
        fs::write(directory.join(file), text).unwrap();
    }
    let page = directory.join("page.html");
    let is_file = |word: &str| files.iter().any(|(file, _)| *file == word);
    let words = command.split(' ').map(|word| match is_file(word) {
        true => directory.join(word).into(),
        false => OsString::from(word),
    });
    let typed = words.chain([OsString::from("--html"), page.clone().into()]);
    let done = cli::run(typed, &|_, _| Err("no master is asked".to_owned()));
    let is_status = |code: &u8| format!("{:?}", ExitCode::from(*code)) == format!("{done:?}");
    let status = (0..=7).find(is_status).expect("it is a known status");
    let page = fs::read_to_string(page).unwrap_or_default();
    let page = without(&page, "<svg", "</svg>");
    (status, without(&page, " data-header=\"", "\""))
}

/// Removes all parts of a string that start with `begin` and end with `end`.
fn without(text: &str, begin: &str, end: &str) -> String {
    let mut parts = text.split(begin);
    let first = parts.next().unwrap_or_default();
    let rest = parts.map(|part| part.split_once(end).map_or("", |(_, rest)| rest));
    [first].into_iter().chain(rest).collect()
}
