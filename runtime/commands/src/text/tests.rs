use super::*;
use tepui_api::model::Amounts;
use tepui_api::time::{DAY, HOUR, MINUTE, Moment, SECOND};

#[test]
fn control_characters_are_shown() {
    assert_eq!(plain("red\u{1b}[31m\n"), "red\u{241b}[31m\u{240a}");
    assert_eq!(plain("\u{202e}exe"), "\u{fffd}exe");
    assert_eq!(plain("na\u{ef}ve"), "na\u{ef}ve");
    assert_eq!(plain_line("a\tb\u{7}\r"), "a\tb\u{2407}");
}

#[test]
fn json_stays_equal_without_control_characters() {
    let json = "{\n\"a\":\"x\u{9b}31m\u{202e}\u{e0041}\"}";
    let line = json_line(json);
    assert_eq!(line, r#"{ "a":"x\u009b31m\u202e\udb40\udc41"}"#);
    let value = |text: &str| serde_json::from_str::<serde_json::Value>(text).expect("valid JSON");
    assert_eq!(value(json), value(&line));
}

#[test]
fn texts_are_cut_by_their_width() {
    assert_eq!(cut("agent-0412", 10), "agent-0412");
    assert_eq!(cut("agent-0412", 6), "agent\u{2026}");
    assert_eq!(cut("\u{1f600}\u{1f600}\u{1f600}", 4), "\u{1f600}\u{2026}");
    assert_eq!(cut("e\u{301}te\u{301}", 3), "e\u{301}te\u{301}");
    let marks = "\u{301}".repeat(100_000);
    assert!(
        cut(&marks, 10).len() < 1000,
        "marks have no width, but an end"
    );
}

#[test]
fn lines_are_broken_between_words() {
    assert_eq!(wrapped("a bc def g", 5), ["a bc", "def g"]);
    assert_eq!(wrapped("", 5), [""]);
    assert_eq!(wrapped("longer than", 5), ["longer", "than"]);
}

#[test]
fn amounts_are_short() {
    let texts = [0, 5, 250, 1000, 12_540, 150_900, -500].map(cpus);
    assert_eq!(texts, ["0", "0.005", "0.25", "1", "12.5", "150", "-0.5"]);
    let texts = [0, 512_000, 1_536_000, 60 * 1_024_000, 5 * 1_048_576_000].map(mib);
    assert_eq!(texts, ["0", "512M", "1.5G", "60G", "5T"]);
    assert_eq!([17, 4096, 3 << 20].map(bytes), ["17", "4K", "3M"]);
    assert_eq!(count(99_812), "99,812");
    let shares = [(0.0, 9.0), (0.01, 9.0), (8.99, 9.0), (9.0, 9.0), (1.0, 0.0)];
    let shares = shares.map(|(part, total)| percent(part, total));
    assert_eq!(shares, ["0 %", "<1 %", "99 %", "100 %", "-"]);
    let amounts = Amounts::new(1.0, 512.0, 0.0, 2.0);
    assert_eq!(resources(&amounts), "1 CPU, 2 GPUs, 512 MiB");
}

#[test]
fn times_are_short() {
    let ages = [40 * SECOND, 6 * MINUTE, 30 * HOUR, 12 * DAY].map(age);
    assert_eq!(ages, ["40s", "6m", "30h", "12d"]);
    let at = |text| Moment::parse(text).expect("it is valid");
    let now = at("2026-12-17T14:07:05Z");
    assert_eq!(day_clock(at("2026-12-17T14:06:41Z"), now), "14:06:41");
    assert_eq!(day_clock(at("2026-12-09T14:06:41Z"), now), "9 Dec 14:06:41");
    assert_eq!(
        day_clock(at("2025-12-09T14:06:41Z"), now),
        "9 Dec 2025 14:06:41"
    );
}
