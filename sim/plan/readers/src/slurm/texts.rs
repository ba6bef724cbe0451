//! Parses Slurm's notations: ranges of hosts, arrays, GRES and TRES.

use tepui_plan::input::size::parse_mib;

/// The most hosts in one expression, and the most jobs in one array.
const RANGE_MAX: usize = 1_000_000;

/// The longest name of a host.
const NAME_BYTES_MAX: usize = 255;

/// Splits at the commas that are not in brackets.
fn parts(text: &str) -> impl Iterator<Item = &str> {
    let mut depth = 0;
    text.split(move |letter| {
        depth += i32::from("[(".contains(letter)) - i32::from("])".contains(letter));
        letter == ',' && depth == 0
    })
}

pub(super) fn cut_off(text: &str) -> String {
    format!("'{text}' is invalid or cut off")
}

/// The first and the last number of `7` or `01-04`.
fn range(text: &str) -> Option<std::ops::RangeInclusive<u32>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.parse().ok()?..=last.parse().ok()?).filter(|range| !range.is_empty())
}

/// The hosts of an expression such as `n[01-04,07]x[1-2],login`.
pub(super) fn hosts(text: &str) -> Result<Vec<String>, String> {
    let mut all = Vec::new();
    for part in parts(text) {
        let mut pieces = part.split('[');
        let mut names = vec![pieces.next().unwrap_or_default().to_owned()];
        for piece in pieces {
            let (ranges, suffix) = piece.split_once(']').ok_or_else(|| cut_off(text))?;
            let mut longer = Vec::new();
            for name in &names {
                for written in ranges.split(',') {
                    let width = written.find('-').unwrap_or(written.len());
                    for number in range(written).ok_or_else(|| cut_off(text))? {
                        let bytes = name.len() + width + suffix.len();
                        if all.len() + longer.len() >= RANGE_MAX || bytes > NAME_BYTES_MAX {
                            return Err(format!(
                                "'{text:.60}' is over the limit of {RANGE_MAX} hosts, or of \
                                 {NAME_BYTES_MAX} bytes for a name"
                            ));
                        }
                        longer.push(format!("{name}{number:0width$}{suffix}"));
                    }
                }
            }
            names = longer;
        }
        if part.is_empty() || names[0].contains([']', '+', ' ']) {
            return Err(cut_off(text));
        }
        all.extend(names);
    }
    Ok(all)
}

/// The marker that Slurm puts at the end of a list of array indexes that it has truncated.
pub(super) const CUT: &str = "...";

/// The number of jobs in an array such as `1-15:2,20%4`. If Slurm has truncated the list, this is a
/// lower bound.
pub(super) fn array_size(text: &str) -> Result<usize, String> {
    if let Some((listed, _)) = text.split_once(CUT) {
        // The last range is incomplete, but it has at least one job.
        return match listed.rsplit_once(',') {
            Some((complete, _)) => Ok(array_size(complete)? + 1),
            None => Ok(1),
        };
    }
    let size = |part: &str| {
        let (numbers, step) = part.split_once(':').unwrap_or((part, "1"));
        let numbers = range(numbers)?;
        let step = step.parse().ok()?;
        Some((numbers.end() - numbers.start()).checked_div(step)? as usize + 1)
    };
    let ranges = text.split('%').next().unwrap_or_default();
    match ranges.split(',').map(size).sum::<Option<usize>>() {
        Some(size) if size > RANGE_MAX => Err(format!("an array has at most {RANGE_MAX} jobs")),
        size => size.ok_or_else(|| cut_off(text)),
    }
}

pub(super) fn count(text: &str) -> Result<i64, String> {
    // sacct writes 2048 as `2K`.
    let (digits, factor) = text.strip_suffix('K').map_or((text, 1.0), |k| (k, 1024.0));
    let number = digits.parse::<f64>().ok().map(|number| number * factor);
    let number = number.filter(|number| (0.0..=1e9).contains(number));
    Ok(number.ok_or_else(|| cut_off(text))?.round() as i64)
}

pub(super) fn mib(text: &str) -> Result<i64, String> {
    let mib = parse_mib(text).filter(|mib| (0.0..=1e12).contains(mib));
    Ok(mib.ok_or_else(|| cut_off(text))?.round() as i64)
}

/// Returns the value of the resource `name` in a Slurm resource list such as `cpu=8,mem=32G`.
pub(super) fn tres<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut parts = text.split(',');
    parts.find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
}

/// A parsed Slurm GRES (generic resources) field: the GPUs, their models, and the other resources.
#[derive(Default)]
pub(super) struct Gres {
    pub(super) gpus: i64,
    pub(super) models: Vec<String>,
    /// The names of the resources other than GPUs.
    pub(super) others: Vec<String>,
}

/// Parses GRES such as `gpu:a100:4(S:0-1),mps:100`, or those among TRES: `cpu=8,gres/gpu=2`.
pub(super) fn gres(text: &str) -> Result<Gres, String> {
    let mut gres = Gres::default();
    let mut untyped = 0;
    let mut typed = 0;
    if text.ends_with(['+', '=', ',']) || text.matches('(').count() != text.matches(')').count() {
        return Err(cut_off(text));
    }
    let is_tres = tres(text, "cpu").is_some();
    for part in parts(text).filter(|part| !part.is_empty()) {
        let own = part.strip_prefix("gres/").or(part.strip_prefix("gres:"));
        // In a TRES list (Slurm's trackable resources), keep only generic resources, licenses and
        // burst buffers. The last two matter because a job also has to wait for them.
        if is_tres && own.is_none() && !part.starts_with("license/") && !part.starts_with("bb/") {
            continue;
        }
        let part = own.unwrap_or(part).replace(":(null)", "");
        let part = part.split('(').next().unwrap_or_default();
        let mut words: Vec<&str> = part.split([':', '=']).collect();
        // The last word is the count only if it is entirely a number, since a type such as `2080ti`
        // may begin with a digit. The default count is 1.
        let number = words[1..].last().and_then(|last| last.parse::<u32>().ok());
        words.truncate(words.len() - usize::from(number.is_some()));
        let number = i64::from(number.unwrap_or(1));
        match words[..] {
            ["gpu"] => untyped += number,
            ["gpu", model, ..] => {
                typed += number;
                gres.models.push(model.to_owned());
            }
            // These are usage measurements, not resources.
            ["gpumem" | "gpuutil", ..] => {}
            _ => gres.others.push(words[0].to_owned()),
        }
    }
    // TRES list each GPU twice, with and without its type, so the two counts must not be added.
    gres.gpus = if is_tres {
        untyped.max(typed)
    } else {
        untyped + typed
    };
    gres.models.dedup();
    Ok(gres)
}
