//! What the commands have in common: the order of their output, and their exit status.

use crate::report::Headline;
use serde_json::{Value, json};
use std::process::ExitCode;
use tepui_plan::PlanError;
use tepui_show::{plain, say};

/// The exit status if the requested tasks do not fit.
pub(super) const EXIT_DOES_NOT_FIT: u8 = 2;

/// The result of a command: its exit status, or why it failed.
pub(super) type Done = Result<ExitCode, PlanError>;

/// Prints the answer and the cluster that it is about, before the details.
pub(super) fn say_first(headline: &Headline) {
    say::sentence(&headline.verdict);
    if !headline.baseline.is_empty() {
        say::sentence(&headline.baseline);
    }
    for note in &headline.notes {
        say::sentence(&format!("Note: {note}"));
    }
    say!("");
}

/// Prints what to do next, after the details.
pub(super) fn say_next(headline: &Headline) {
    for step in &headline.next {
        say!("\n{}:\n  {}", plain(&step.what), plain(&step.command));
    }
}

/// Prints JSON objects, one on each line. The first one also has the headline.
pub(super) fn say_json(headline: &Headline, objects: impl IntoIterator<Item = Value>) {
    for (number, mut object) in objects.into_iter().enumerate() {
        if number == 0 {
            add_headline(headline, &mut object);
        }
        say!("{object}");
    }
}

fn add_headline(headline: &Headline, object: &mut Value) {
    let next = headline.next.iter();
    let next = next.map(|step| json!({ "what": step.what, "command": step.command }));
    object["verdict"] = json!(headline.verdict);
    object["baseline"] = json!(headline.baseline);
    object["notes"] = json!(headline.notes);
    object["next"] = next.collect();
}

/// The exit status of an answer.
pub(super) fn exit_code(fits: bool) -> ExitCode {
    match fits {
        true => ExitCode::SUCCESS,
        false => ExitCode::from(EXIT_DOES_NOT_FIT),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Step;

    #[test]
    fn json_has_the_words_that_people_read() {
        let headline = Headline {
            verdict: "All of it fits.".to_owned(),
            baseline: "Now: 1 machine, 1 task runs.".to_owned(),
            notes: vec!["t.csv: does not read 'Rules'".to_owned()],
            next: vec![Step::new("See more", "tepui plan fit")],
        };
        let mut object = json!({ "fits": true });
        add_headline(&headline, &mut object);
        let expected = json!({
            "fits": true,
            "verdict": "All of it fits.",
            "baseline": "Now: 1 machine, 1 task runs.",
            "notes": ["t.csv: does not read 'Rules'"],
            "next": [{ "what": "See more", "command": "tepui plan fit" }],
        });
        assert_eq!(object, expected);
    }
}
