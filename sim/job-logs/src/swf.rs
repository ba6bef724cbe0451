//! Reads the Standard Workload Format: one job on each line, with 18 numbers, of which -1 means
//! "unknown". Lines that begin with `;` are the header or comments.

use flate2::read::MultiGzDecoder;
use serde::Serialize;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use tepui_documents::SyntaxError;

/// The largest log, after decompression.
const BYTES_MAX: u64 = 1 << 30;
/// How much of a file is checked before the rest is read.
const BEGINNING_BYTES: u64 = 1 << 20;
/// The longest time from the first submission to the last, and the longest run time.
const SPAN_MAX_S: u64 = 20 * 366 * 24 * 3600;
const FIELDS: usize = 18;
/// The status of a job that was cancelled, before or after its start.
const CANCELLED: i64 = 5;

/// One job of a log. All times are in seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    /// The job's number in the log.
    pub number: i64,
    /// When the job was submitted, counted from the first submission.
    pub submitted: u64,
    /// How long the job waited on the logged system.
    pub logged_wait: Option<u64>,
    /// How long the job runs. It is never more than the limit.
    pub runs: u64,
    /// How long the job ran on the logged system, which may have let it exceed its limit.
    pub logged_run: u64,
    /// The time limit that the user gave.
    pub limit: Option<u64>,
    /// The processors that the user requested, or else those that the job got.
    pub processors: u32,
    /// The user's number.
    pub user: i64,
}

/// How many jobs of a log are left out, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Skipped {
    /// Jobs without a submission time, a run time or processors, such as cancelled ones.
    pub incomplete: usize,
    /// Lines for the parts of suspended jobs, each of which is replayed as one job.
    pub partial: usize,
    /// Jobs with more processors than the cluster has, or than a gang can have.
    pub too_large: usize,
}

/// A log of jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Log {
    /// The jobs, in the order of their submission.
    pub jobs: Vec<Job>,
    /// The size of the logged system, from the header's `MaxProcs`, or else from `MaxNodes`.
    pub processors: Option<u32>,
    /// The jobs that are not in `jobs`.
    pub skipped: Skipped,
}

/// Why a log cannot be read.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum ReadError {
    #[error(transparent)]
    File(#[from] io::Error),
    #[error(transparent)]
    Encoding(#[from] SyntaxError),
    #[error("the log is larger than 1 GiB: split it")]
    TooLarge,
    #[error(
        "the first MiB has no line break. A log in the Standard Workload Format has one job on \
         each line"
    )]
    NoLines,
    #[error(
        "line {line} has {found} of the {FIELDS} fields of the Standard Workload Format. Separate \
         them by spaces, and begin comments with ';'"
    )]
    Fields { line: usize, found: usize },
    #[error("line {line}, field {field}: '{text}' is not a number. Use -1 for an unknown value")]
    Number {
        line: usize,
        field: usize,
        text: String,
    },
    #[error("job {0} runs or is submitted after more than 20 years. Times must be in seconds")]
    TooLate(i64),
    #[error("the log has no job with a submission time, a run time and processors")]
    Empty,
}

impl Log {
    /// Reads a file, which may be compressed with gzip.
    ///
    /// # Errors
    /// If the file cannot be read, or is not a log with at least one complete job.
    pub fn read(path: &Path) -> Result<Log, ReadError> {
        Log::from_reader(File::open(path)?)
    }

    pub(crate) fn from_reader(mut reader: impl Read) -> Result<Log, ReadError> {
        let mut magic = Vec::new();
        reader.by_ref().take(2).read_to_end(&mut magic)?;
        let mut whole = magic.as_slice().chain(reader);
        let bytes = if magic == [0x1f, 0x8b] {
            read_bounded(&mut MultiGzDecoder::new(whole))?
        } else {
            read_bounded(&mut whole)?
        };
        Log::parse(&decode(&bytes)?)
    }

    pub(crate) fn parse(text: &str) -> Result<Log, ReadError> {
        let mut log = Log::default();
        let mut nodes = None;
        let mut suspended = Suspended::default();
        let text = text.replace("\r\n", "\n");
        for (index, line) in text.split(['\n', '\r']).enumerate() {
            let (data, comment) = line.split_once(';').unwrap_or((line, ""));
            if !data.trim().is_empty() {
                let fields = fields(data, index + 1)?;
                if suspended.absorb(&fields) {
                    log.skipped.partial += 1;
                } else {
                    log.add(&fields);
                }
            } else if let Some((key, value)) = comment.split_once(':') {
                let first_word = value.split_whitespace().next();
                let number = first_word.and_then(|word| word.parse().ok());
                match key.trim().to_ascii_lowercase().as_str() {
                    "maxprocs" => log.processors = number,
                    "maxnodes" => nodes = number,
                    _ => {}
                }
            }
        }
        for fields in suspended.without_summary() {
            log.skipped.partial -= 1;
            log.add(fields);
        }
        log.processors = log.processors.or(nodes);
        log.jobs.sort_by_key(|job| job.submitted);
        let first = log.jobs.first().ok_or(ReadError::Empty)?.submitted;
        for job in &mut log.jobs {
            job.submitted -= first;
            if job.submitted > SPAN_MAX_S || job.runs > SPAN_MAX_S {
                return Err(ReadError::TooLate(job.number));
            }
        }
        Ok(log)
    }

    fn add(&mut self, fields: &[i64; FIELDS]) {
        // The format's description counts fields from 1.
        let field = |number: usize| fields[number - 1];
        let known = |number: usize| u64::try_from(field(number)).ok();
        let positive = |number: usize| known(number).filter(|value| *value > 0);
        // A run time of 0 stands for less than a second, unless the job was cancelled.
        let runs = match known(4) {
            Some(0) if field(11) == CANCELLED => None,
            runs => runs.map(|runs| runs.max(1)),
        };
        let processors = positive(8).or(positive(5));
        let (Some(submitted), Some(runs), Some(processors)) = (known(2), runs, processors) else {
            self.skipped.incomplete += 1;
            return;
        };
        let limit = positive(9);
        self.jobs.push(Job {
            number: field(1),
            submitted,
            logged_wait: known(3),
            runs: runs.min(limit.unwrap_or(u64::MAX)),
            logged_run: runs,
            limit,
            processors: u32::try_from(processors).unwrap_or(u32::MAX),
            user: field(12),
        });
    }

    /// Leaves out the jobs that need more than this many processors.
    pub fn skip_larger_than(&mut self, processors: u32) {
        let before = self.jobs.len();
        self.jobs.retain(|job| job.processors <= processors);
        self.skipped.too_large += before - self.jobs.len();
    }
}

/// Joins the parts of suspended jobs. Depending on its header `Preemption`, a log has only the
/// parts, or also a line that summarises them.
#[derive(Default)]
struct Suspended {
    /// For each job number, the first part with the run time of all parts.
    joined: BTreeMap<i64, [i64; FIELDS]>,
    /// The numbers of the lines that describe whole jobs.
    whole: BTreeSet<i64>,
}

impl Suspended {
    /// Notes a line, and returns whether it is a part.
    fn absorb(&mut self, fields: &[i64; FIELDS]) -> bool {
        const RUN_TIME: usize = 3;
        const STATUS: usize = 10;
        let number = fields[0];
        if !matches!(fields[STATUS], 2..=4) {
            self.whole.insert(number);
            return false;
        }
        let add = |first: &mut [i64; FIELDS]| {
            first[RUN_TIME] = first[RUN_TIME].saturating_add(fields[RUN_TIME].max(0));
        };
        self.joined.entry(number).and_modify(add).or_insert(*fields);
        true
    }

    fn without_summary(&self) -> impl Iterator<Item = &[i64; FIELDS]> {
        let all = self.joined.values();
        all.filter(|fields| !self.whole.contains(&fields[0]))
    }
}

fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, SyntaxError> {
    match tepui_documents::text(bytes) {
        // Headers have names of people, in any encoding. Jobs have only digits.
        Err(SyntaxError::NotUtf8 { .. }) => Ok(String::from_utf8_lossy(bytes)),
        other => other,
    }
}

/// Fails if no file with this beginning is a log.
fn check_beginning(bytes: &[u8]) -> Result<(), ReadError> {
    let text = match decode(bytes) {
        // The beginning may end inside a character.
        Err(SyntaxError::DamagedUtf16) => return Ok(()),
        other => other?,
    };
    let (lines, _) = text.rsplit_once(['\n', '\r']).ok_or(ReadError::NoLines)?;
    match Log::parse(lines) {
        Err(error @ (ReadError::Fields { .. } | ReadError::Number { .. })) => Err(error),
        _ => Ok(()),
    }
}

fn read_bounded(reader: &mut dyn Read) -> Result<Vec<u8>, ReadError> {
    let mut bytes = Vec::new();
    reader.take(BEGINNING_BYTES).read_to_end(&mut bytes)?;
    if bytes.len() as u64 == BEGINNING_BYTES {
        check_beginning(&bytes)?;
        let rest = BYTES_MAX + 1 - BEGINNING_BYTES;
        reader.take(rest).read_to_end(&mut bytes)?;
    }
    if bytes.len() as u64 > BYTES_MAX {
        return Err(ReadError::TooLarge);
    }
    Ok(bytes)
}

/// The numbers of one job. Fractions, which logs have for average CPU times, are cut off.
fn fields(data: &str, line: usize) -> Result<[i64; FIELDS], ReadError> {
    let words: Vec<&str> = data.split_whitespace().collect();
    if words.len() < FIELDS {
        let found = words.len();
        return Err(ReadError::Fields { line, found });
    }
    let mut fields = [0; FIELDS];
    for (index, field) in fields.iter_mut().enumerate() {
        match words[index].parse::<f64>() {
            Ok(number) if number.is_finite() => *field = number as i64,
            _ => {
                return Err(ReadError::Number {
                    line,
                    field: index + 1,
                    text: words[index].chars().take(40).collect(),
                });
            }
        }
    }
    Ok(fields)
}
