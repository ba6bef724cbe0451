//! Finds the packages, builds their test programs with cargo, and lists their tests.

use crate::request::{Needs, Request};
use crate::run::{Test, command};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

/// The package that is built with every selection, so that dependencies always get the same
/// features and are built only once.
const FEATURES: &str = "tepui-features";

/// The build runs at a lower priority than the user's other programs.
const BUILD_NICENESS: u8 = 10;

/// The script that adds compiler settings for a faster build.
const COMPILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/compile");

pub struct Package {
    name: String,
    directory: PathBuf,
}

pub struct Workspace {
    pub root: PathBuf,
    packages: Vec<Package>,
}

/// A test program that was built.
pub struct Program {
    package: String,
    directory: PathBuf,
    path: PathBuf,
    pub kind: Needs,
    is_unit: bool,
}

impl Workspace {
    /// The workspace of the current directory.
    pub fn find() -> Result<Workspace, String> {
        let manifest = output(&mut cargo(
            0,
            "locate-project --workspace --message-format plain",
        ))?;
        let members = output(&mut cargo(0, "tree --workspace --depth 0 --prefix none"))?;
        // Each line is `name v0.1.0 (directory)`.
        let package = |line: &str| {
            let (name, rest) = line.split_once(' ')?;
            let directory = rest[rest.find("(/")? + 1..].strip_suffix(')')?;
            Some(Package {
                name: name.to_owned(),
                directory: directory.into(),
            })
        };
        let lines = members.lines().filter(|line| !line.is_empty());
        let packages = lines.map(|line| package(line).ok_or(format!("not a package: {line}")));
        Ok(Workspace {
            root: directory_of(manifest.trim_end()).to_owned(),
            packages: packages.collect::<Result<_, _>>()?,
        })
    }

    /// Selects the packages that can contain the requested tests.
    pub fn select(&self, request: &Request) -> Result<Vec<&Package>, String> {
        let mut selected = Vec::new();
        for name in &request.packages {
            let is_named = |package: &&Package| {
                package.name == *name || package.name.strip_prefix("tepui-") == Some(name)
            };
            selected.push(self.packages.iter().find(is_named).ok_or_else(|| {
                let names: Vec<&str> = self.packages.iter().map(|known| &*known.name).collect();
                format!("there is no package '{name}', only {}", names.join(", "))
            })?);
        }
        if selected.is_empty() {
            selected.extend(&self.packages);
        }
        // Only a test program named `host` can have other requirements than the rest of its
        // package.
        selected.retain(|package| {
            let kinds = ["", "host"].map(|program| self.needs(package, program));
            kinds.into_iter().any(|kind| request.includes(kind))
        });
        if selected.is_empty() {
            return Err(String::from("no selected package has tests of this kind"));
        }
        Ok(selected)
    }

    fn needs(&self, package: &Package, program: &str) -> Needs {
        let directory = package.directory.strip_prefix(&self.root);
        Needs::of(directory.unwrap_or(&package.directory), program)
    }

    /// A cargo command with the arguments `words`, for these packages.
    fn cargo_for(&self, niceness: u8, words: &str, packages: &[&Package]) -> Command {
        let mut cargo = cargo(niceness, words);
        let features = self.packages.iter().find(|known| known.name == FEATURES);
        for package in packages.iter().copied().chain(features) {
            cargo.args(["--package", &package.name]);
        }
        cargo
    }

    /// Builds the test programs, and the examples, which some tests start.
    pub fn build(&self, packages: &[&Package]) -> Result<Vec<Program>, String> {
        // Use `cargo build`, because `cargo test` with these flags would build the examples as test
        // programs.
        let words = "build --profile test --tests --examples \
                     --message-format json-render-diagnostics";
        let mut build = self.cargo_for(BUILD_NICENESS, words, packages);
        // Keep the user's own compiler wrapper if there is one, such as a cache, since it saves
        // more time than this script does.
        if env::var_os("RUSTC_WRAPPER").is_none() {
            build.env("RUSTC_WRAPPER", COMPILE);
        }
        let messages = output(&mut build)?;
        let mut programs = Vec::new();
        for message in messages.lines().filter(|message| is_test_program(message)) {
            let program = self.program(message);
            programs.push(program.ok_or(format!("cannot read cargo's message {message}"))?);
        }
        // Run unit tests last: they are short, so they keep the workers busy while the last long
        // tests finish.
        programs.sort_by_key(|program| (program.is_unit, program.path.clone()));
        Ok(programs)
    }

    fn program(&self, message: &str) -> Option<Program> {
        let manifest = text_after(message, r#""manifest_path":""#)?;
        let directory = directory_of(&manifest);
        let package = self
            .packages
            .iter()
            .find(|known| known.directory == directory)?;
        Some(Program {
            package: package.name.clone(),
            directory: directory.to_owned(),
            path: text_after(message, r#""executable":""#)?.into(),
            kind: self.needs(package, &text_after(message, r#""name":""#)?),
            is_unit: !message.contains(r#""kind":["test"]"#),
        })
    }

    /// One test for each package whose documentation has examples in Rust.
    pub fn doc_tests(&self, packages: &[&Package], request: &Request) -> Vec<Test> {
        let is_wanted = |package: &&&Package| {
            request.includes(self.needs(package, ""))
                && package.directory.join("src/lib.rs").exists()
                && has_examples(&package.directory.join("src"))
        };
        let test = |package: &&Package| Test {
            name: format!("{} (documentation)", package.name),
            command: self.cargo_for(Test::PURE_NICENESS, "test --doc", &[package]),
            is_pure: true,
            success: " passed; 0 failed;",
        };
        packages.iter().filter(is_wanted).map(test).collect()
    }
}

impl Program {
    /// Adds the tests with `filter` in their names. Returns how many more are marked as ignored.
    pub fn list(&self, filter: &str, tests: &mut Vec<Test>) -> Result<usize, String> {
        let list = |flags: &[&str]| {
            let mut list = command(0, &self.path);
            output(list.args(["--list", "--format=terse", filter]).args(flags))
        };
        let all = list(&[])?;
        let ignored = list(&["--ignored"])?;
        let ignored: Vec<&str> = ignored.lines().collect();
        let is_pure = self.kind == Needs::Nothing;
        let wanted = all.lines().filter(|line| !ignored.contains(line));
        for name in wanted.filter_map(|line| line.strip_suffix(": test")) {
            let niceness = if is_pure { Test::PURE_NICENESS } else { 0 };
            let mut command = command(niceness, &self.path);
            command.args(["--exact", name, "--nocapture"]);
            command.current_dir(&self.directory);
            command.env("CARGO_MANIFEST_DIR", &self.directory);
            tests.push(Test {
                name: format!("{} {name}", self.package),
                command,
                is_pure,
                // The harness writes this at once. The words before it come in several writes,
                // between which a child process of the test may write.
                success: " 1 passed; 0 failed;",
            });
        }
        Ok(ignored.len())
    }

    /// Returns the path of the file `name` in this program's build directory, such as
    /// `target/debug`.
    pub fn beside(&self, name: &str) -> PathBuf {
        tepui_needs::build_directory(&self.path).join(name)
    }
}

fn directory_of<P: AsRef<Path> + ?Sized>(file: &P) -> &Path {
    file.as_ref().parent().unwrap_or(Path::new(""))
}

fn cargo(niceness: u8, words: &str) -> Command {
    let program = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut cargo = command(niceness, Path::new(&program));
    cargo.args(words.split(' '));
    cargo
}

/// The output of a command that must succeed. Its errors and its progress go to the terminal.
fn output(command: &mut Command) -> Result<String, String> {
    let ran = command.stderr(Stdio::inherit()).output();
    let words = [command.get_program()]
        .into_iter()
        .chain(command.get_args());
    let words: Vec<_> = words.map(|word| word.to_string_lossy()).take(6).collect();
    match ran {
        Ok(ran) if ran.status.success() => Ok(String::from_utf8_lossy(&ran.stdout).into_owned()),
        Ok(ran) => Err(format!("`{} ..` failed: {}", words.join(" "), ran.status)),
        Err(error) => Err(format!("cannot start `{} ..`: {error}", words.join(" "))),
    }
}

// Cargo's messages are JSON, but are searched as plain text. A JSON parser dependency would be
// built twice, with different features, before the first test could be built. Searching for keys is
// exact, because quotes within strings are escaped.

fn is_test_program(message: &str) -> bool {
    let profile = message
        .split_once(r#""profile":{"#)
        .and_then(|(_, rest)| rest.split('}').next());
    profile.is_some_and(|profile| profile.contains(r#""test":true"#))
}

/// The JSON string that begins after `start`. `None` if it has a control character.
fn text_after(message: &str, start: &str) -> Option<String> {
    let mut chars = message.split_once(start)?.1.chars();
    let mut text = String::new();
    loop {
        match chars.next()? {
            '"' => return Some(text),
            '\\' => text.push(chars.next().filter(|next| matches!(next, '"' | '\\'))?),
            other => text.push(other),
        }
    }
}

/// Whether a source in this directory can contain a doc test. Unreadable files are assumed to.
fn has_examples(path: &Path) -> bool {
    if let Ok(mut entries) = fs::read_dir(path) {
        return entries.any(|entry| entry.map_or(true, |entry| has_examples(&entry.path())));
    }
    path.extension().is_some_and(|ending| ending == "rs")
        && fs::read_to_string(path).map_or(true, |source| has_example(&source))
}

fn has_example(source: &str) -> bool {
    const OTHER_LANGUAGES: [&str; 6] = ["console", "json", "sh", "text", "toml", "yaml"];
    let mut is_fenced = false;
    let mut follows_gap = false;
    for line in source.lines().map(str::trim_start) {
        if line.starts_with('#') && line.contains("doc = include_str!") {
            return true;
        }
        let Some(doc) = line.strip_prefix("///").or(line.strip_prefix("//!")) else {
            follows_gap = true;
            continue;
        };
        if let Some(language) = doc.trim().strip_prefix("```") {
            if !is_fenced && !OTHER_LANGUAGES.contains(&language) {
                return true;
            }
            is_fenced = !is_fenced;
        } else if !is_fenced && follows_gap && doc.starts_with("     ") {
            // An indented paragraph is code too.
            return true;
        }
        follows_gap = doc.is_empty();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_examples_in_rust_are_doc_tests() {
        for (source, expected) in [
            ("/// ```\n/// a();\n/// ```", true),
            ("//! ```text\n//! a\n//! ```\n//! ```no_run\n//! ```", true),
            ("/// So:\n///\n///     a();", true),
            ("#![doc = include_str!(\"a.md\")]", true),
            ("//! ```yaml\n//!\n//!     a\n//! ```\n// ```", false),
            ("/// 1. An item\n///     that goes on.", false),
        ] {
            assert_eq!(has_example(source), expected, "{source}");
        }
    }

    #[test]
    fn the_compiler_gets_variables_with_hyphens() {
        let name = "CARGO_BIN_EXE_a-b";
        let mut wrapper = Command::new(COMPILE);
        wrapper.args(["printenv", name]).env(name, "path");
        assert_eq!(output(&mut wrapper).unwrap().trim(), "path");
    }

    #[test]
    fn paths_may_have_quotes_and_backslashes() {
        let message = r#"{"a":"x\"y\\z","b":"\n"}"#;
        assert_eq!(text_after(message, r#""a":""#).unwrap(), r#"x"y\z"#);
        assert_eq!(text_after(message, r#""b":""#), None);
    }
}
