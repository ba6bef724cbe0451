//! Tests the names of apps in place of tasks, short ids, and logs with times.

use crate::world::Place;
use tepui_api::model::TaskState;
use tepui_api::sample::{self, Size};
use tepui_api::time::Moment;
use tepui_commands::Screen;

const UUID_END: &str = "-0000-4000-8000-000000000000";

/// A cluster with two running instances of `/shop/api`, one that has failed, and an app with a
/// similar name.
fn shop() -> Place {
    let mut place = Place::new(Size::One);
    let cluster = &mut place.fake.cluster;
    let model = cluster.tasks().iter().next().expect("a task").clone();
    for (app, name, id, state) in [
        ("shop_api", "api.shop", "aaaaaaaa", TaskState::Running),
        ("shop_api", "api.shop", "bbbbbbbb", TaskState::Running),
        ("shop_api", "api.shop", "cccccccc", TaskState::Failed),
        (
            "old_shop_api",
            "api.shop.old",
            "dddddddd",
            TaskState::Running,
        ),
    ] {
        let mut task = model.clone();
        task.id = format!("{app}.{id}{UUID_END}").into();
        task.executor_id = task.id.clone();
        task.name = name.into();
        task.labels = [].into();
        task.state = state;
        task.changed_at = Moment(sample::NOW.0 - 5_000);
        cluster.put_task(task);
    }
    place.fake.timed = Some(|task, file| match (&task[9..10], file) {
        ("a", "stdout") => vec![(9, "a starts\n"), (3, "a serves\n")],
        ("a", _) => vec![(7, "a warns\n")],
        ("c", "stdout") => vec![(8, "c starts\n")],
        ("c", _) => vec![(6, "c panics")],
        _ => Vec::new(),
    });
    place
}

fn on_terminal(mut place: Place) -> Place {
    place.screen = Some(Screen {
        columns: 120,
        rows: 40,
    });
    place
}

fn clock(seconds_ago: u64) -> String {
    Moment(sample::NOW.0 - seconds_ago * 1000).clock()
}

#[test]
fn a_terminal_shows_all_streams_in_order_and_names_the_crash() {
    let mut place = on_terminal(shop());
    let ran = place.run(&["logs", "/shop/api"]);
    let expected = [
        (9, "aaaaaaaa | a starts"),
        (8, "cccccccc | c starts"),
        (7, "aaaaaaaa | a warns"),
        (6, "cccccccc | c panics"),
        (3, "aaaaaaaa | a serves"),
    ];
    let expected = expected.map(|(ago, line)| format!("{} {line}\n", clock(ago)));
    assert_eq!(ran.out, expected.concat(), "{}", ran.errors);
    assert!(ran.errors.contains("tepui logs cccccccc"), "{}", ran.errors);
    for words in [&["cccccccc"][..], &["/shop/api", "--previous"]] {
        let ran = place.run(&[&["logs", "--no-timestamps"], words].concat());
        assert_eq!(ran.out, "c starts\nc panics\n");
        assert!(ran.errors.contains("ago as failed"), "{}", ran.errors);
    }
}

#[test]
fn a_pipe_gets_times_and_both_streams_only_on_request() {
    let mut place = shop();
    let [a, c] = ["aaaaaaaa", "cccccccc"].map(|id| format!("shop_api.{id}{UUID_END}"));
    let ran = place.run(&["logs", "/shop/api"]);
    let expected = format!("{c} | c starts\n{a} | a starts\n{a} | a serves\n");
    assert_eq!((ran.out, ran.errors), (expected, String::new()));
    let ran = place.run(&["logs", "aaaaaaaa", "--both", "--timestamps", "-n2"]);
    let [warns, serves] = [7, 3].map(|ago| Moment(sample::NOW.0 - ago * 1000));
    assert_eq!(ran.out, format!("{warns} a warns\n{serves} a serves\n"));
}

#[test]
fn following_ends_when_the_token_is_refused() {
    for name in ["/shop/api", "aaaaaaaa"] {
        let mut place = shop();
        place.fake.on_sleep = Some(|fake, times| {
            assert!(times < 3, "the command still follows");
            fake.policy = &tepui_api::rights::DenyAll;
        });
        assert_eq!(place.run(&["logs", name, "--follow"]).code, 5);
    }
}

#[test]
fn commands_that_read_choose_an_instance_and_say_which() {
    let mut place = shop();
    let ran = place.run(&["ls", "/shop/api"]);
    assert_eq!(ran.code, 0, "{}", ran.errors);
    assert!(ran.errors.starts_with("Using aaaaaaaa"), "{}", ran.errors);
    let listed = place.run(&["tasks", "/shop/api", "--state=live", "-o", "name"]);
    let mut ids = Vec::from_iter(listed.out.lines().map(|id| &id[..10]));
    ids.sort_unstable();
    assert_eq!(ids, ["shop_api.a", "shop_api.b"]);
    assert_eq!(place.run(&["why", "cccccccc"]).code, 0);
    assert!(place.run(&["tasks", "/shop/api"]).out.contains(UUID_END));
    let table = on_terminal(place).run(&["tasks", "/shop/api"]).out;
    assert!(table.contains(" shop_api.cccccccc "), "{table}");
}

#[test]
fn kill_never_chooses() {
    for (name, killed) in [
        ("/shop/api", None),
        ("/shop", None),
        ("aaaa", None),
        ("cccccccc", None),
        ("bbbbbbbb", Some("shop_api.bbbbbbbb")),
        ("shop_api.aaaaaaaa", Some("shop_api.aaaaaaaa")),
        ("/old/shop/api", Some("old_shop_api.dddddddd")),
    ] {
        let mut place = shop();
        let ran = place.run(&["kill", name, "--yes"]);
        let acts = place.fake.acts.concat();
        match killed {
            Some(id) => assert!(acts.contains(&format!("\"{id}-")), "{name}: {}", ran.errors),
            None => assert_eq!((ran.code, &*acts), (3, ""), "{name}"),
        }
    }
}
