//! Reads and validates scenarios. An error states its cause and, if known, the line number.

use super::suggest::nearest;
use super::{
    Action, Always, AppStep, COUNTS, Eventually, GOALS, Kind, OperatorStep, Scenario, Target,
    VARIANTS_MAX, Workload,
};
use crate::invariants::known_invariants;
use crate::limits::{self, FILE_BYTES_MAX};
use crate::parser::{self, VALUES_MAX, YamlError, read_yaml};
use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// An error in a scenario, found before anything ran.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bad {
    /// The file.
    pub file: String,
    /// The line, if known.
    pub line: Option<u64>,
    /// What is wrong, and what to write instead.
    pub message: String,
}

impl fmt::Display for Bad {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "{}:{line}: {}", self.file, self.message),
            None => write!(f, "{}: {}", self.file, self.message),
        }
    }
}

impl std::error::Error for Bad {}

/// Reads a file.
///
/// # Errors
/// When the file cannot be read or is not a valid scenario.
pub fn load(path: &Path) -> Result<Scenario, Bad> {
    let file = path.display().to_string();
    let text = read_text(path).map_err(|error| Bad {
        file: file.clone(),
        line: None,
        message: format!("cannot be read: {error}"),
    })?;
    if is_empty(&text) {
        let message = "the scenario is empty: begin with `cluster: { masters: 3, agents: 5 }`";
        let line = None;
        let message = message.to_owned();
        return Err(Bad {
            file,
            line,
            message,
        });
    }
    parse(&file, &text)
}

/// Reads the text of a scenario, without parsing it.
///
/// # Errors
/// If the file is unreadable, too large, or not text.
pub fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    // Limit the read itself, because the length of a pipe or a device is not known in advance.
    File::open(path)?
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        let most = FILE_BYTES_MAX >> 20;
        return Err(io::Error::other(format!(
            "it is over the limit of {most} MiB"
        )));
    }
    tepui_documents::into_text(bytes).map_err(io::Error::other)
}

/// Whether the scenario sets nothing but a seed. Every key has a default, so such a scenario would
/// pass without testing anything.
fn is_empty(text: &str) -> bool {
    let lines = text
        .split(['\n', '\r'])
        .filter(|line| !line.starts_with("seed:"));
    let mut words = lines.flat_map(|line| line.split('#').take(1).flat_map(str::split_whitespace));
    words.all(|word| {
        let is_key = ["cluster:", "workload:", "faults:", "operations:", "expect:"].contains(&word);
        is_key || ["---", "...", "{}", "[]", "{", "}", "~", "null"].contains(&word)
    })
}

/// Parses the text of a scenario. `file` is the name of the file for error messages.
///
/// # Errors
/// If the text is not a valid scenario.
pub fn parse(file: &str, text: &str) -> Result<Scenario, Bad> {
    let bad = |line, message| Bad {
        file: file.to_owned(),
        line,
        message,
    };
    let scenario = read_yaml(text, VALUES_MAX).map_err(|YamlError { line, message }| {
        let written = line.and_then(|line| text.lines().nth(line.checked_sub(1)? as usize));
        bad(line, parser::advise(message, written.unwrap_or_default()))
    })?;
    complete(file, scenario)
}

/// Checks a scenario that a program has built, and fills in the defaults that depend on other keys,
/// as [`parse`] does. `file` is its name in errors.
///
/// # Errors
/// If the scenario is not valid.
pub fn complete(file: &str, mut scenario: Scenario) -> Result<Scenario, Bad> {
    check(&scenario).map_err(|message| Bad {
        file: file.to_owned(),
        line: None,
        message,
    })?;
    if !scenario.liveness.heal && scenario.cluster.kind == Kind::Whole {
        // Without healing, nodes may stay down. So by default, check only the goals that do not
        // require every node to be up.
        let goals = ["leader", "tasks.all-running", "operators.done"].map(|goal| Eventually {
            goal: goal.into(),
            within: None,
        });
        scenario.expect.eventually.get_or_insert(goals.into());
    }
    Ok(scenario)
}

fn check(scenario: &Scenario) -> Result<(), String> {
    if scenario.cluster.masters == 0 {
        return Err("cluster: a cluster needs at least one master".into());
    }
    limits::check(scenario)?;
    check_names(scenario)?;
    check_demands(scenario)?;
    let variants = scenario.variants.len();
    let most = VARIANTS_MAX;
    if variants > most {
        return Err(format!(
            "variants: there are {variants}, at most {most} may be"
        ));
    }
    let log = scenario.cluster.kind == Kind::Log;
    for entry in &scenario.workload {
        if log != matches!(entry, Workload::Append(_)) {
            return Err(if log {
                "workload: a cluster of kind log has no frameworks, only `append`".into()
            } else {
                "workload: `append` is for clusters of kind log".into()
            });
        }
    }
    if log && scenario.cluster.agents.count() > 0 {
        return Err("cluster: a cluster of kind log has no agents".into());
    }
    check_counts(scenario)
}

/// Checks that each node name in a target refers to a node of the cluster.
fn check_names(scenario: &Scenario) -> Result<(), String> {
    let cluster = &scenario.cluster;
    let mut known: Vec<String> = (1..=cluster.masters + cluster.spare_masters)
        .map(|n| format!("master-{n}"))
        .collect();
    known.extend((1..=scenario.cluster.agents.count()).map(|n| format!("agent-{n}")));
    for entry in &scenario.workload {
        known.extend(entry.framework_names());
    }
    for (_, name) in scenario.cluster.hostnames() {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.:".contains(c);
        if !(1..=253).contains(&name.len()) || !name.chars().all(is_plain) {
            return Err(format!(
                "hostname: {name:?} must have 1 to 253 letters, digits or - _ . :"
            ));
        }
        known.push(name);
    }
    let clients = scenario.workload.iter().filter_map(|entry| match entry {
        Workload::Apps(apps) => apps.clients_at.as_deref(),
        _ => None,
    });
    let targets = scenario.targets().into_iter().flat_map(Target::names);
    for name in targets.chain(clients) {
        if known.iter().any(|known| known == name) {
            continue;
        }
        let near = nearest(name, known.iter().map(String::as_str));
        let hint = near.map_or(String::new(), |near| format!(": did you mean '{near}'?"));
        return Err(format!("no node is called '{name}'{hint}"));
    }
    for name in scenario.targets().into_iter().flat_map(Target::schedulers) {
        let has = |entry: &Workload| entry.replicated_name() == Some(name);
        if !scenario.workload.iter().any(has) {
            return Err(format!("no replicated scheduler is called '{name}'"));
        }
    }
    Ok(())
}

/// Checks that the scenario has the workload that its steps and assertions about apps and jobs
/// require.
fn check_demands(scenario: &Scenario) -> Result<(), String> {
    let count = |is: fn(&Workload) -> bool| scenario.workload.iter().filter(|one| is(one)).count();
    let apps = count(|entry| matches!(entry, Workload::Apps(_)));
    let jobs = count(|entry| matches!(entry, Workload::Jobs(_)));
    if apps > 1 || jobs > 1 {
        return Err("workload: list all apps in one `apps`, and all jobs in one `jobs`".into());
    }
    let needs = |key: &str, entry: &str| Err(format!("`{key}` needs the workload `{entry}`"));
    for step in scenario.steps() {
        match &step.action {
            Action::Apps(AppStep::Deploy(_)) | Action::FailTasks(_) if jobs > 0 => {}
            Action::Apps(_) | Action::FailTasks(_) | Action::FailChecks(_) | Action::FailCa
                if apps == 0 =>
            {
                return needs(step.action.name(), "apps");
            }
            Action::Submit(_) if jobs == 0 => return needs("submit", "jobs"),
            Action::Operator(OperatorStep::DrainStartFirst(..)) if apps == 0 => {
                return needs("start_first", "apps");
            }
            Action::Operator(OperatorStep::Rebalance(..)) if apps == 0 => {
                return needs("rebalance", "apps");
            }
            _ => {}
        }
    }
    let expect = &scenario.expect;
    if apps == 0 && !expect.serving.is_empty() {
        return needs("serving", "apps");
    }
    if apps == 0 && !expect.answering.is_empty() {
        return needs("answering", "apps");
    }
    if jobs == 0 && !expect.submissions.is_empty() {
        return needs("submissions", "jobs");
    }
    if jobs == 0 && !expect.on_time.is_empty() {
        return needs("on_time", "jobs");
    }
    if jobs == 0 && !expect.no_overlap.is_empty() {
        return needs("no_overlap", "jobs");
    }
    if apps > 0
        && (expect.at_most.keys().chain(expect.at_least.keys())).any(|name| name == "task_restarts")
    {
        // `task_restarts` recognises a restart by the instance number in the task id, but the task
        // ids of apps have no such number.
        return Err(
            "expect: with `apps`, use `task_starts` or `serving`, not `task_restarts`".into(),
        );
    }
    let is_known =
        |name: &&String| GOALS.contains(&name.as_str()) || apps > 0 && name.starts_with('/');
    match expect.after_each_fault.keys().find(|name| !is_known(name)) {
        None => Ok(()),
        Some(name) => Err(format!(
            "after_each_fault: '{name}' is not an app of the workload `apps`, such as /shop, and \
             not a goal: {}",
            GOALS.join(", ")
        )),
    }
}

fn check_counts(scenario: &Scenario) -> Result<(), String> {
    let expect = &scenario.expect;
    let named = match &expect.always {
        None => Vec::new(),
        Some(Always::Word(word)) if word == "all" => Vec::new(),
        Some(Always::Word(word)) => vec![word],
        Some(Always::List(list)) => list.iter().collect(),
    };
    let invariants = known_invariants();
    for name in named {
        if !invariants.contains(&name.as_str()) {
            let near = nearest(name, invariants.iter().copied());
            let hint = near.map_or(String::new(), |near| format!(": did you mean '{near}'?"));
            return Err(format!("expect: there is no invariant '{name}'{hint}"));
        }
    }
    for name in expect.at_most.keys().chain(expect.at_least.keys()) {
        if !COUNTS.contains(&name.as_str()) {
            let near = nearest(name, COUNTS.iter().copied());
            return Err(near.map_or_else(
                || format!("expect: there is no count '{name}': {}", COUNTS.join(", ")),
                |near| format!("expect: there is no count '{name}': did you mean '{near}'?"),
            ));
        }
    }
    for goal in expect.eventually.iter().flatten() {
        if !GOALS.contains(&goal.goal.as_str()) {
            return Err(format!(
                "expect: there is no goal '{}': {}",
                goal.goal,
                GOALS.join(", ")
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fails(text: &str) -> Bad {
        parse("x.yaml", text).expect_err(text)
    }

    #[test]
    fn an_unknown_key_names_its_line_and_what_was_meant() {
        let bad = fails("cluster:\n  masters: 3\n  agnets: 4\n");
        assert_eq!(bad.line, Some(3));
        assert!(bad.message.contains("did you mean 'agents'?"), "{bad}");
        let bad = fails("faults:\n  - { at: 5s, crsh: leader }\n");
        assert_eq!(bad.line, Some(2));
        assert!(bad.message.contains("did you mean 'crash'?"), "{bad}");
        // The parser words a list of two names differently.
        let bad = fails("cluster: { clock: { skwe: 1s } }");
        assert!(bad.message.contains("did you mean 'skew'?"), "{bad}");
    }

    #[test]
    fn a_file_without_keys_is_refused() {
        for text in [
            "",
            "\r\n",
            "# cluster: {}\n---\n",
            "--- {} # later",
            "null",
            "seed: 1\ncluster:\nworkload: []",
        ] {
            assert!(is_empty(text), "{text}");
        }
        assert!(!is_empty("# A comment.\rcluster: { agents: 1 }"));
        let empty = load(Path::new("/dev/null")).unwrap_err();
        assert!(empty.message.contains("is empty"), "{empty}");
    }

    #[test]
    fn numbers_over_a_limit_are_refused_with_their_key() {
        for (text, key) in [
            ("cluster: { agents: 1000000000 }", "agents"),
            (
                "cluster: { agents: [{ count: 4294967295 }, { count: 2 }] }",
                "agents",
            ),
            ("cluster: { masters: 1000001 }", "masters"),
            ("cluster: { spare_masters: 4294967295 }", "spare_masters"),
            (
                "workload: [ service: { instances: 1, frameworks: 2000000000 } ]",
                "frameworks",
            ),
            (
                "workload: [ service: { instances: 2000000000 } ]",
                "instances",
            ),
            ("workload: [ append: { bytes: 99000000000 } ]", "bytes"),
        ] {
            let message = fails(text).message;
            assert!(
                message.contains(key) && message.contains("limit of"),
                "{message}"
            );
        }
        let endless = load(Path::new("/dev/zero")).unwrap_err();
        assert!(endless.message.contains("limit of 64 MiB"), "{endless}");
    }

    #[test]
    fn errors_name_no_types_of_rust() {
        let deep = format!(
            "workload: [apps: {{definitions: {}{}}}]",
            "[".repeat(99),
            "]".repeat(99)
        );
        for (text, says) in [
            ("cluster: { masters: three }", "a whole number from 0 on"),
            ("cluster: { resources: }", "a value is missing"),
            ("cluster: { agents: 2, agents: 3 }", "agents: write it once"),
            ("workload: { service: {} }", "expected a list"),
            (
                "workload: [ batch: { jobs: 1, lasts: [5s] } ]",
                "two entries",
            ),
            ("expect: { always: 5 }", "a list of invariants"),
            (
                "expect: { at_most: { halts: 10s } }",
                "halts: '10s' is not a whole",
            ),
            (&deep, "over a limit"),
        ] {
            let bad = fails(text);
            assert!(bad.message.contains(says), "{text}: {bad}");
        }
    }

    #[test]
    fn a_bound_in_milliseconds_takes_a_duration() {
        let text = "expect: { at_most: { failover_ms: 10s }, at_least: { failover_ms: 1_500 } }";
        let expect = parse("x.yaml", text).unwrap().expect;
        assert_eq!(expect.at_most["failover_ms"], 10_000);
        assert_eq!(expect.at_least["failover_ms"], 1_500);
    }

    #[test]
    fn a_removed_key_names_its_successor() {
        let bad = fails(
            "workload:\n- service: { name: a, instances: 2 }\n\
             - service: { name: b, instances: 2, framework: { same_framework_as: a } }",
        );
        assert_eq!(bad.line, Some(3));
        assert!(bad.message.contains("was removed"), "{bad}");
        let successor = bad.message.split('`').nth(3).unwrap();
        let scenario = parse("x.yaml", &format!("workload:\n- {successor}")).unwrap();
        assert!(matches!(scenario.workload[..], [Workload::Replicated(_)]));
    }

    #[test]
    fn a_step_that_makes_no_sense_is_refused() {
        for (text, says) in [
            ("faults: [ { at: 5s } ]", "without an action"),
            ("faults: [ { crash: leader } ]", "needs `at"),
            (
                "faults: [ { at: 5s, crash: leader, pause: leader } ]",
                "crash and pause",
            ),
            (
                "faults: [ { at: 5s, crash: master-9 } ]",
                "did you mean 'master-",
            ),
            (
                "random: { crash: { per_minute: 1, of: [nosuchnode] } }",
                "no node is called 'nosuchnode'",
            ),
            (
                "faults: [ { at: 5s, crash: leader, times: 3 } ]",
                "needs `every",
            ),
            ("faults: [ { at: soon, crash: leader } ]", "not a duration"),
            (
                "faults: [ { when: leader-elekted, crash: leader } ]",
                "leader-elected",
            ),
            (
                "faults: [ { at: 5s, crash: leader, nth: 2 } ]",
                "an occurrence of `when`",
            ),
            ("faults: [ { at: 5s, delay: { to: leader } } ]", "`by: 2s`"),
            (
                "faults: [ { at: 5s, partition: { isolate: leader, halves: masters } } ]",
                "one shape: isolate",
            ),
            (
                "operations: [ { at: 5s, operator: { drain: agents, mark_gone: agents } } ]",
                "asks for one thing: quota",
            ),
            (
                "operations: [ { at: 5s, masters: { add: 1, remove: leader } } ]",
                "add: 2, remove: leader",
            ),
            ("expect: { at_most: { electoins: 1 } }", "elections"),
            (
                "faults: [ { at: 5s, crash: leader of jobs } ]",
                "no replicated scheduler is called 'jobs'",
            ),
            ("workload: [ { append: {} } ]", "kind log"),
        ] {
            let bad = fails(text);
            assert!(bad.to_string().contains(says), "{text}: {bad}");
        }
    }

    #[test]
    fn aliases_mean_the_same_as_the_original_keys() {
        let text = "cluster: { release: previous }\n\
                    workload: [ apps: {} ]\n\
                    expect: { must_be_ready: { /shop: 4 } }";
        let scenario = parse("test", text).unwrap();
        assert_eq!(scenario.cluster.release, crate::Release::Former);
        assert_eq!(scenario.expect.serving["/shop"], 4);
        let scenario = parse("test", "cluster: { release: current }").unwrap();
        assert_eq!(scenario.cluster.release, crate::Release::Present);
    }
}
