//! Tests output formatting: terminals of any width, pipes, JSON, and malicious names.

use crate::world::Place;
use serde_json::Value;
use tepui_api::sample::Size;
use tepui_commands::Screen;

/// Commands that print untrusted names, labels, messages or task output.
const SHOWN: &[&[&str]] = &[
    &["status"],
    &["tasks"],
    &["tasks", "--wide"],
    &["tasks", "-o", "name"],
    &["tasks", "task.60"],
    &["agents"],
    &["agents", "--wide"],
    &["agents", "d3f1-S7"],
    &["frameworks", "--wide"],
    &["frameworks", "d3f1-0002"],
    &["roles", "--wide"],
    &["offers"],
    &["events"],
    &["search", "script"],
    &["check"],
    &["logs", "task.60"],
    &["kill", "task.60", "--dry-run"],
];

/// Characters that act on a terminal, are invisible, or change the direction of text.
fn is_harmful(c: char) -> bool {
    let is_invisible = matches!(c, '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{feff}');
    c != '\n' && c.is_control() || is_invisible
}

#[test]
fn names_cannot_control_the_terminal() {
    let mut place = Place::new(Size::Hostile);
    let check = |place: &mut Place, words: &[&str], most: usize| {
        let ran = place.run(words);
        let text = ran.out + &ran.errors;
        assert_eq!(text.chars().find(|c| is_harmful(*c)), None, "{words:?}");
        assert!(text.len() < most, "{words:?}: {} bytes", text.len());
    };
    // Limit the rows, because a pipe receives untruncated values, which are slow to check.
    check(&mut place, &["tasks", "--limit", "20"], usize::MAX);
    place.screen = Some(Screen {
        columns: 100,
        rows: 25,
    });
    SHOWN
        .iter()
        .for_each(|words| check(&mut place, words, 100_000));
}

#[test]
fn json_has_one_object_a_line_and_nothing_else() {
    let commands: &[&[&str]] = &[
        &["status"],
        &["tasks"],
        &["agents"],
        &["frameworks"],
        &["roles"],
        &["offers"],
        &["masters"],
        &["events"],
        &["search", "script"],
        &["maintenance"],
        &["quota"],
        &["metrics"],
        &["why", "--shape", "cpus=1"],
        &["kill", "task.60", "--dry-run"],
    ];
    for size in [Size::Small, Size::Hostile, Size::Empty] {
        for words in commands {
            let words: Vec<&str> = words.iter().copied().chain(["--json"]).collect();
            let ran = Place::new(size).run(&words);
            assert_eq!(ran.out.chars().find(|c| is_harmful(*c)), None, "{words:?}");
            for line in ran.out.lines() {
                let value: Value = serde_json::from_str(line).expect("valid JSON");
                assert!(value.is_object(), "{words:?}: {line}");
            }
        }
    }
}

#[test]
fn a_pipe_receives_all_rows_and_whole_ids() {
    let count = |place: &mut Place, words: &[&str]| place.run(words).out.lines().count();
    let mut place = Place::new(Size::Full);
    assert!(count(&mut place, &["tasks", "--json"]) > 90_000);
    assert_eq!(count(&mut place, &["agents", "-o", "name"]), 10_000);
    assert_eq!(count(&mut place, &["agents", "--limit", "1500"]), 1 + 1500);
    place.screen = Some(Screen {
        columns: 80,
        rows: 25,
    });
    assert_eq!(count(&mut place, &["agents"]), 1 + 100);
}

#[test]
fn tables_fit_into_the_terminal() {
    for list in ["tasks", "agents", "frameworks", "roles", "offers", "search"] {
        // On a terminal narrower than 80 columns, tables are still laid out for 80, and the
        // terminal wraps their lines.
        for (size, columns, widest) in [
            (Size::Small, 20, 80),
            (Size::Hostile, 80, 80),
            (Size::Hostile, 200, 200),
        ] {
            let words = if list == "search" {
                vec![list, "a"]
            } else {
                vec![list]
            };
            let mut place = Place::new(size);
            place.screen = Some(Screen { columns, rows: 25 });
            for line in place.run(&words).out.lines() {
                let wide = width(line);
                assert!(wide <= widest, "{list} at {columns}: {wide}\n{line:.300}");
            }
        }
    }
}

/// The width of a line in terminal columns. It only needs to handle the characters in the sample
/// names.
fn width(line: &str) -> usize {
    let widths = line.chars().map(|c| match c {
        '\u{300}'..='\u{36f}' => 0,
        '\u{1f600}' => 2,
        _ => 1,
    });
    widths.sum()
}
