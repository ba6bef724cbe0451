use super::{Escape, bytes, count, cpus, link, mib, percent, share};
use askama::filters::Escaper;

fn escaped(text: &str) -> String {
    let mut out = String::new();
    Escape.write_escaped_str(&mut out, text).unwrap();
    out
}

#[test]
fn texts_cannot_leave_their_place() {
    for (text, expected) in [
        ("plain \u{e9}\n", "plain \u{e9}\n"),
        (
            "<b a='1' c=\"2\">&",
            "&lt;b a=&#39;1&#39; c=&quot;2&quot;&gt;&amp;",
        ),
        ("a\0\u{1b}[31m\u{7f}", "a\u{2400}\u{241b}[31m\u{2421}"),
        ("\u{202e}gpj.exe\u{2069}", "\u{fffd}gpj.exe\u{fffd}"),
    ] {
        assert_eq!(escaped(text), expected);
    }
    let long = escaped(&"\u{1f600}".repeat(1000));
    assert!(long.ends_with("\u{1f600}\u{2026} (4000 bytes)"), "{long}");
    assert_eq!(escaped(&"\u{e9}".repeat(299)).chars().count(), 299);
}

#[test]
fn amounts_need_few_digits() {
    let shown = [
        (cpus(42_600), "42.6"),
        (cpus(0), "0"),
        (cpus(250), "0.25"),
        (cpus(5), "0.005"),
        (cpus(1_234_500), "1,234"),
        (cpus(-1500), "-1.5"),
        (mib(512_000), "512\u{a0}MiB"),
        (mib(1_536_000), "1.5\u{a0}GiB"),
        (mib(65_536_000), "64\u{a0}GiB"),
        (mib(i64::MAX), "8589935\u{a0}PiB"),
        (percent(0, 10), "0\u{a0}%"),
        (percent(1, 1000), "&lt;\u{a0}1\u{a0}%"),
        (percent(9999, 10_000), "99\u{a0}%"),
        (percent(10, 10), "100\u{a0}%"),
        (percent(1, 0), "-"),
        (share(0.12), "12\u{a0}%"),
        (share(f64::NAN), "0\u{a0}%"),
        (bytes(900), "900\u{a0}B"),
        (bytes(3 << 30), "3\u{a0}GiB"),
        (count(10_000), "10,000"),
    ];
    for (text, expected) in shown {
        assert_eq!(text.0, expected);
    }
}

#[test]
fn links_lead_where_they_say() {
    assert_eq!(
        link::task("f", "a/b?c#d %e").0,
        "/ui/tasks/f/a%2Fb%3Fc%23d%20%25e"
    );
    assert_eq!(link::role("web/shop").0, "/ui/roles/web%2Fshop");
    assert_eq!(link::list("tasks", "a:b c").0, "/ui/tasks?q=a:b%20c");
    assert_eq!(link::term("app", "two words"), "app=\"two words\"");
    for wrong in [
        "javascript:alert(1)",
        "data:x",
        "",
        "HTTP:/x",
        "http://a b",
        "http://a\"b",
    ] {
        assert!(link::outside(wrong).is_none(), "{wrong}");
    }
    assert_eq!(
        link::outside("https://a.example/?b&c").unwrap().0,
        "https://a.example/?b&amp;c"
    );
    assert_eq!(link::port("x/evil", 80).0, "#");
}
