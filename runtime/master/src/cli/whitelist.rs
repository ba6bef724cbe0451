//! `--whitelist`: reads the file, and passes its changes to the master.

use rustix::fs::{Mode, OFlags};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tepui_core_master::leading::Whitelist;
use tepui_core_master::{Input, MasterNode};
use tepui_process::cli::Failure;
use tepui_process::driver::Handle;

/// How often the master rereads the whitelist file.
const INTERVAL: Duration = Duration::from_secs(1);

/// The maximum size of the file, enough for 50,000 names of 80 characters.
const BYTES_MAX: u64 = 4 << 20;

/// The text of the file, or why it cannot be read.
type Contents = Result<String, String>;

/// Watches the whitelist file. This queues the initial list for the master, so call it before
/// agents can connect. A missing or invalid file is not an error, because another program may write
/// it later. Until then, no agent is offered.
pub(super) async fn watch(flag: Option<&OsStr>, node: &Handle<MasterNode>) -> Result<(), Failure> {
    let Some(path) = flag.and_then(path_of).map(Path::to_owned) else {
        return Ok(());
    };
    // Use the first read without waiting for a second one to confirm it: a partial list only
    // delays some offers.
    let first = read(&path);
    let hosts = report(&path, &first).unwrap_or_default();
    node.input(Input::Whitelist(hosts)).await;
    let node = node.clone();
    let mut reads = Reads::new(first);
    let follow = move || {
        loop {
            std::thread::sleep(INTERVAL);
            let hosts = reads.add(read(&path)).and_then(|new| report(&path, new));
            if hosts.is_some_and(|hosts| !node.input_blocking(Input::Whitelist(hosts))) {
                return;
            }
        }
    };
    let thread = std::thread::Builder::new().name(String::from("whitelist"));
    let failed = |error| Failure::run(format!("cannot start a thread for --whitelist: {error}"));
    thread.spawn(follow).map(drop).map_err(failed)
}

/// Returns the path of the file that `--whitelist` names, or `None` if the flag is empty or `*`,
/// which allows all agents.
fn path_of(flag: &OsStr) -> Option<&Path> {
    let flag = flag.as_bytes();
    let path = flag.trim_prefix(b"file://");
    (!matches!(path, b"" | b"*")).then(|| Path::new(OsStr::from_bytes(path)))
}

fn read(path: &Path) -> Contents {
    let text = || {
        // Without NONBLOCK, opening a named pipe would wait for a writer.
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
        if !file.metadata()?.is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        let mut bytes = Vec::new();
        if file.take(BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > BYTES_MAX {
            return Err(io::Error::other(format!("it has over {BYTES_MAX} bytes")));
        }
        tepui_documents::into_text(bytes).map_err(io::Error::other)
    };
    text().map_err(|error| error.to_string())
}

fn parse(text: &str) -> Whitelist {
    let lines = text.lines().map(str::trim);
    Arc::new(
        lines
            .filter(|line| !line.is_empty())
            .map(str::to_owned)
            .collect(),
    )
}

/// Logs that the file has changed, and returns the new whitelist if the contents could be used.
fn report(path: &Path, contents: &Contents) -> Option<Whitelist> {
    let path = path.display();
    let hosts = contents.as_deref().map(parse);
    match &hosts {
        Ok(hosts) if hosts.is_empty() => {
            tracing::warn!("--whitelist {path} is empty, so no agent is offered");
        }
        Ok(hosts) => tracing::info!(hosts = hosts.len(), "read --whitelist {path}"),
        Err(why) => tracing::warn!(
            "cannot read --whitelist {path}: {why}. Until it can be read, the last list applies; \
             if there was none, no agent is offered"
        ),
    }
    hosts.ok()
}

/// Detects when a change of the file is complete. Satellite, a monitoring tool for Mesos, empties
/// the file and then writes it in place, so a single read may see a partial list.
struct Reads {
    used: Contents,
    last: Contents,
}

impl Reads {
    fn new(first: Contents) -> Reads {
        Reads {
            used: first.clone(),
            last: first,
        }
    }

    /// Records one read. Returns the contents once two consecutive reads agree on them, if they
    /// differ from the contents returned last.
    fn add(&mut self, contents: Contents) -> Option<&Contents> {
        if contents != self.last {
            self.last = contents;
        } else if contents != self.used {
            self.used = contents;
            return Some(&self.used);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flag_and_the_file_have_several_forms() {
        let path = |flag: &'static str| path_of(OsStr::new(flag)).and_then(Path::to_str);
        assert_eq!(["", "*"].map(path), [None; 2]);
        assert_eq!(["/a", "file:///a"].map(path), [Some("/a"); 2]);
        assert!(parse("a\r\n\r\n b \nc").iter().eq(["a", "b", "c"]));
    }

    #[test]
    fn a_half_written_file_is_not_used() {
        let mut reads = Reads::new(Ok("a\nb\n".into()));
        let texts = ["", "a\nb\n", "a\nb\n", "a", "a\nc\n", "a\nc\n", "a\nc\n"];
        let used = texts.map(|text| reads.add(Ok(text.into())).is_some());
        assert_eq!(used, [false, false, false, false, false, true, false]);
    }

    #[test]
    fn only_a_small_regular_file_with_text_is_read() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("file");
        let pipe = directory.path().join("pipe");
        rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, Mode::RUSR).unwrap();
        assert!(read(&pipe).unwrap_err().contains("regular"));
        std::fs::write(&file, b"\xff\xfea\0").unwrap();
        assert_eq!(read(&file).unwrap(), "a");
        std::fs::write(&file, b"a\0").unwrap();
        assert!(read(&file).unwrap_err().contains("UTF-16 without"));
        File::create(&file).unwrap().set_len(BYTES_MAX + 1).unwrap();
        assert!(read(&file).unwrap_err().contains("over 4194304 bytes"));
    }
}
