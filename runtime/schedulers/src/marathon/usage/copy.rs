//! Keeps the history when the leader changes, and when an instance restarts.

use super::{Usage, until_next_step};
use crate::instance::{Instance, Leader};
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;
use tepui_apps::Services;
use tepui_core::wire;
use tepui_http::secure::Expect;
use tepui_usage_history::{APPS_MAX, Page};
use tokio::time::timeout;

/// When a follower copies within a step. The leader's round has usually ended by then.
const OFFSET: Duration = Duration::from_secs(4);

/// The size limit of an encoded page, whose 100 apps take about 20 MiB at most.
const PAGE_BYTES_MAX: usize = 32 << 20;

/// The name of the saved history in the work directory. It contains all pages, each after its
/// length in four bytes.
const FILE: &str = "usage";

/// Copies the leader's new values in each step, and all of them when the leader has changed.
pub(super) async fn follow(usage: Usage, instance: Instance<Services>) {
    let mut statuses = instance.statuses();
    let mut leader = Leader::Unknown;
    let mut since = 0;
    let mut has_warned = false;
    loop {
        let current = statuses.borrow_and_update().leader.clone();
        if current != leader {
            leader = current;
            since = 0;
        }
        if let Leader::Other { address } = &leader {
            match copy(&usage, address, since).await {
                Ok(recorded_at) => {
                    since = recorded_at;
                    has_warned = false;
                }
                Err(why) if has_warned => tracing::debug!("{why}"),
                Err(why) => {
                    tracing::info!("cannot copy the history of usage from the leader: {why}");
                    has_warned = true;
                }
            }
        }
        let changed = statuses.wait_for(|status| status.leader != leader);
        let has_ended = match leader {
            Leader::Other { .. } => {
                let changed = timeout(until_next_step(OFFSET), changed).await;
                matches!(changed, Ok(Err(_)))
            }
            Leader::This { .. } | Leader::Unknown => changed.await.is_err(),
        };
        if has_ended {
            return;
        }
    }
}

/// Returns the time of the leader's newest round when the copy began.
async fn copy(usage: &Usage, address: &str, since: u64) -> Result<u64, String> {
    let mut after = String::new();
    let mut recorded_at = None;
    // Every page has at least one app.
    for _ in 0..APPS_MAX {
        let query = form_urlencoded::Serializer::new(String::new())
            .append_pair("since", &since.to_string())
            .append_pair("after", &after)
            .finish();
        let path = format!("/v2/usage?{query}");
        let answer = Expect::Scheduler.get_start(address, &path, PAGE_BYTES_MAX);
        let answer = answer.await.map_err(|error| error.to_string())?;
        if !answer.status.is_success() {
            let status = answer.status;
            return Err(format!("{address} returned {status}: {}", answer.excerpt()));
        }
        let page: Page = wire::decode(&answer.body).map_err(|error| error.to_string())?;
        let next = page.next.clone();
        recorded_at.get_or_insert(page.recorded_at);
        usage.0.history.lock().merge(page);
        match next {
            Some(next) => after = next,
            None => break,
        }
    }
    Ok(recorded_at.unwrap_or(since))
}

impl Usage {
    /// Reads the history that [`Usage::save`] has left in `work_dir`, if there is one.
    pub fn load(&self, work_dir: &Path) {
        let path = work_dir.join(FILE);
        match self.read(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(
                    "ignores the history of usage in {}: {error}",
                    path.display()
                );
            }
            Ok(()) | Err(_) => {}
        }
    }

    fn read(&self, path: &Path) -> io::Result<()> {
        let mut file = BufReader::new(File::open(path)?);
        loop {
            let mut length = [0; 4];
            file.read_exact(&mut length)?;
            let length = u32::from_le_bytes(length) as usize;
            if length > PAGE_BYTES_MAX {
                return Err(io::ErrorKind::InvalidData.into());
            }
            let mut bytes = vec![0; length];
            file.read_exact(&mut bytes)?;
            let page = wire::decode::<Page>(&bytes);
            let page = page.map_err(|error| io::Error::other(error.to_string()))?;
            let is_last = page.next.is_none();
            self.0.history.lock().merge(page);
            if is_last {
                return Ok(());
            }
        }
    }

    /// Writes the history to `work_dir`. It is saved only when an instance stops, because writing
    /// it regularly would delay the journal of a master on the same disk.
    pub fn save(&self, work_dir: &Path) {
        let path = work_dir.join(FILE);
        if let Err(error) = self.write(&path) {
            tracing::warn!(
                "cannot save the history of usage in {}: {error}",
                path.display()
            );
        }
    }

    fn write(&self, path: &Path) -> io::Result<()> {
        let history = self.0.history.lock();
        let mut page = history.page(0, "");
        // An instance that could not start must not replace the file with an empty history.
        if page.recorded_at == 0 {
            return Ok(());
        }
        let new = path.with_extension("new");
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let mut file = options.open(&new)?;
        loop {
            let bytes = wire::encode(&page);
            file.write_all(&(bytes.len() as u32).to_le_bytes())?;
            file.write_all(&bytes)?;
            match &page.next {
                Some(after) => page = history.page(0, after),
                None => return fs::rename(new, path),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use tepui_usage_history::{AppSample, Period};

    #[test]
    fn a_saved_history_is_loaded_and_a_damaged_one_is_ignored() {
        let directory = tempfile::tempdir().unwrap();
        let apps = (0..150).map(|number| (format!("/a{number}"), AppSample::default()));
        let saved = Usage::default();
        let period = Period { after: 90, now: 90 };
        let samples = BTreeMap::from_iter(apps);
        saved.0.history.lock().record(period, &samples);
        saved.save(directory.path());
        Usage::default().save(directory.path());
        let loaded = Usage::default();
        loaded.load(directory.path());
        for after in ["", "/a6"] {
            assert_eq!(loaded.page(0, after), saved.page(0, after));
        }

        let path = directory.path().join(FILE);
        let whole = fs::read(&path).unwrap();
        for damaged in [&whole[..100], &whole[1..], &[0xff; 8], &[]] {
            fs::write(&path, damaged).unwrap();
            let empty = Usage::default();
            empty.load(directory.path());
            assert_eq!(empty.page(0, ""), Usage::default().page(0, ""));
        }
    }
}
