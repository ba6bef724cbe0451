//! Masters that have `--zk` and `--quorum`, but no `--masters`, agree on the list of masters in
//! ZooKeeper.
//!
//! This list, the *roster*, is one persistent node. Until it exists, each new master registers as a
//! candidate with an ephemeral node. These rules prevent a second cluster:
//!
//! - Only one candidate can create the roster, and only the masters in it start.
//! - The replicated log is created only when all masters of the roster have an empty disk. So a
//!   master that lost its disk gets its old number, and joins the others.
//! - Members store the roster in their work directory. They can start without ZooKeeper, and
//!   restore the roster if ZooKeeper has lost it. Candidates wait for one session timeout, to give
//!   members time to do so.
//! - No roster is created while a leader is published, or by a master that has a log.
//! - A master that would run alone first looks for a roster and, with `--quorum=1`, for a leader.
//! - A master stops when it finds another cluster at the path, which can happen after ZooKeeper
//!   lost its data or was unreachable. The cluster that is in ZooKeeper keeps running, because
//!   agents and schedulers already use it.

use super::{Flags, Member, owner};
use crate::zookeeper::acls;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tepui_core_master::MasterNode;
use tepui_process::cli::Failure;
use tepui_process::disk::replaced;
use tepui_process::driver::Handle;
use tepui_process::zookeeper::{Address, Node, PREFIX};
use tokio::time::{sleep, timeout};
use zookeeper_client::{Client, CreateMode, Error};

/// The names of two ZooKeeper nodes below the path of `--zk`: `ROSTER` stores the list of masters,
/// and `CANDIDATES` is the parent of the candidates' nodes.
const ROSTER: &str = "tepui_masters";
const CANDIDATES: &str = "tepui_candidates";

/// The largest allowed quorum size. It follows from the limit of 32 masters in a cluster.
const QUORUM_MAX: usize = 16;

/// The pause between two rounds of requests. `ROUND_TIMEOUT` limits how long each round may take.
const PAUSE: Duration = Duration::from_millis(500);
const ROUND_TIMEOUT: Duration = Duration::from_secs(4);

/// The list of masters, stored as JSON in ZooKeeper and on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Roster {
    /// The cluster's ID from the log's membership. This field and `epoch` are zero until the log
    /// has a membership.
    cluster: u64,
    epoch: u64,
    masters: BTreeMap<u32, String>,
}

impl Roster {
    fn new(addresses: impl IntoIterator<Item = (u32, String)>) -> Roster {
        Roster {
            masters: addresses.into_iter().collect(),
            ..Roster::default()
        }
    }

    fn of(node: &MasterNode) -> Roster {
        let masters = node.masters();
        Roster {
            cluster: node.log().membership().cluster_id(),
            epoch: node.log().membership().epoch(),
            ..Roster::new(masters.iter().map(|one| (one.id.0, one.address.clone())))
        }
    }

    /// The roster in the format of `--masters`.
    fn list(&self) -> String {
        let each = self.masters.iter().map(|(id, at)| format!("{id}={at}"));
        each.collect::<Vec<_>>().join(",")
    }
}

/// Sends this master's requests to ZooKeeper, and holds the state that they need.
struct Registrar {
    flags: Flags,
    zk: Address,
    /// This master's `host:port`.
    me: String,
    client: Option<Client>,
    logged: String,
    /// The candidates for the roster, and when that list last changed.
    candidates: (Vec<String>, Instant),
    /// Only for a master that runs alone: the address of another leader that is published at the
    /// same ZooKeeper path, and when that leader was first seen.
    rival: Option<(String, Instant)>,
}

impl Flags {
    /// Whether the list of masters comes from ZooKeeper. A master with a stored roster keeps using
    /// it, even without `--quorum`.
    pub(super) fn has_roster(&self) -> bool {
        let is_several = (2..=QUORUM_MAX).contains(&self.quorum.unwrap_or(1));
        self.has_only_zk() && (is_several || self.roster_file().exists())
    }

    pub(super) fn has_only_zk(&self) -> bool {
        self.zk.is_some() && self.listed.is_empty() && self.given_id.is_none()
    }

    fn roster_file(&self) -> PathBuf {
        self.work_dir.join("roster")
    }

    /// Reads this master's number and the roster from the work directory. The stored roster
    /// reflects the latest membership in this master's log.
    fn stored_roster(&self) -> Result<Option<(u32, Roster)>, Failure> {
        let path = self.roster_file();
        let read = match std::fs::read(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        read.map(Some).map_err(|error| {
            Failure::usage(format!(
                "cannot read {}: {error}. Start this master with the --masters that 'tepui \
                 masters list' prints, and its --id",
                path.display()
            ))
        })
    }

    fn store_roster(&self, id: u32, roster: &Roster) -> Result<(), Failure> {
        let bytes = serde_json::to_vec(&(id, roster)).expect("strings and numbers make JSON");
        replaced::write(&self.roster_file(), &bytes).map_err(|why| Failure::run(why.to_string()))
    }

    /// Returns a copy of these flags with the roster as the list of masters. On the first start,
    /// this waits until the roster exists in ZooKeeper.
    pub(super) async fn with_roster(&self) -> Result<Flags, Failure> {
        let mut registrar = Registrar::new(self.clone());
        let (id, mut roster) = match self.stored_roster()? {
            Some((id, roster)) if roster.epoch > 0 => (id, roster),
            None if !self.has_roster() => match registrar.before_running_alone().await? {
                Some(roster) => registrar.enter(roster)?,
                None => return Ok(self.clone()),
            },
            None if owner::is_known(&self.work_dir) => return Err(registrar.has_log()),
            // Do not rely on a stored roster yet: if ZooKeeper has lost it, the other masters may
            // have formed a cluster without this one.
            stored => registrar.find(stored.map(|(_, roster)| roster)).await?,
        };
        // This master's address may have changed since the last start.
        roster.masters.insert(id, registrar.me);
        let list = roster.list();
        let majority = tepui_core::ballot::quorum(roster.masters.len());
        tracing::info!("this is master {id} of {list}");
        if self.quorum.is_some_and(|quorum| quorum != majority) {
            tracing::warn!("set --quorum={majority}: only 'tepui masters' changes the masters");
        }
        let masters = roster.masters.into_iter();
        Ok(Flags {
            id,
            masters: masters
                .map(|(id, address)| Member { id, address })
                .collect(),
            quorum: None,
            ..self.clone()
        })
    }

    /// Keeps the roster up to date, on disk and in ZooKeeper, until the master's node stops. Fails
    /// if the ZooKeeper path belongs to another cluster.
    pub(super) async fn keep_roster(self, node: Handle<MasterNode>) -> Result<(), Failure> {
        let has_roster = self.has_roster();
        let mut stored = None;
        let mut registrar = Registrar::new(self);
        while let Some(own) = node.inspect(Roster::of).await {
            if !has_roster {
                // Look in ZooKeeper for a rival cluster only while this master is the only member
                // of its own cluster. Once masters have been added, another published leader may be
                // a member of the same cluster.
                if own.masters.len() == 1
                    && let Some(theirs) = registrar.look_around().await?
                {
                    return Err(registrar.is_second(&theirs.list()));
                }
            // Skip a membership without this master. While the master replays the log, it may see
            // memberships from before it was added.
            } else if own.masters.contains_key(&registrar.flags.id) {
                if stored.as_ref() != Some(&own) {
                    match registrar.flags.store_roster(registrar.flags.id, &own) {
                        Ok(()) => stored = Some(own.clone()),
                        Err(failure) => registrar.warn(failure.message),
                    }
                }
                let round = timeout(ROUND_TIMEOUT, registrar.publish(&own)).await;
                if let Some(Some(theirs)) = registrar.check(round.unwrap_or(Err(Error::Timeout))) {
                    return Err(registrar.is_second(&theirs.list()));
                }
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }
}

impl Registrar {
    fn new(flags: Flags) -> Registrar {
        let port = flags.listen.advertise_port.unwrap_or(flags.port);
        Registrar {
            zk: flags.zk.clone().expect("a roster needs --zk"),
            me: format!("{}:{port}", flags.listen.advertised_host()),
            flags,
            client: None,
            logged: String::new(),
            candidates: (Vec::new(), Instant::now()),
            rival: None,
        }
    }

    fn has_log(&self) -> Failure {
        Failure::usage(format!(
            "--work_dir={} has the log of a master that ran alone or with --masters. To discard \
             its state, stop it and empty that directory. To keep it, start all masters with \
             --masters={},HOST:PORT,HOST:PORT, and add new ones with 'tepui masters add'",
            self.flags.work_dir.display(),
            self.me
        ))
    }

    fn is_spare(&self, roster: &Roster) -> Failure {
        let me = &self.me;
        let list = roster.list();
        Failure::usage(format!(
            "the cluster at {} has the masters {list}, and {me} is not among them. To add it, \
             choose a number N that no master had, start it with --id=N --masters={list},N={me} \
             and without --quorum, and run 'tepui masters add N={me}'. If that cluster is gone for \
             good, stop its masters, empty their --work_dir, and run `delete {}` in zkCli.sh",
            self.zk,
            self.zk.child(ROSTER)
        ))
    }

    fn is_second(&self, theirs: &str) -> Failure {
        Failure::usage(format!(
            "{} belongs to another cluster, that of {theirs}. To keep both, use another path in \
             --zk. To keep only that one, empty --work_dir={}; several masters need a --quorum \
             above 1. To keep only this one, stop those masters, and run `delete {}` in zkCli.sh \
             if that node exists",
            self.zk,
            self.flags.work_dir.display(),
            self.zk.child(ROSTER)
        ))
    }

    /// Logs a warning, unless the previous warning had the same text.
    fn warn(&mut self, text: String) {
        if text != self.logged {
            tracing::warn!("{text}");
            self.logged = text;
        }
    }

    fn check<T>(&mut self, round: Result<T, Error>) -> Option<T> {
        // `NodeExists` and `BadVersion` only mean that another master wrote first, so they do not
        // count as failures.
        if let Err(error) = &round
            && !matches!(error, Error::NodeExists | Error::BadVersion)
        {
            // Start a new session next time: a ZooKeeper that has lost its data never resumes an
            // old one.
            self.client = None;
            self.candidates.0.clear();
            self.rival = None;
            let node = self.zk.child(ROSTER);
            self.warn(format!(
                "cannot use {node} at {}, trying again: {error}",
                self.zk
            ));
        }
        round.ok()
    }

    async fn client(&mut self) -> Result<Client, Error> {
        if let Some(client) = &self.client {
            return Ok(client.clone());
        }
        let connector = Client::connector().with_session_timeout(self.flags.zk_session_timeout);
        let client = self.zk.sign_in(connector).connect(&self.zk.servers).await?;
        // A master that runs alone, without a roster, only reads from ZooKeeper and creates
        // nothing.
        if self.flags.has_roster() {
            let persistent = CreateMode::Persistent.with_acls(acls(&self.zk));
            let directory = self.zk.child(CANDIDATES);
            client.mkdir(&directory, &persistent).await?;
        }
        Ok(self.client.insert(client).clone())
    }

    /// The roster in ZooKeeper, and the version of its node.
    async fn read(&mut self) -> Result<Option<(Roster, i32)>, Error> {
        match self.client().await?.get_data(&self.zk.child(ROSTER)).await {
            Ok((data, stat)) => match serde_json::from_slice(&data) {
                Ok(roster) => Ok(Some((roster, stat.version))),
                Err(error) => Err(Error::UnexpectedError(format!("delete it: {error}"))),
            },
            Err(Error::NoNode) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes the roster to ZooKeeper. Fails unless its node still has `version` or, if that is
    /// `None`, does not exist yet.
    async fn write(&mut self, roster: &Roster, version: Option<i32>) -> Result<(), Error> {
        let client = self.client().await?;
        let node = self.zk.child(ROSTER);
        let data = serde_json::to_vec(roster).expect("strings and numbers make JSON");
        let persistent = CreateMode::Persistent.with_acls(acls(&self.zk));
        match version {
            Some(_) => client.set_data(&node, &data, version).await.map(drop),
            None => client.create(&node, &data, &persistent).await.map(drop),
        }
    }

    /// The address of the leader that is published in ZooKeeper, unless that is this master.
    async fn other_leader(&mut self) -> Result<Option<String>, Error> {
        let client = self.client().await?;
        let names = client.list_children(&self.zk.path).await?;
        let Some(first) = names.iter().filter(|name| name.starts_with(PREFIX)).min() else {
            return Ok(None);
        };
        let (data, _) = client.get_data(&self.zk.child(first)).await?;
        let address = Node::read(&data).map(|node| node.address());
        Ok(address.filter(|address| *address != self.me))
    }

    /// Checks ZooKeeper once, for a master that runs alone. Returns the roster if it exists, and
    /// fails if another master remains published as the leader. ZooKeeper's errors are only logged,
    /// because such a master can run without ZooKeeper.
    async fn look_around(&mut self) -> Result<Option<Roster>, Failure> {
        let round = timeout(ROUND_TIMEOUT, async {
            let roster = self.read().await?.map(|(roster, _)| roster);
            match self.other_leader().await {
                Err(Error::NoNode) => Ok((roster, None)),
                leader => Ok((roster, leader?)),
            }
        });
        let round = round.await.unwrap_or(Err(Error::Timeout));
        let (roster, leader) = self.check(round).unwrap_or_default();
        // Another leader counts as a rival only with --quorum. Without that flag, --zk is used only
        // to publish the leader.
        let leader = match leader {
            Some(leader) if roster.is_none() && self.flags.quorum.is_some() => leader,
            _ => {
                self.rival = None;
                return Ok(roster);
            }
        };
        self.warn(format!("{leader} leads at {}", self.zk));
        // Fail only after the same rival has been published for two session timeouts. It may be
        // this master itself at a previous address, whose ZooKeeper session has not expired yet.
        let rival = self
            .rival
            .take()
            .filter(|(previous, _)| *previous == leader);
        let since = rival.map_or_else(Instant::now, |(_, since)| since);
        if since.elapsed() / 2 > self.flags.zk_session_timeout {
            return Err(self.is_second(&leader));
        }
        self.rival = Some((leader, since));
        Ok(None)
    }

    /// Returns the roster that a new master must join instead of running alone.
    async fn before_running_alone(&mut self) -> Result<Option<Roster>, Failure> {
        let is_new = !owner::is_known(&self.flags.work_dir);
        loop {
            match self.look_around().await? {
                Some(theirs) if !is_new => return Err(self.is_second(&theirs.list())),
                // Another leader exists. If this master is new, wait for that leader to disappear.
                // A master with an existing log does not wait, because it may belong to the same
                // cluster as that leader, and only its log can show that.
                None if is_new && self.rival.is_some() => sleep(PAUSE).await,
                roster => return Ok(roster),
            }
        }
    }

    /// Waits until the roster exists in ZooKeeper, and stores it on disk. `stored` is the roster
    /// that an earlier, interrupted start left on disk.
    async fn find(&mut self, stored: Option<Roster>) -> Result<(u32, Roster), Failure> {
        let roster = loop {
            let round = timeout(ROUND_TIMEOUT, self.apply(stored.as_ref())).await;
            if let Some(Some(roster)) = self.check(round.unwrap_or(Err(Error::Timeout))) {
                break roster;
            }
            // Report readiness now: an operator starts the next master only after `systemctl start`
            // has returned here.
            tepui_process::cli::notify::ready();
            sleep(PAUSE).await;
        };
        self.enter(roster)
    }

    /// Stores the roster if it lists this master, and returns it with this master's number.
    fn enter(&self, roster: Roster) -> Result<(u32, Roster), Failure> {
        let own = roster.masters.iter().find(|(_, at)| **at == self.me);
        let id = *own.ok_or_else(|| self.is_spare(&roster))?.0;
        // Rebuild the roster from only its list of masters, because this master's own log has no
        // membership yet.
        let roster = Roster::new(roster.masters);
        self.flags.store_roster(id, &roster)?;
        Ok((id, roster))
    }

    /// Makes one attempt to find or create the roster, with this master as a candidate. Returns the
    /// roster if it exists.
    async fn apply(&mut self, stored: Option<&Roster>) -> Result<Option<Roster>, Error> {
        if let Some((roster, _)) = self.read().await? {
            return Ok(Some(roster));
        }
        if let Some(stored) = stored {
            return self.write(stored, None).await.map(|()| None);
        }
        let client = self.client().await?;
        let directory = self.zk.child(CANDIDATES);
        let quorum = self
            .flags
            .quorum
            .expect("without a stored roster, it is given");
        let prefix = format!("quorum{quorum}_");
        let needed = 2 * quorum - 1;
        let ephemeral = CreateMode::Ephemeral.with_acls(acls(&self.zk));
        let node = format!("{directory}/{prefix}{}", self.me);
        match client.create(&node, &[], &ephemeral).await {
            // A candidate node that this master's previous process left behind works just as well,
            // until its session expires.
            Ok(_) | Err(Error::NodeExists) => {}
            Err(error) => return Err(error),
        }
        let names = client.list_children(&directory).await?;
        let mut all: Vec<String> = names
            .iter()
            .filter_map(|name| name.strip_prefix(&prefix))
            .map(String::from)
            .collect();
        all.sort();
        all.truncate(needed);
        let leaders = client.list_children(&self.zk.path).await?;
        if leaders.iter().any(|name| name.starts_with(PREFIX)) {
            all.clear();
            self.warn(format!(
                "waiting, because a cluster leads at {}: stop its masters, use another path in \
                 --zk, or join it with --masters and 'tepui masters add'",
                self.zk
            ));
        } else if all.len() < needed {
            self.warn(format!(
                "waiting: a new cluster needs {needed} masters with --quorum={quorum} at {}, each \
                 with an address of its own, and has only {}",
                self.zk,
                all.join(", ")
            ));
        }
        if all != self.candidates.0 {
            self.candidates = (all, Instant::now());
        } else if all.len() == needed && self.candidates.1.elapsed() > self.flags.zk_session_timeout
        {
            // The list has been unchanged for a session timeout, so the nodes of any dead
            // candidates have expired.
            self.write(&Roster::new((1..).zip(all)), None).await?;
        }
        Ok(None)
    }

    /// Writes this member's `own` roster to ZooKeeper, if the roster there is missing or older. If
    /// the roster there belongs to another cluster, returns that roster.
    async fn publish(&mut self, own: &Roster) -> Result<Option<Roster>, Error> {
        let Some((mut theirs, version)) = self.read().await? else {
            return self.write(own, None).await.map(|()| None);
        };
        let id = self.flags.id;
        let is_same_cluster = own.epoch > 0 && theirs.cluster == own.cluster;
        let is_listed = theirs.masters.get(&id) == Some(&self.me);
        if is_same_cluster && theirs.epoch >= own.epoch {
            // Each master corrects only its own address, so that two masters never undo each
            // other's writes.
            match theirs.masters.get_mut(&id) {
                Some(address) if !is_listed => address.clone_from(&self.me),
                _ => return Ok(None),
            }
            self.write(&theirs, Some(version)).await?;
        } else if own.epoch > 0 {
            if !is_same_cluster && !is_listed {
                return Ok(Some(theirs));
            }
            // Overwrite the roster in ZooKeeper with this master's own. If it has another cluster
            // ID, it is outdated: it dates from before the log was created, or before all disks
            // were emptied.
            self.write(own, Some(version)).await?;
        }
        Ok(None)
    }
}
