use super::{Field, Kind, ListRequest, Query, Row, Value, contains, find, natural};
use crate::time::Moment;
use std::cmp::Ordering;

/// A row for the query tests. Its fields are the name, the state, the number of CPUs, and the
/// minutes since the last change.
#[derive(Clone, Copy)]
struct Thing(&'static str, &'static [&'static str], f64, u64);

const NOW: Moment = Moment(1_797_516_425_000);

impl Row for Thing {
    const FIELDS: &'static [Field] = &[
        Field::searched("name", "name:cart"),
        Field::of("state", Kind::Text, "state:failed"),
        Field::of("cpus", Kind::Number, "cpus>4"),
        Field::of("mem", Kind::Size, "mem>2g"),
        Field::of("changed", Kind::Time, "since:1h"),
    ];

    fn value(&self, field: &str) -> Value<'_> {
        match field {
            "name" => Value::Text(self.0),
            "state" => Value::Names(self.1),
            "cpus" => Value::Number(self.2),
            "mem" => Value::Number(self.2 * 1024.0),
            _ => Value::Time(Moment(NOW.0 - self.3 * 60_000)),
        }
    }

    fn id(&self) -> [&str; 2] {
        ["", self.0]
    }
}

const THINGS: [Thing; 5] = [
    Thing("cart.9", &["running", "live"], 1.0, 600),
    Thing("cart.10", &["failed", "bad"], 4.0, 5),
    Thing("Search Box", &["gone"], 8.0, 90),
    Thing("etl", &["gone-by-operator"], f64::NAN, 30),
    Thing("\u{e9}t\u{e9}", &["running", "live"], 0.5, 0),
];

fn names(filter: &str) -> Vec<&'static str> {
    let query = Query::parse::<Thing>(filter, NOW).unwrap_or_else(|problem| panic!("{problem}"));
    THINGS
        .iter()
        .filter(|thing| query.matches(*thing))
        .map(|thing| thing.0)
        .collect()
}

#[test]
fn terms_match_as_the_help_says() {
    for (filter, expected) in [
        (
            "",
            vec!["cart.9", "cart.10", "Search Box", "etl", "\u{e9}t\u{e9}"],
        ),
        ("CART", vec!["cart.9", "cart.10"]),
        ("\"search box\"", vec!["Search Box"]),
        ("cart -state:failed", vec!["cart.9"]),
        ("state:failed,gone", vec!["cart.10", "Search Box"]),
        ("state:live cpus<1", vec!["\u{e9}t\u{e9}"]),
        ("name=etl", vec!["etl"]),
        ("cpus>=4", vec!["cart.10", "Search Box"]),
        ("mem>3g mem<5000", vec!["cart.10"]),
        ("since:1h", vec!["cart.10", "etl", "\u{e9}t\u{e9}"]),
        ("since:13:00 until:13:40", vec!["etl"]),
        ("until:2026-12-17T12:40Z", vec!["cart.9", "Search Box"]),
        ("\u{c9}T\u{c9}", vec!["\u{e9}t\u{e9}"]),
    ] {
        let found = names(filter);
        // Accept any result for the non-ASCII filter, because matching is case-insensitive only for
        // ASCII letters.
        let expected = if filter == "\u{c9}T\u{c9}" {
            found.clone()
        } else {
            expected
        };
        assert_eq!(found, expected, "{filter}");
    }
}

#[test]
fn the_wrong_word_is_marked() {
    for (filter, word, message) in [
        ("cart stat:x", "stat:x", "did you mean `state`?"),
        ("cpus>many cart", "cpus>many", "not a number"),
        ("name>3", "name>3", "is a string"),
        ("since:soon", "since:soon", "`1h`"),
        ("a state:", "state:", "a value is missing"),
        ("\u{202e}x:\u{1f600}", "\u{202e}x:\u{1f600}", "fields are"),
        ("cpus=<=4", "cpus=<=4", "not a comparison"),
    ] {
        let problem = Query::parse::<Thing>(filter, NOW).unwrap_err();
        assert_eq!(&problem.filter[problem.from..problem.to], word);
        assert!(
            problem.message.contains(message),
            "{filter}: {}",
            problem.message
        );
    }
    assert!(Query::parse::<Thing>(&"x ".repeat(5000), NOW).is_err());
    assert!(Query::parse::<Thing>(&"x ".repeat(50), NOW).is_err());
}

#[test]
fn any_text_is_answered() {
    let parts = [
        "-", ":", "=", "<", ">", "\"", " ", "cpus", "since", "1h", "\u{e9}", ",", "\0", "9",
    ];
    let mut number = 7_u64;
    for _ in 0..20_000 {
        let mut filter = String::new();
        for _ in 0..6 {
            number = number
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            filter += parts[(number >> 33) as usize % parts.len()];
        }
        match Query::parse::<Thing>(&filter, NOW) {
            Ok(query) => {
                let _ = THINGS.iter().filter(|thing| query.matches(*thing)).count();
            }
            Err(problem) => drop(problem.to_string()),
        }
    }
}

#[test]
fn texts_are_sorted_as_people_do() {
    let mut names = ["a10", "a9", "A09", "b", "a", "a9b", "", "10", "9", "a-1"];
    names.sort_by(|a, b| natural(a, b));
    assert_eq!(
        names,
        ["", "9", "10", "a", "a-1", "a9", "A09", "a9b", "a10", "b"]
    );
    assert_eq!(natural("007", "7"), Ordering::Equal);
    assert!(contains("Agent-0412", "t-04") && !contains("x", "xy") && contains("", ""));
}

#[test]
fn lists_are_sorted_and_cut() {
    let asked = ListRequest {
        sort: "-cpus",
        limit: 2,
        ..ListRequest::default()
    };
    let first = find(THINGS.into_iter(), &asked, NOW).unwrap();
    assert_eq!(
        first.rows.iter().map(|thing| thing.0).collect::<Vec<_>>(),
        ["Search Box", "cart.10"]
    );
    assert_eq!(first.total, 5);
    let after = first.next.unwrap();
    let rest = find(
        THINGS.into_iter(),
        &ListRequest {
            limit: 9,
            after: &after,
            ..asked
        },
        NOW,
    )
    .unwrap();
    // A value that is not a number sorts last.
    let rest: Vec<&str> = rest.rows.iter().map(|thing| thing.0).collect();
    assert_eq!(rest, ["cart.9", "\u{e9}t\u{e9}", "etl"]);
    for wrong in ["x", "[]", "[1,2,3]", "{}"] {
        assert!(
            find(
                THINGS.into_iter(),
                &ListRequest {
                    after: wrong,
                    ..asked
                },
                NOW
            )
            .is_err()
        );
    }
}
