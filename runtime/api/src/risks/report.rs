//! The answers to "what if this host dies?", as the API, the web UI and `tepui risks` show them.

use super::{NAME_BYTES_MAX, Reserve, Risk, more};
use crate::link;
use crate::model::Cluster;
use crate::problems::Fault;
use crate::problems::notes::SINGLE_POINT;
use crate::query::start;
use crate::text::{command, counted};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use tepui_capacity::impact::{Finding, Lasts, LostData, Stop, Subject};
use tepui_core::words::some_of;

/// What every answer assumes.
const ASSUMED: [&str; 4] = [
    "Clients find any load balancer that is left.",
    "An app fails while an app that it declares as a dependency has no instance.",
    "The schedulers run beside the masters.",
    "A master or load balancer on a host without an agent is in no rack or zone.",
];

/// What the loss of each host, rack and zone would do.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Risks {
    /// The answer in one or two sentences.
    pub summary: String,
    /// When the cluster was examined. Null if it has not been yet, or is too large.
    pub checked_at: Option<Moment>,
    /// The single points of failure come first.
    pub items: Vec<RiskRow>,
    pub assumed: Vec<String>,
}

/// The loss of one host, rack or zone.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RiskRow {
    /// `host`, `rack` or `zone`.
    pub kind: String,
    pub name: String,
    /// The argument for `tepui rehearse --lose`.
    pub selector: String,
    /// Whether the leader or a domain would be gone until a person acts, or the only copy of data.
    pub single_point: bool,
    pub has_leader: bool,
    /// The apps that stop serving.
    pub stops: Vec<StopRow>,
    pub data: Vec<LostDataRow>,
    /// What the loss would do, as sentences for people to read.
    pub findings: Vec<FindingRow>,
}

/// An app that stops serving.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StopRow {
    pub app: String,
    /// The domains and TCP ports that stop answering.
    pub domains: Vec<String>,
    /// The app without an instance on which this one depends.
    pub depends_on: Option<String>,
    /// `replaced`, `unknown`, `capacity`, `repair`, `leader`, `host`, `data` or `balancer`.
    pub until: String,
    /// With `replaced`: the longest time until the replacement is launched.
    pub seconds: Option<f64>,
}

/// A volume on the lost hosts.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LostDataRow {
    /// The app or named volume.
    pub of: String,
    /// Null if only the disk limits the volume.
    pub size_mib: Option<u64>,
    /// The age of the newest backup that is left. Null if none is.
    pub backup_age_s: Option<f64>,
}

/// One consequence of a loss.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FindingRow {
    /// `leader`, `balancer`, `app`, `data`, `backup`, `capacity` or `down`.
    pub about: String,
    /// Whether this makes it a single point of failure.
    pub severe: bool,
    pub text: String,
    pub remedy: String,
}

impl From<&Stop> for StopRow {
    fn from(stop: &Stop) -> StopRow {
        let (until, delay) = match stop.lasts {
            Lasts::UpTo(delay) => ("replaced", Some(delay)),
            Lasts::Unknown => ("unknown", None),
            Lasts::UntilCapacity => ("capacity", None),
            Lasts::UntilRepair => ("repair", None),
            Lasts::UntilLeader => ("leader", None),
            Lasts::UntilHost => ("host", None),
            Lasts::UntilData => ("data", None),
            Lasts::UntilBalancer => ("balancer", None),
        };
        StopRow {
            app: stop.app.clone(),
            domains: stop.domains.clone(),
            depends_on: stop.depends_on.clone(),
            until: until.into(),
            seconds: delay.map(|delay| delay.as_secs_f64()),
        }
    }
}

impl From<&LostData> for LostDataRow {
    fn from(data: &LostData) -> LostDataRow {
        LostDataRow {
            of: data.owner.shown(),
            size_mib: data.size_mib,
            backup_age_s: data.backup.as_ref().map(|one| one.age.as_secs_f64()),
        }
    }
}

impl From<Finding> for FindingRow {
    fn from(finding: Finding) -> FindingRow {
        let about = match finding.subject {
            Subject::Leader => "leader",
            Subject::Balancer => "balancer",
            Subject::App => "app",
            Subject::Data => "data",
            Subject::Backup => "backup",
        };
        FindingRow {
            about: about.into(),
            severe: finding.is_severe,
            text: finding.text,
            remedy: finding.remedy,
        }
    }
}

fn of_capacity(risk: &Risk) -> Option<FindingRow> {
    let missing: usize = risk.unplaced.iter().map(|(_, count)| count).sum();
    let lose = format!("--lose={}", risk.unit.selector);
    let rehearsal = format!("`{}`", command(["rehearse", &lose]));
    let (text, remedy) = if risk.is_uncertain {
        let text = String::from("Cannot tell whether all lost instances fit elsewhere.");
        (text, format!("{rehearsal} simulates it."))
    } else if missing > 0 {
        let apps = some_of(risk.unplaced.iter().map(|(app, _)| &app.id));
        let instances = counted(missing, "instance");
        let text = format!("No capacity is left for {instances} of {apps}.");
        (text, format!("{rehearsal} says what to add."))
    } else {
        return None;
    };
    Some(FindingRow {
        about: "capacity".into(),
        severe: false,
        text,
        remedy,
    })
}

fn row(risk: &Risk) -> RiskRow {
    let impact = &risk.impact;
    let mut findings = Vec::from_iter(risk.is_down.then(|| FindingRow {
        about: "down".into(),
        severe: false,
        text: "It does not answer now. What has already stopped is not listed here.".into(),
        remedy: "See `tepui status`.".into(),
    }));
    findings.extend(impact.findings().into_iter().map(FindingRow::from));
    findings.extend(of_capacity(risk));
    RiskRow {
        kind: risk.unit.kind.to_string(),
        name: risk.unit.name.clone(),
        selector: risk.unit.selector.clone(),
        single_point: findings.iter().any(|finding| finding.severe),
        has_leader: impact.has_leader(),
        stops: impact.stops.iter().map(StopRow::from).collect(),
        data: impact.data.iter().map(LostDataRow::from).collect(),
        findings,
    }
}

/// The result of the latest check.
#[must_use]
pub fn risks(cluster: &Cluster) -> Risks {
    let reserve = &cluster.reserve;
    let mut rows = Vec::from_iter(reserve.risks.iter().map(|one| (one.unit.kind, row(one))));
    rows.sort_by_cached_key(|(kind, row)| {
        let harm = (!row.single_point, row.findings.is_empty());
        (harm, *kind, row.name.clone())
    });
    let items = Vec::from_iter(rows.into_iter().map(|(_, row)| row));
    let points = items.iter().filter(|row| row.single_point);
    let points = Vec::from_iter(points.map(|row| format!("{} {}", row.kind, row.name)));
    let uncertain = reserve.risks.iter().filter(|one| one.is_uncertain).count();
    let summary = match points.len() {
        _ if reserve.is_pending => String::from("Cannot tell yet: the first check is running."),
        _ if reserve.checked_at.is_none() => {
            String::from("Cannot tell: the cluster is too large, or its state cannot be read.")
        }
        0 if uncertain > 0 => format!(
            "No single point of failure was found, but capacity is uncertain in {}.",
            counted(uncertain, "case")
        ),
        0 => String::from("No host, rack or zone is a single point of failure."),
        1 => format!("1 single point of failure: {}.", points[0]),
        count => format!("{count} single points of failure: {}.", some_of(points)),
    };
    Risks {
        summary,
        checked_at: reserve.checked_at.map(|at| Moment(at.0.unsigned_abs())),
        items,
        assumed: ASSUMED.map(String::from).into(),
    }
}

/// The note about single points of failure. A cluster's only master has a note of its own.
pub(super) fn note(reserve: &Reserve) -> Option<Fault> {
    let parts = reserve.risks.iter().filter(|risk| !risk.is_everything);
    let points = Vec::from_iter(parts.filter_map(|risk| {
        let has_one_master = risk.impact.masters.is_some_and(|masters| masters.all == 1);
        let mut severe = risk
            .impact
            .findings()
            .into_iter()
            .filter(|one| one.is_severe);
        let finding = severe.find(|one| one.subject != Subject::Leader || !has_one_master)?;
        Some((&risk.unit, finding))
    }));
    let (unit, finding) = (points.iter()).min_by_key(|(unit, _)| (unit.kind, &unit.name))?;
    let consequence = finding.text.split(". ").next().unwrap_or_default();
    let text = format!(
        "The {} {} is a single point of failure{}. If it dies: {}",
        unit.kind,
        start(&unit.name, NAME_BYTES_MAX),
        more(points.len(), "such place", [" (one of ", ")"]),
        consequence.trim_end_matches('.'),
    );
    Some(Fault {
        count: points.len(),
        page: link::to(&["risks"]),
        ..Fault::warning(SINGLE_POINT, &text, &["risks"])
    })
}
