use crate::failure::Failure;
use clap::{Args, ValueEnum};
use std::time::Duration;
use tepui_api::time::parse_span;

/// Parses a duration such as `90s`, `30m` or `2h`.
pub(crate) fn span(text: &str) -> Result<Duration, String> {
    match parse_span(text) {
        Some(millis) => Ok(Duration::from_millis(millis)),
        None => Err("write a time as 90s, 30m or 2h".to_string()),
    }
}

/// The output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    #[default]
    Table,
    /// A table with more columns.
    Wide,
    /// One JSON object per line.
    Json,
    /// Only names, for xargs.
    Name,
}

/// Flags that select the output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Args)]
#[command(next_help_heading = "Output")]
pub struct Output {
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
    /// Show more columns.
    #[arg(long)]
    wide: bool,
    /// The output format.
    #[arg(short = 'o', long = "output", value_name = "FORM", conflicts_with_all = ["json", "wide"])]
    form: Option<Format>,
}

impl Output {
    pub fn format(self) -> Format {
        match self {
            Output {
                form: Some(form), ..
            } => form,
            Output { json: true, .. } => Format::Json,
            Output { wide: true, .. } => Format::Wide,
            _ => Format::Table,
        }
    }

    pub fn is_json(self) -> bool {
        self.format() == Format::Json
    }
}

/// Flags of all lists.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "List")]
#[command(rename_all = "snake_case")]
pub struct Listing {
    /// A filter, with the same syntax as in the web UI, such as 'state:failed cpus>4 -role:web'.
    #[arg(short, long, value_name = "FILTER", allow_hyphen_values = true)]
    pub query: Option<String>,
    /// Sort by this field. Prefix it with - for descending order, as in --sort=-cpus.
    #[arg(long, value_name = "FIELD", allow_hyphen_values = true)]
    pub sort: Option<String>,
    /// Show at most this many rows [default: 100 on a terminal, all in a pipe].
    #[arg(long, value_name = "COUNT")]
    pub limit: Option<usize>,
    /// Refresh the list whenever it changes. In a pipe, print only the changed rows.
    #[arg(short, long)]
    pub watch: bool,
    /// Wait until this condition is met, such as 'state:running count>=3'. Without a count, one
    /// match is enough.
    #[arg(long, value_name = "CONDITION", conflicts_with = "watch")]
    pub until: Option<String>,
    /// Stop waiting or watching after this time and exit with code 124.
    #[arg(long, value_name = "TIME", value_parser = span)]
    pub timeout: Option<Duration>,
    #[command(flatten)]
    pub output: Output,
}

/// The text of a list's filter, built up term by term from the command's arguments and flags.
#[derive(Clone, Debug, Default)]
pub struct Terms(String);

impl Terms {
    /// Starts with the filter terms from the command line.
    pub fn of(words: &[String], listing: &Listing) -> Terms {
        let mut terms = Terms(words.join(" "));
        if let Some(query) = &listing.query {
            terms.push(query);
        }
        terms
    }

    fn push(&mut self, term: &str) {
        if !self.0.is_empty() {
            self.0.push(' ');
        }
        self.0.push_str(term);
    }

    /// Adds a term for a flag, if it was given. `sign` is `:` for a substring match, or `=` for an
    /// exact match.
    pub fn with(mut self, field: &str, sign: char, value: Option<&String>) -> Terms {
        if let Some(value) = value {
            // Quote the value if it contains spaces. Otherwise leave it unquoted, so that commas
            // can separate several values.
            let is_plain = !value.contains([' ', '\t', '"']) && !value.is_empty();
            let term = if is_plain {
                format!("{field}{sign}{value}")
            } else {
                term(field, sign, value)
            };
            self.push(&term);
        }
        self
    }

    pub fn text(&self) -> &str {
        &self.0
    }
}

/// Builds a filter term for this value. Quotes are dropped, because filters cannot contain them.
pub fn term(field: &str, sign: char, value: &str) -> String {
    format!("{field}{sign}\"{}\"", value.replace('"', ""))
}

/// The number of matches that a wait requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Count {
    sign: Sign,
    number: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sign {
    Equal,
    Less,
    LessOrEqual,
    More,
    MoreOrEqual,
}

impl Count {
    /// Whether `total`, the number of matching rows, satisfies this condition.
    pub fn holds(self, total: usize) -> bool {
        match self.sign {
            Sign::Equal => total == self.number,
            Sign::Less => total < self.number,
            Sign::LessOrEqual => total <= self.number,
            Sign::More => total > self.number,
            Sign::MoreOrEqual => total >= self.number,
        }
    }

    fn parse(term: &str) -> Option<Count> {
        let signs = [
            (">=", Sign::MoreOrEqual),
            ("<=", Sign::LessOrEqual),
            (">", Sign::More),
            ("<", Sign::Less),
            ("=", Sign::Equal),
            (":", Sign::Equal),
        ];
        let found = signs.iter().find(|(text, _)| term.starts_with(text))?;
        let number = term[found.0.len()..].parse().ok()?;
        Some(Count {
            sign: found.1,
            number,
        })
    }
}

/// Splits the condition of a wait into a filter and a count.
pub fn condition(text: &str) -> Result<(String, Count), Failure> {
    let mut count = Count {
        sign: Sign::MoreOrEqual,
        number: 1,
    };
    let mut filter = Vec::new();
    for term in text.split_whitespace() {
        match term.strip_prefix("count") {
            Some(rest) if rest.starts_with([':', '=', '<', '>']) => {
                let wrong = || Failure::usage(format!("write a count as count>=3, not {term}"));
                count = Count::parse(rest).ok_or_else(wrong)?;
            }
            _ => filter.push(term),
        }
    }
    Ok((filter.join(" "), count))
}

#[cfg(test)]
mod tests {
    use super::{Listing, Terms, condition};

    #[test]
    fn a_condition_has_a_filter_and_a_count() {
        let parsed = |text| condition(text).expect("it is valid");
        let (filter, count) = parsed("state:running count>=3 role:web");
        assert_eq!(filter, "state:running role:web");
        assert!(!count.holds(2) && count.holds(3));
        let (filter, count) = parsed("state:failed");
        assert_eq!(filter, "state:failed");
        assert!(!count.holds(0) && count.holds(9));
        assert!(parsed("count=0").1.holds(0));
        assert!(parsed("count<2").1.holds(1));
        assert!(condition("count>many").is_err());
        // A word that merely starts with `count` is an ordinary filter term.
        assert_eq!(parsed("country").0, "country");
    }

    #[test]
    fn flags_become_terms() {
        let value = |text: &str| text.to_string();
        let terms = Terms::of(&[value("cart")], &Listing::default())
            .with("state", ':', Some(&value("failed,error")))
            .with("role", '=', None)
            .with("agent", ':', Some(&value("two words")));
        assert_eq!(terms.text(), "cart state:failed,error agent:\"two words\"");
    }
}
