//! Reads the script of a submission.

use crate::failure::Failure;
use crate::session::Session;
use std::io::Read;
use std::path::Path;
use tepui_documents::SyntaxError;

/// Linux limits each variable to 128 KiB.
const BYTES_MAX: usize = 120 << 10;

const NOT_A_SCRIPT: &str =
    "Put programs into an image or onto a shared file system, and name them after --";

/// Reads the file at `path`, or standard input for `-`.
pub fn read(session: &mut Session<'_, '_>, path: &Path) -> Result<String, Failure> {
    let refused = |why: String| Failure::usage(format!("{}: {why}", path.display()));
    let source: Box<dyn Read> = if path == "-" {
        Box::new(std::io::stdin())
    } else {
        let advice = "To run a command, put -- before it";
        let file = std::fs::File::open(path);
        Box::new(file.map_err(|error| refused(format!("{error}. {advice}")))?)
    };
    let mut bytes = Vec::new();
    let read = source.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes);
    read.map_err(|error| refused(error.to_string()))?;
    let script = decode(&bytes).map_err(refused)?;
    if let Some(prefix) = directive_prefix(&script) {
        session.hint(format_args!(
            "The script's {prefix} lines are ignored. Use flags instead, such as --cpus, --time \
             and --array."
        ));
    }
    Ok(script)
}

/// Returns the script as UTF-8 with Unix line endings. A byte order mark or a carriage return
/// would break its `#!` line, with an error that names neither.
fn decode(bytes: &[u8]) -> Result<String, String> {
    let too_large = || {
        let most = BYTES_MAX >> 10;
        format!("a script may have at most {most} KiB. {NOT_A_SCRIPT}")
    };
    if bytes.len() > BYTES_MAX {
        return Err(too_large());
    }
    let script = match tepui_documents::text(bytes) {
        Ok(text) => with_unix_endings(&text),
        Err(error @ SyntaxError::ZeroBytes) => return Err(format!("{error}. {NOT_A_SCRIPT}")),
        Err(error) => return Err(error.to_string()),
    };
    // UTF-16 can grow when it is decoded.
    if script.len() > BYTES_MAX {
        return Err(too_large());
    }
    if script.trim().is_empty() {
        return Err("the script is empty".into());
    }
    Ok(script)
}

/// A carriage return alone ends a line only if the text has no line feed. Otherwise it is data.
fn with_unix_endings(text: &str) -> String {
    let ending = if text.contains('\n') { "\r\n" } else { "\r" };
    text.replace(ending, "\n")
}

/// Finds the comments in which other batch systems expect a job's resources.
fn directive_prefix(script: &str) -> Option<&'static str> {
    let is_used = |prefix: &&str| script.lines().any(|line| line.starts_with(*prefix));
    ["#SBATCH", "#PBS", "#BSUB"].into_iter().find(is_used)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_from_windows_becomes_a_unix_script() {
        let windows = "\u{feff}#!/bin/sh\r\necho grüße\r\n";
        let wide = Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes));
        for bytes in [windows.as_bytes(), wide.as_slice()] {
            assert_eq!(decode(bytes).unwrap(), "#!/bin/sh\necho grüße\n");
        }
    }

    #[test]
    fn a_carriage_return_ends_lines_only_in_a_script_without_line_feeds() {
        assert_eq!(decode(b"#!/bin/sh\rtrue\r").unwrap(), "#!/bin/sh\ntrue\n");
        assert_eq!(decode(b"tr -d '\r'\n").unwrap(), "tr -d '\r'\n");
    }

    #[test]
    fn a_refusal_names_its_cause() {
        let why = |bytes: &[u8]| decode(bytes).unwrap_err();
        assert!(why(b"true\necho gr\xfc\n").contains("line 2 is not UTF-8"));
        assert!(why(b"\x7fELF\x02\x01\x01\0\xff").contains(NOT_A_SCRIPT));
        assert!(why(b"\xef\xbb\xbf\r\n").contains("is empty"));
        assert!(why(&vec![b'#'; BYTES_MAX + 1]).contains("at most 120 KiB"));
    }

    #[test]
    fn directives_of_other_batch_systems_are_found() {
        let slurm = "#!/bin/sh\n#SBATCH --array=1-9\n";
        assert_eq!(directive_prefix(slurm), Some("#SBATCH"));
        assert_eq!(directive_prefix("echo '#SBATCH'\n"), None);
    }
}
