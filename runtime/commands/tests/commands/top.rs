//! Tests `tepui top` by checking the screen after key presses.

use crate::world::Place;
use std::collections::VecDeque;
use tepui_api::sample::Size;
use tepui_commands::Screen;

/// The screen after these keys, without colours.
fn screen(size: Size, keys: &[&str]) -> (u8, String) {
    let mut place = Place::new(size);
    place.screen = Some(Screen {
        columns: 100,
        rows: 16,
    });
    let keys = keys.iter().copied().chain(["q"]);
    place.fake.keys = Some(
        keys.map(|keys| keys.as_bytes().to_vec())
            .collect::<VecDeque<_>>(),
    );
    let ran = place.run(&["top"]);
    assert_eq!(ran.errors, "");
    assert!(
        ran.out.ends_with("\x1b[?25h\x1b[?1049l"),
        "the terminal is usable again"
    );
    let drawn = ran.out.rsplit("\x1b[H").next().unwrap_or_default();
    let drawn = drawn
        .replace("\x1b[K", "")
        .replace('\r', "")
        .replace("\x1b[7m", "> ");
    (
        ran.code,
        drawn
            .replace("\x1b[0m", "")
            .replace("\x1b[?25h\x1b[?1049l", ""),
    )
}

#[test]
fn keys_move_through_lists() {
    let (code, first) = screen(Size::Small, &[]);
    assert_eq!(code, 0);
    assert_eq!(first.lines().count(), 16, "{first}");
    assert!(first.contains("tasks (300): all"), "{first}");
    let (_, agents) = screen(Size::Small, &["g", "a", "jj"]);
    assert!(agents.contains("> in-use    agent-0003"), "{agents}");
    let (_, one) = screen(Size::Small, &["ga", "\r"]);
    assert!(one.contains("agent-0001: in-use for"), "{one}");
    let (_, back) = screen(Size::Small, &["ga", "\r", "\x1b"]);
    assert!(back.contains("> in-use    agent-0001"), "{back}");
}

#[test]
fn filters_and_output_have_keys() {
    let (_, failed) = screen(Size::Small, &["/state:failed\r"]);
    assert!(failed.contains("): state:failed"), "{failed}");
    let (_, wrong) = screen(Size::Small, &["/colour:red\r"]);
    assert!(wrong.contains("there is no field `colour`"), "{wrong}");
    let (_, output) = screen(Size::Small, &["/cart.206\r", "l"]);
    assert!(output.contains("listening on 31007"), "{output}");
    assert_eq!(screen(Size::Small, &["\x03"]).0, 130);
}

#[test]
fn hostile_names_stay_in_their_lines() {
    for keys in [&["gt"][..], &["ga"]] {
        let (_, drawn) = screen(Size::Hostile, keys);
        assert_eq!(drawn.lines().count(), 16, "{keys:?}");
        assert!(!drawn.contains('\x1b'), "{keys:?}");
    }
}
