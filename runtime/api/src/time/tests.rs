use super::{DAY, Moment, parse_span, span};

#[test]
fn moments_are_written_and_read() {
    let cases = [
        (0, "1970-01-01T00:00:00Z"),
        (951_782_400_000, "2000-02-29T00:00:00Z"),
        (1_797_516_401_052, "2026-12-17T14:06:41.052Z"),
        (4_107_542_399_000, "2100-02-28T23:59:59Z"),
        (u64::MAX, "9999-12-31T23:59:59.999Z"),
    ];
    for (millis, text) in cases {
        assert_eq!(Moment(millis).to_string(), text);
        assert_eq!(Moment::parse(text), Some(Moment(millis.min(super::LAST))));
    }
    for day in 0..80_000 {
        let moment = Moment(day * DAY);
        assert_eq!(Moment::parse(&moment.to_string()), Some(moment));
    }
    assert_eq!(
        Moment::parse("2026-12-17T14:06Z").unwrap().clock(),
        "14:06:00"
    );
    for wrong in [
        "",
        "2026",
        "2026-13-01",
        "2026-12-17T25:00Z",
        "1969-01-01",
        "x-y-z",
    ] {
        assert_eq!(Moment::parse(wrong), None, "{wrong}");
    }
}

#[test]
fn near_moments_need_less_text() {
    let at = |text| Moment::parse(text).unwrap();
    let now = at("2026-12-17T14:06Z");
    assert_eq!(at("2026-12-17T09:01Z").near(now), "09:01");
    assert_eq!(at("2026-12-09T09:01Z").near(now), "9 Dec 09:01");
    assert_eq!(at("2025-12-09T09:01Z").near(now), "9 Dec 2025");
}

#[test]
fn spans_are_written_and_read() {
    let cases = [
        ("40s", "40 s"),
        ("90m", "1 h"),
        ("47h", "47 h"),
        ("2w", "14 days"),
        ("0s", "0 s"),
    ];
    for (text, shown) in cases {
        assert_eq!(span(parse_span(text).unwrap()), shown);
    }
    assert_eq!(parse_span("5"), None);
    assert_eq!(parse_span("h"), None);
}
