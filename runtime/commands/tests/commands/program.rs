//! Tests the command line's contexts, shell completion and manual pages.

use crate::world::Place;
use clap::CommandFactory;
use std::path::PathBuf;
use std::process::Command;
use tepui_api::sample::Size;

/// A test environment with an empty settings directory.
fn place() -> (Place, tempfile::TempDir) {
    let directory = tempfile::tempdir().expect("a directory for the test");
    let mut place = Place::new(Size::Small);
    place.settings = Some(directory.path().join("tepui"));
    (place, directory)
}

#[test]
fn contexts_name_clusters() {
    let (mut place, directory) = place();
    assert!(
        place
            .run(&["context"])
            .errors
            .contains("There are no contexts")
    );
    let ran = place.run(&["context", "add", "test", "10.0.9.1:5050"]);
    assert_eq!((ran.code, &*ran.errors), (0, ""));
    place.run(&[
        "context",
        "add",
        "prod",
        "10.0.0.1:5050,10.0.0.2:5050",
        "--protect",
    ]);
    let ran = place.run(&["context", "use", "prod"]);
    assert_eq!(ran.out, "Commands use prod from now on.\n");
    let ran = place.run(&["context"]);
    let table = "\x20  CONTEXT  MASTERS                      NOTE
*  prod     10.0.0.1:5050,10.0.0.2:5050  protected
   test     10.0.9.1:5050
";
    assert_eq!(ran.out, table);
    assert!(
        place
            .run(&["status"])
            .out
            .starts_with("prod  master 2 leads")
    );
    place.fake.silent = 1;
    let ran = place.run(&["status", "--context", "test"]);
    assert!(
        ran.errors.contains("10.0.9.1:5050 does not answer"),
        "{}",
        ran.errors
    );
    let file = directory.path().join("tepui/contexts.toml");
    std::fs::write(&file, "current = 1").expect("the file can be written");
    let ran = place.run(&["status"]);
    assert_eq!(ran.code, 1);
    assert!(ran.errors.contains("contexts.toml"), "{}", ran.errors);
}

#[test]
fn unreadable_tokens_stop_only_commands_with_a_context() {
    let (mut place, directory) = place();
    place.run(&["context", "add", "prod", "10.0.0.1:5050"]);
    std::fs::create_dir(directory.path().join("tepui/credentials.toml")).expect("a new name");
    assert_eq!(place.run(&["agents", "--master", "a:1"]).code, 0);
    let ran = place.run(&["agents"]);
    assert!(ran.code == 1 && ran.errors.contains("credentials.toml"));
}

#[test]
fn a_protected_cluster_is_named_before_each_change() {
    let (mut place, _directory) = place();
    place.run(&["context", "add", "prod", "10.0.0.1:5050", "--protect"]);
    let kill = ["kill", "cart.206"];
    let ran = place.run(&["kill", "cart.206", "--yes"]);
    assert_eq!(ran.code, 5);
    assert!(
        ran.errors.contains("add --yes and --context prod"),
        "{}",
        ran.errors
    );
    place.fake.answers.push_back("y".to_string());
    assert_eq!(place.run(&kill).code, 5);
    place.fake.answers.push_back("prod".to_string());
    assert_eq!(place.run(&kill).code, 0);
    assert!(
        place.fake.asked.ends_with("Type prod to continue: prod\n"),
        "{}",
        place.fake.asked
    );
    assert_eq!(
        place
            .run(&["kill", "cart.206", "--yes", "--context", "prod"])
            .code,
        0
    );
    assert_eq!(place.fake.acts.len(), 2);
}

#[test]
fn a_protected_cluster_is_also_protected_at_its_addresses() {
    let (mut place, _directory) = place();
    let masters = "http://10.0.0.1:5050/,10.0.0.2:5050";
    place.run(&["context", "add", "prod", masters, "--protect"]);
    for masters in ["10.0.0.1:5050", "10.0.0.3:5050,http://10.0.0.2:5050"] {
        let ran = place.run(&["kill", "cart.206", "--yes", "--master", masters]);
        let remedy = "add --yes and --context prod";
        assert!(
            ran.code == 5 && ran.errors.contains(remedy),
            "{}",
            ran.errors
        );
        assert_eq!(place.run(&["agents", "--master", masters]).code, 0);
    }
    assert_eq!(place.fake.acts.len(), 0);
    let other = ["kill", "cart.206", "--yes", "--master", "10.0.0.1:5051"];
    assert_eq!(place.run(&other).code, 0);
}

#[test]
fn masters_can_have_subcommands_with_the_same_flags() {
    let mut place = Place::new(Size::Small);
    let ran = place.run(&["masters", "list", "--master", "a:1,b:2", "--json"]);
    assert_eq!(ran.errors, r#"List { master: ["a:1", "b:2"], json: true }"#);
    assert_eq!(place.run(&["masters", "--master", "a:1"]).code, 0);
    crate::world::Program::command().debug_assert();
}

#[test]
fn words_are_completed_with_names_from_the_cluster() {
    let table: &[(&str, &[&str])] = &[
        ("tepui sta", &["status"]),
        ("tepui kill cart.20", &["cart.206"]),
        ("tepui drain agent-000", &["agent-0001", "agent-0002"]),
        ("tepui teardown mara", &["marathon"]),
        ("tepui tasks --role=we", &["web", "web/shop"]),
        ("tepui quota set d", &["db"]),
        ("tepui tasks --fra", &["--framework"]),
        ("tepui 'kill' \"cart.206", &["cart.206"]),
        ("tepui completion z", &["zsh"]),
    ];
    for (line, wanted) in table {
        let ran = Place::new(Size::Small).run(&["complete", "bash", "--", line]);
        let found: Vec<&str> = ran.out.lines().collect();
        let missing = wanted.iter().find(|name| !found.contains(name));
        assert_eq!(missing, None, "{line}: {found:?}");
    }
    let mut place = Place::new(Size::Small);
    let ran = place.run(&["complete", "zsh", "--", "tepui", "tasks", "--role=we"]);
    assert_eq!(ran.out, "--role=web\n--role=web/shop\n");
    place.fake.silent = usize::MAX;
    let ran = place.run(&["complete", "bash", "--", "tepui kill cart.20"]);
    assert_eq!((ran.code, &*ran.out, &*ran.errors), (0, "", ""));
}

#[test]
fn completion_asks_the_masters_of_the_environment() {
    if std::env::var_os("TEPUI_MASTER").is_none() {
        // Rerun this test in a child process, because setting the variable in this process would
        // affect other tests.
        let test = std::env::current_exe().expect("the path of this test");
        let name = "program::completion_asks_the_masters_of_the_environment";
        let ran = Command::new(test)
            .args(["--exact", name])
            .env("TEPUI_MASTER", "10.0.0.9:5050")
            .output()
            .expect("the test runs again");
        let output = String::from_utf8_lossy(&ran.stdout);
        assert!(ran.status.success(), "{output}");
        return assert!(output.contains("1 passed"), "{output}");
    }
    let mut place = Place::new(Size::Small);
    place.fake.dead = &["127.0.0.1:5050"];
    let ran = place.run(&["complete", "bash", "--", "tepui teardown mara"]);
    assert_eq!(ran.out, "marathon\n");
    place.fake.dead = &["10.0.0.9:5050"];
    let line = "tepui teardown --master=127.0.0.1:5050 mara";
    assert_eq!(
        place.run(&["complete", "bash", "--", line]).out,
        "marathon\n"
    );
}

#[test]
fn hostile_names_are_not_completed() {
    let ran = Place::new(Size::Hostile).run(&["complete", "bash", "--", "tepui kill "]);
    let is_harmless = |c: char| c.is_ascii_alphanumeric() || "-_.:/@%+=,\n".contains(c);
    assert_eq!(ran.out.chars().find(|c| !is_harmless(*c)), None);
}

/// The path of the `offline` example, which is built together with the tests.
fn program() -> PathBuf {
    let test = std::env::current_exe().expect("the path of this test");
    tepui_needs::build_directory(&test).join("examples/offline")
}

#[test]
fn a_real_bash_completes_words() {
    let script = r#"
        shopt -s progcomp
        ln -s "$PROGRAM" "$FOLDER/tepui" && PATH=$FOLDER:$PATH
        source <(tepui completion bash)
        complete_line() {
            COMP_LINE=$1 COMP_POINT=${#1}
            _tepui tepui 2>/dev/null
            echo "${COMPREPLY[*]}"
        }
        complete_line 'tepui teardown mara'
        complete_line 'tepui kill cart.206'
        complete_line 'tepui tasks --role=web/'
    "#;
    let directory = tempfile::tempdir().expect("a directory for the test");
    let ran = Command::new("bash")
        .args(["--norc", "-c", script])
        .env("PROGRAM", program())
        .env("FOLDER", directory.path())
        .output()
        .expect("bash is installed");
    let errors = String::from_utf8_lossy(&ran.stderr);
    assert_eq!(
        String::from_utf8_lossy(&ran.stdout),
        "marathon\ncart.206\nweb/shop\n",
        "{errors}"
    );
}

#[test]
fn a_real_fish_completes_words() {
    let script = r#"
        set PATH $FOLDER $PATH
        tepui completion fish | source
        complete -C'tepui teardown mara'
        complete -C'tepui tasks --role=web/'
    "#;
    let directory = tempfile::tempdir().expect("a directory for the test");
    std::os::unix::fs::symlink(program(), directory.path().join("tepui")).expect("a link");
    let ran = Command::new("fish")
        .args(["--no-config", "-c", script])
        .env("FOLDER", directory.path())
        .env("HOME", directory.path())
        .output();
    let Ok(ran) = ran else {
        return tepui_needs::skip("fish is not installed");
    };
    assert_eq!(
        String::from_utf8_lossy(&ran.stdout),
        "marathon\n--role=web/shop\n"
    );
}

#[test]
fn every_command_has_a_manual_page() {
    let (mut place, directory) = place();
    let pages = directory.path().join("man");
    let ran = place.run(&["man", pages.to_str().expect("a plain path")]);
    assert_eq!((ran.code, &*ran.errors), (0, ""));
    for page in ["tepui.1", "tepui-tasks.1", "tepui-quota-set.1"] {
        let text = std::fs::read_to_string(pages.join(page)).expect(page);
        assert!(text.contains(".SH NAME"), "{page}");
    }
    assert!(
        !pages.join("tepui-complete.1").exists(),
        "hidden commands have no page"
    );
}
