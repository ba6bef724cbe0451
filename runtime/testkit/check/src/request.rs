//! The command-line arguments of this tool.

use std::num::NonZero;
use std::path::Path;

pub const USAGE: &str = "\
Runs the tests, and reports what failed, what was slow and what was skipped.

Usage: cargo tests [pure|processes|root] [-p PACKAGE].. [OPTIONS] [FILTER]

  pure        the tests that only compute: the core, the simulator, the planner, codecs and pages
  processes   the tests that start masters, agents and schedulers, or open sockets
  root        the tests of containers and images, most of which need root
  FILTER      only tests with this text in their names

Options:
  -p PACKAGE  only this package; `tepui-` can be left out
  -j NUMBER   how many tests that are not pure run at the same time (default: two for each core,
              at most 8)
  --no-run    only build the tests

With TEPUI_REQUIRE_ALL=1 a skipped test fails, unless .ci/allowed-skips lists its reason.
The exit status is 1 if a test failed, and 2 if the tests could not be built or started.
";

/// What the tests in one test binary require from the host: nothing, the ability to start
/// processes, or root.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    Nothing,
    Processes,
    Root,
}

impl Needs {
    /// Determines what a test program requires from the host, based on its package's directory and
    /// its name.
    pub fn of(directory: &Path, program: &str) -> Needs {
        let is_in = |parent: &str, names: &[&str]| {
            let below = directory.strip_prefix(parent);
            below.is_ok_and(|below| names.iter().any(|name| below.starts_with(name)))
        };
        if !directory.starts_with("runtime")
            || is_in(
                "runtime",
                &[
                    "api",
                    "commands",
                    "common/notation",
                    "mesos",
                    "testkit/tidy",
                    "ui",
                ],
            )
        {
            Needs::Nothing
        } else if is_in("runtime/agent", &["docker", "images", "isolation"])
            || directory == Path::new("runtime") && program == "host"
        {
            Needs::Root
        } else {
            Needs::Processes
        }
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Request {
    pub kind: Option<Needs>,
    /// The packages to test. Empty means all packages.
    pub packages: Vec<String>,
    pub filter: String,
    pub jobs: Option<NonZero<usize>>,
    pub no_run: bool,
}

impl Request {
    pub fn parse(words: &[String]) -> Result<Request, String> {
        let mut request = Request::default();
        let mut words = words.iter().map(String::as_str);
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or(format!("{word} needs a value"));
            match word {
                "pure" if request.kind.is_none() => request.kind = Some(Needs::Nothing),
                "processes" if request.kind.is_none() => request.kind = Some(Needs::Processes),
                "root" if request.kind.is_none() => request.kind = Some(Needs::Root),
                "-p" | "--package" => request.packages.push(value()?.to_owned()),
                "-j" | "--jobs" => {
                    let jobs = value()?;
                    let wrong = |_| format!("{word} needs a number above zero, not '{jobs}'");
                    request.jobs = Some(jobs.parse().map_err(wrong)?);
                }
                "--no-run" => request.no_run = true,
                _ if word.starts_with('-') || !request.filter.is_empty() => {
                    return Err(format!("unexpected '{word}': see `cargo tests --help`"));
                }
                _ => request.filter = word.to_owned(),
            }
        }
        Ok(request)
    }

    pub fn includes(&self, needs: Needs) -> bool {
        self.kind.is_none_or(|kind| kind == needs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Request, String> {
        Request::parse(&line.split(' ').map(String::from).collect::<Vec<_>>())
    }

    #[test]
    fn only_the_first_kind_is_a_kind() {
        let request = parse("pure -p a root -p b").unwrap();
        assert_eq!(request.kind, Some(Needs::Nothing));
        assert_eq!(request.packages, ["a", "b"]);
        assert_eq!(request.filter, "root");
    }

    #[test]
    fn wrong_words_are_named() {
        for (line, named) in [
            ("-p", "-p"),
            ("-j 0", "'0'"),
            ("a b", "'b'"),
            ("-x", "'-x'"),
        ] {
            assert!(parse(line).unwrap_err().contains(named), "{line}");
        }
    }

    #[test]
    fn the_directory_decides_what_a_program_needs() {
        for (directory, program, needs) in [
            ("core/jobs", "host", Needs::Nothing),
            ("runtime/ui", "pages", Needs::Nothing),
            ("runtime/agent", "tepui_agent", Needs::Processes),
            ("runtime", "processes", Needs::Processes),
            ("runtime", "host", Needs::Root),
            ("runtime/agent/images", "pulls", Needs::Root),
        ] {
            assert_eq!(
                Needs::of(Path::new(directory), program),
                needs,
                "{directory}"
            );
        }
    }
}
