//! Tests what commands say about named volumes, and about changes that leave data behind.

use crate::world::{Place, Ran};
use tepui_api::sample::{self, Size};

fn place() -> Place {
    let mut place = Place::new(Size::Well);
    place.fake.scheduler = sample::with_named_volumes;
    place
}

/// Deploys a file with `--yes`. Also returns how many changes have reached the scheduler.
fn run_file(text: &str, flags: &[&str]) -> (Ran, usize) {
    let file = tempfile::NamedTempFile::new().expect("a file for the test");
    std::fs::write(&file, text).expect("the file can be written");
    let path = file.path().to_str().expect("a plain path");
    let mut place = place();
    let ran = place.run(&[&["run", path, "--yes", "--no-wait"], flags].concat());
    (ran, place.fake.acts.len())
}

#[test]
fn only_its_own_flag_lets_a_renamed_volume_start_empty() {
    let group = "id: /shop\napps: []\n";
    let later = format!("id: first\ncmd: x\n---\n{group}");
    for (text, flag) in [
        (group, "--force"),
        (group, "--start_empty=/shop/data"),
        (&later, "--force"),
    ] {
        let (ran, sent) = run_file(text, &[flag]);
        assert_eq!((ran.code, sent), (5, 0), "{}", ran.errors);
        assert!(
            ran.errors
                .contains("`tepui volumes rename /shop/data /shop/files`")
        );
        assert!(ran.errors.contains("`--start-empty /shop/files`"));
    }
    let (ran, sent) = run_file(group, &["--start_empty=shop/files"]);
    assert_eq!((ran.code, sent), (0, 1), "{}", ran.errors);
    for wanted in [
        "The volume /shop/data at /data on agent-0001 is left behind. It stays unused until",
        "The volume /shop/files at /data starts empty.",
    ] {
        assert!(ran.errors.contains(wanted), "{}", ran.errors);
    }
}

#[test]
fn the_second_half_of_a_rename_names_the_earlier_volume() {
    for (text, wanted) in [
        (
            "id: /new\ncmd: x",
            "/old has a kept volume with the same path",
        ),
        (
            "id: /shop/new\ncmd: x",
            "`tepui volumes rename /shop/old /shop/new`",
        ),
    ] {
        let (ran, _) = run_file(text, &[]);
        assert!(
            ran.code == 0 && ran.errors.contains(wanted),
            "{}",
            ran.errors
        );
    }
}

#[test]
fn other_commands_know_the_names_of_volumes() {
    for (words, wanted) in [
        (&["status"][..], "No group defines the volume /shop/old"),
        (&["why", "/shop/data"], "mounted by /shop/web, job export."),
        (&["search", "uploads"], "volume /shop/uploads  used"),
        (&["apps", "/shop/web"], "39 MiB of 1 GiB used"),
        (
            &[
                "complete", "zsh", "--", "tepui", "volumes", "wipe", "/shop/o",
            ],
            "/shop/old",
        ),
    ] {
        let ran = place().run(words);
        assert!(ran.out.contains(wanted), "{}{}", ran.out, ran.errors);
        assert!(!ran.out.contains("_versions_"), "{}", ran.out);
    }
}

#[test]
fn changes_of_volumes_show_the_preview_of_the_scheduler() {
    for (words, preview, done) in [
        (
            ["volumes", "wipe", "v-2"],
            "Would delete the kept volume of /old on one",
            "Wiped v-2.\n",
        ),
        (
            ["volumes", "set-aside", "v-4"],
            "`tepui volumes undelete v-4` recovers it.",
            "Set v-4 aside.\n",
        ),
        (
            ["volumes", "wipe", "/shop/old"],
            "Its data is deleted. This cannot be undone.",
            "Wiped the kept copy of /shop/old on one.\n",
        ),
    ] {
        let mut place = place();
        let ran = place.run(&[&words[..], &["--dry-run"]].concat());
        assert!(ran.out.contains(preview), "{}{}", ran.out, ran.errors);
        assert_eq!(place.run(&words).code, 5, "nobody has confirmed it");
        assert_eq!(place.fake.acts.len(), 0);
        let ran = place.run(&[&words[..], &["--yes"]].concat());
        assert_eq!(ran.out, done, "{}", ran.errors);
        assert_eq!(place.fake.acts.len(), 1);
    }
}
