use super::text::contains;
use super::value::{Field, Kind, Row, Value};
use crate::time::{DAY, Moment, clock_millis, parse_span};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The maximum length of a filter, in bytes.
const BYTES_MAX: usize = 2000;

/// The maximum number of terms in a filter.
const TERMS_MAX: usize = 32;

/// A parsed filter.
#[derive(Clone, Debug, Default)]
pub struct Query(Vec<Term>);

#[derive(Clone, Debug)]
struct Term {
    is_negated: bool,
    test: Test,
}

#[derive(Clone, Debug)]
enum Test {
    /// A word, and the fields in which it is searched.
    Word(String, Vec<&'static str>),
    Contains(&'static str, Vec<String>),
    Equals(&'static str, Vec<String>),
    Compare(&'static str, Comparison, f64),
    Since(&'static str, Moment),
    Until(&'static str, Moment),
}

#[derive(Clone, Copy, Debug)]
enum Comparison {
    Less,
    LessOrEqual,
    More,
    MoreOrEqual,
    Equal,
}

/// Why a filter is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "FilterProblem"))]
pub struct Problem {
    /// The full text of the filter that contains the invalid term.
    pub filter: String,
    /// The byte range of the invalid term in `filter`.
    pub from: usize,
    pub to: usize,
    /// What is wrong with the term, and how to fix it.
    pub message: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = &self.filter[self.from..self.to];
        write!(f, "filter not understood at `{word}`: {}", self.message)
    }
}

impl std::error::Error for Problem {}

impl Query {
    /// Parses a filter for rows of type `R`.
    ///
    /// # Errors
    /// If a term names an unknown field, or its value is invalid for the field.
    pub fn parse<R: Row>(filter: &str, now: Moment) -> Result<Query, Problem> {
        let problem = |from, to, message| Problem {
            filter: filter.to_string(),
            from,
            to,
            message,
        };
        if filter.len() > BYTES_MAX {
            let message = format!(
                "a filter has at most {BYTES_MAX} bytes, this has {}",
                filter.len()
            );
            let filter = super::text::start(filter, 40).to_string();
            return Err(Problem {
                from: 0,
                to: filter.len(),
                filter,
                message,
            });
        }
        let mut terms = Vec::new();
        for (from, to) in words(filter) {
            let word = &filter[from..to];
            let is_negated = word.len() > 1 && word.starts_with('-');
            let term = if is_negated { &word[1..] } else { word };
            let test = test(term, R::FIELDS, now).map_err(|message| problem(from, to, message))?;
            terms.push(Term { is_negated, test });
            if terms.len() > TERMS_MAX {
                return Err(problem(
                    from,
                    to,
                    format!("a filter has at most {TERMS_MAX} terms"),
                ));
            }
        }
        Ok(Query(terms))
    }

    /// Speeds up word searches by removing the fields in which no row contains the word. `row` may
    /// be any row of the list.
    pub(super) fn prepare<R: Row>(&mut self, row: &R) {
        for term in &mut self.0 {
            if let Test::Word(word, fields) = &mut term.test {
                fields.retain(|field| !row.none_has(field, word));
            }
        }
    }

    #[must_use]
    pub fn matches<R: Row>(&self, row: &R) -> bool {
        self.0
            .iter()
            .all(|term| term.test.matches(row) != term.is_negated)
    }
}

/// The byte ranges of a filter's words. Spaces inside quotes do not end a word.
fn words(filter: &str) -> Vec<(usize, usize)> {
    let mut words = Vec::new();
    let mut start = None;
    let mut is_quoted = false;
    for (at, c) in filter.char_indices() {
        if c.is_whitespace() && !is_quoted {
            words.extend(start.take().map(|start| (start, at)));
        } else {
            start = start.or(Some(at));
            is_quoted ^= c == '"';
        }
    }
    words.extend(start.map(|start| (start, filter.len())));
    words
}

fn test(word: &str, fields: &'static [Field], now: Moment) -> Result<Test, String> {
    let operator = word
        .find([':', '=', '<', '>'])
        .filter(|at| !word[..*at].contains('"'));
    let Some(at) = operator else {
        let searched = fields
            .iter()
            .filter(|field| field.searched)
            .map(|field| field.name)
            .collect();
        return Ok(Test::Word(word.replace('"', "").to_lowercase(), searched));
    };
    let (name, rest) = word.split_at(at);
    let signs = rest.len() - rest.trim_start_matches([':', '=', '<', '>']).len();
    let (sign, value) = rest.split_at(signs);
    let value = value.replace('"', "").to_lowercase();
    let name = name.to_lowercase();
    if value.is_empty() {
        return Err(format!("a value is missing after `{sign}`"));
    }
    if name == "since" || name == "until" {
        let field = fields
            .iter()
            .find(|field| field.kind == Kind::Time)
            .ok_or("this list has no times")?;
        let at =
            moment(&value, now).ok_or("write a time as `1h`, `14:05` or `2026-12-17T14:05Z`")?;
        return Ok(match &*name {
            "since" => Test::Since(field.name, at),
            _ => Test::Until(field.name, at),
        });
    }
    let field = fields.iter().find(|field| field.name == name);
    let Some(field) = field else {
        return Err(unknown(&name, fields));
    };
    let comparison = match sign {
        "<" => Comparison::Less,
        "<=" => Comparison::LessOrEqual,
        ">" => Comparison::More,
        ">=" => Comparison::MoreOrEqual,
        ":" | "=" => Comparison::Equal,
        _ => return Err(format!("`{sign}` is not a comparison: use : = < <= > >=")),
    };
    match field.kind {
        Kind::Number | Kind::Size => {
            let number = number(&value, field.kind);
            let number = number.ok_or_else(|| format!("`{value}` is not a number"))?;
            Ok(Test::Compare(field.name, comparison, number))
        }
        Kind::Time => Err("compare times with `since:` and `until:`".to_string()),
        Kind::Text if sign == ":" => Ok(Test::Contains(field.name, choices(&value))),
        Kind::Text if sign == "=" => Ok(Test::Equals(field.name, choices(&value))),
        Kind::Text => Err(format!("`{name}` is a string: use `{name}:{value}`")),
    }
}

fn choices(value: &str) -> Vec<String> {
    let choices = value.split(',').filter(|choice| !choice.is_empty());
    choices.map(str::to_string).collect()
}

/// Builds the error message for an unknown field, and suggests the most similar valid field.
pub(super) fn unknown(name: &str, fields: &[Field]) -> String {
    let near = fields
        .iter()
        .map(|field| (strsim::levenshtein(name, field.name), field.name));
    match near.min() {
        Some((distance, near)) if distance <= 2 => {
            format!("there is no field `{name}`; did you mean `{near}`?")
        }
        _ => {
            let names: Vec<&str> = fields.iter().map(|field| field.name).collect();
            format!(
                "there is no field `{name}`; fields are {}",
                names.join(", ")
            )
        }
    }
}

fn number(value: &str, kind: Kind) -> Option<f64> {
    let (digits, factor) = match value.trim_end_matches("ib").trim_end_matches('b') {
        text if kind == Kind::Number => (text, 1.0),
        text => match text.chars().next_back()? {
            'm' => (&text[..text.len() - 1], 1.0),
            'g' => (&text[..text.len() - 1], 1024.0),
            't' => (&text[..text.len() - 1], 1024.0 * 1024.0),
            _ => (text, 1.0),
        },
    };
    let number: f64 = digits.parse().ok()?;
    number.is_finite().then_some(number * factor)
}

/// Parses a past time: a duration ago, a time of day, or a date.
fn moment(value: &str, now: Moment) -> Option<Moment> {
    if let Some(span) = parse_span(value) {
        return Some(Moment(now.0.saturating_sub(span)));
    }
    if let Some(clock) = clock_millis(value) {
        let today = now.0 / DAY * DAY;
        // A time of day in the future means yesterday.
        let at = today + clock;
        return Some(Moment(if at > now.0 {
            at.saturating_sub(DAY)
        } else {
            at
        }));
    }
    Moment::parse(&value.to_uppercase())
}

impl Test {
    fn matches<R: Row>(&self, row: &R) -> bool {
        match self {
            Test::Word(word, fields) => {
                let holds = |field: &&str| holds(row.value(field), &|text| contains(text, word));
                fields.iter().any(holds)
            }
            Test::Contains(field, parts) => {
                let value = row.value(field);
                parts.iter().any(|part| match value {
                    // States match exactly, not by substring: `state:gone` does not match
                    // `gone-by-operator`.
                    Value::Names(names) => names.iter().any(|name| name.eq_ignore_ascii_case(part)),
                    value => holds(value, &|text| contains(text, part)) || is_pair(value, part),
                })
            }
            Test::Equals(field, wholes) => {
                let value = row.value(field);
                let equals = |whole: &String| {
                    holds(value, &|text| text.eq_ignore_ascii_case(whole)) || is_pair(value, whole)
                };
                wholes.iter().any(equals)
            }
            Test::Compare(field, comparison, number) => match row.value(field) {
                Value::Number(value) => match comparison {
                    Comparison::Less => value < *number,
                    Comparison::LessOrEqual => value <= *number,
                    Comparison::More => value > *number,
                    Comparison::MoreOrEqual => value >= *number,
                    Comparison::Equal => value == *number,
                },
                _ => false,
            },
            Test::Since(field, since) => {
                matches!(row.value(field), Value::Time(at) if at >= *since)
            }
            Test::Until(field, until) => {
                matches!(row.value(field), Value::Time(at) if at <= *until)
            }
        }
    }
}

/// Whether any string in the value passes the test.
fn holds(value: Value<'_>, test: &dyn Fn(&str) -> bool) -> bool {
    match value {
        Value::Nothing | Value::Number(_) | Value::Time(_) => false,
        Value::Text(text) => test(text),
        Value::Either(first, second) => test(first) || test(second),
        Value::Names(names) => names.iter().any(|name| test(name)),
        Value::Texts(texts) => texts.iter().any(|text| test(text)),
        Value::Pairs(pairs) => pairs.iter().any(|(key, value)| test(key) || test(value)),
        Value::Ports(ports) => ports
            .iter()
            .any(|port| digits(port.number, &mut [0; 5], test) || test(&port.name)),
    }
}

/// Applies `test` to a number formatted in decimal. It does not allocate, because it runs for every
/// task.
fn digits(mut number: u16, buffer: &mut [u8; 5], test: &dyn Fn(&str) -> bool) -> bool {
    let mut start = buffer.len();
    while start == buffer.len() || number > 0 {
        start -= 1;
        buffer[start] = b'0' + (number % 10) as u8;
        number /= 10;
    }
    std::str::from_utf8(&buffer[start..]).is_ok_and(test)
}

/// Whether the value contains the pair `key=value`.
fn is_pair(value: Value<'_>, pair: &str) -> bool {
    let (Value::Pairs(pairs), Some((key, value))) = (value, pair.split_once('=')) else {
        return false;
    };
    let same = |pair: &(_, _)| {
        let (k, v): (&std::sync::Arc<str>, &std::sync::Arc<str>) = (&pair.0, &pair.1);
        k.eq_ignore_ascii_case(key) && v.eq_ignore_ascii_case(value)
    };
    pairs.iter().any(same)
}
