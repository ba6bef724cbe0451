//! Adds and removes masters: repeats each request until the leader reports that the change is done.

use super::{Cluster, PAUSE, show};
use std::time::Instant;
use tepui_master::cli::Member;
use tepui_master::http::masters::{Progress, Reply, Wanted};
use tepui_process::cli::Failure;

pub(super) fn add(master: &Member) -> Wanted {
    Wanted::Add {
        id: master.id,
        address: master.address.clone(),
    }
}

pub(super) fn remove(id: u32) -> Wanted {
    Wanted::Remove { id }
}

/// The command line that makes this change, for messages to the user.
fn command(wanted: &Wanted) -> String {
    match wanted {
        Wanted::Add { id, address } => format!("tepui masters add {id}={address}"),
        Wanted::Remove { id } => format!("tepui masters remove {id}"),
    }
}

impl Cluster<'_> {
    /// Applies the changes one at a time. If two were applied at once, a majority of the old
    /// masters and a majority of the new ones might have no master in common.
    pub(super) async fn change(&mut self, changes: Vec<Wanted>) -> Result<(), Failure> {
        self.masters().await?;
        for (done, wanted) in changes.iter().enumerate() {
            self.change_one(wanted, &changes[done..]).await?;
            // Query the new master too from now on: the next change may remove the only master in
            // `addresses`.
            if let Wanted::Add { address, .. } = wanted {
                self.addresses.push(address.clone());
            }
        }
        let masters = self.masters().await?;
        show(&masters, self.connection.json).await;
        Ok(())
    }

    /// Makes one change. `left` contains this change and the ones after it, for the error message.
    async fn change_one(&mut self, wanted: &Wanted, left: &[Wanted]) -> Result<(), Failure> {
        let name = match wanted {
            Wanted::Add { id, address } => format!("add master {id} at {address}"),
            Wanted::Remove { id } => format!("remove master {id}"),
        };
        let json = serde_json::to_vec(wanted).expect("plain data");
        let started = Instant::now();
        let mut last = String::new();
        loop {
            let reply = self.ask("/masters", Some(&json)).await?;
            let reply: Reply = serde_json::from_slice(&reply)
                .map_err(|error| Failure::run(format!("the answer cannot be read: {error}")))?;
            match reply.state {
                Progress::Refused => {
                    return Err(Failure::run(format!("cannot {name}: {}", reply.message)));
                }
                // Progress is for people, so it goes to standard error. Programs need only the
                // result.
                _ if reply.message != last => {
                    eprintln!("{name}: {}", reply.message);
                    last.clone_from(&reply.message);
                }
                _ => {}
            }
            if reply.state == Progress::Done {
                return Ok(());
            }
            if started.elapsed() > self.connection.timeout {
                let commands: Vec<String> = left.iter().map(command).collect();
                return Err(Failure::run(format!(
                    "timed out trying to {name} after {:?}: {last}. To continue: {}",
                    self.connection.timeout,
                    commands.join(" && ")
                )));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}
