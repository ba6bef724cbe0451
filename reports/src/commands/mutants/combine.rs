//! Plants many bugs in one build. A build takes far longer than most searches, so each function
//! that a patch changes gets all its versions, and an environment variable selects the bug.

use std::collections::BTreeMap;
use std::ops::Range;

/// The environment variable with the number of the active bug. Without it, no bug is active.
pub(super) const VARIABLE: &str = "TEPUI_PLANTED_BUG";

/// The text of source files, by their paths in the checkout.
pub(super) type Files = BTreeMap<String, String>;

/// A source file, cut at the start and at the end of each function's body.
struct Pieces<'a> {
    /// The text before each body, and after the last one.
    frames: Vec<&'a str>,
    bodies: Vec<&'a str>,
}

impl Pieces<'_> {
    fn of(source: &str) -> Pieces<'_> {
        let mut frames = Vec::new();
        let mut bodies = Vec::new();
        let mut position = 0;
        while let Some(body) = next_body(source, position) {
            frames.push(&source[position..body.start]);
            position = body.end;
            bodies.push(&source[body]);
        }
        frames.push(&source[position..]);
        Pieces { frames, bodies }
    }
}

/// The body of the first function after `position`. This relies on the layout of rustfmt: a body
/// ends at the first closing brace with the indentation of its `fn`.
fn next_body(source: &str, mut position: usize) -> Option<Range<usize>> {
    let mut indentation = None;
    for line in source[position..].split_inclusive('\n') {
        position += line.len();
        let code = line.trim_start();
        let without_visibility = match code.strip_prefix("pub(") {
            Some(rest) => rest.split_once(") ").map_or(rest, |(_, rest)| rest),
            None => code.trim_start_matches("pub "),
        };
        // A `const fn` cannot read the variable, so it counts as part of the frame.
        if without_visibility.starts_with("fn ") {
            indentation = Some(&line[..line.len() - code.len()]);
        }
        if let Some(indentation) = indentation
            && line.ends_with("{\n")
        {
            let length = source[position - 1..].find(&format!("\n{indentation}}}\n"))?;
            return Some(position..position + length);
        }
        if line.ends_with(";\n") || line.ends_with("}\n") {
            indentation = None;
        }
    }
    None
}

/// Whether `patched` differs from `original` only within the bodies of functions. A bug that
/// changes a type or a constant needs a build of its own.
pub(super) fn is_switchable(original: &str, patched: &str) -> bool {
    Pieces::of(original).frames == Pieces::of(patched).frames
}

/// One file with all `versions`, each with the number of its bug. Each must be [`is_switchable`].
pub(super) fn combine(original: &str, versions: &[(usize, &str)]) -> String {
    let original = Pieces::of(original);
    let versions = Vec::from_iter(versions.iter().map(|(bug, text)| (bug, Pieces::of(text))));
    // The packages of the core are `no_std`.
    let active_bug = format!(
        "{{ extern crate std; static BUG: std::sync::OnceLock<Option<usize>> = \
         std::sync::OnceLock::new(); *BUG.get_or_init(|| \
         std::env::var(\"{VARIABLE}\").ok()?.parse().ok()) }}"
    );
    let mut text = String::new();
    for (index, frame) in original.frames.iter().enumerate() {
        text += frame;
        let Some(body) = original.bodies.get(index) else {
            break;
        };
        let mut arms = String::new();
        for (bug, version) in &versions {
            if version.bodies[index] != *body {
                arms += &format!("Some({bug}) => {{\n{}}}\n", version.bodies[index]);
            }
        }
        if arms.is_empty() {
            text += body;
        } else {
            text += &format!("match {active_bug} {{\n{arms}_ => {{\n{body}}}\n}}\n");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "\
const LIMIT: u8 = 1;

trait Declared {
    fn without_body(&self);
}

impl Thing {
    pub(in crate::part) fn first(
        &self,
    ) -> u8 {
        if self.0 {
            return 2;
        }
        3
    }

    const fn fixed() -> u8 {
        4
    }
}

fn second() -> u8 {
    5
}
";

    #[test]
    fn only_changes_within_functions_are_switchable() {
        let switchable = ["1", "2", "3", "4", "5", "u8 {", "Thing"]
            .map(|part| is_switchable(SOURCE, &SOURCE.replace(part, &format!("0{part}"))));
        assert_eq!(switchable, [false, true, true, false, true, false, false]);
    }

    #[test]
    fn a_function_gets_an_arm_for_each_bug_that_changes_it() {
        assert_eq!(combine(SOURCE, &[]), SOURCE);
        let one = SOURCE.replace('5', "6");
        let other = SOURCE.replace('5', "7");
        let text = combine(SOURCE, &[(10, &one), (11, &other)]);
        let (unchanged, _) = SOURCE.split_once("    5").unwrap();
        assert!(text.starts_with(unchanged), "{text}");
        let arms = "Some(10) => {\n    6\n}\nSome(11) => {\n    7\n}\n_ => {\n    5\n}\n}\n}\n";
        assert!(text.ends_with(arms), "{text}");
    }
}
