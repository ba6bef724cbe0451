//! Simulates the load balancers, and decides whether each domain answers.
//!
//! The scheduler decides the routes, and which tasks get traffic. A load balancer that cannot reach
//! the scheduler continues with what it has read last.

use super::{AppUsers, Context, Due, Label};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{PathId, Request, Route, RoutingRequest, Services};
use tepui_core::ids::TaskId;
use tepui_core::model::{BalancerHost, HostRef};
use tepui_sim::node::NodeIndex;
use tepui_sim::observe::Subject;
use tepui_sim::replicated::Finding;
use tepui_sim::run::Outcome;
use tepui_sim::units::show_duration;

/// The interval of the checks that no event causes, such as that for an expired certificate.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The validated settings and assertions of a scenario's domains.
#[derive(Debug, Default)]
pub struct DomainScript {
    /// The nodes that run a load balancer. Without one, no domain is simulated.
    pub balancers: Vec<String>,
    /// Whether the scheduler orders certificates. Otherwise all certificates are valid.
    pub has_acme: bool,
    /// When the first certificate of each domain expires.
    pub expiries: BTreeMap<String, Duration>,
    /// The longest tolerated outage of each domain.
    pub answering: BTreeMap<String, Duration>,
}

impl DomainScript {
    /// Describes an outage that may still end in time, so that the run must continue.
    pub(super) fn undecided(&self, cx: &Context<'_>) -> Option<String> {
        self.answering.iter().find_map(|(domain, tolerated)| {
            let outages = cx.observer().outages.of(&Subject::Domain(domain.clone()));
            let last = outages.last()?;
            let is_open = last.until.is_none() && last.length(cx.now()) <= *tolerated;
            is_open.then(|| format!("{domain} does not answer, because {}", last.cause))
        })
    }
}

/// One route of a domain, with the tasks to which load balancers send its requests.
#[derive(Debug)]
struct Backend {
    app: PathId,
    route: Route,
    tasks: BTreeSet<TaskId>,
}

/// What a load balancer has read from the scheduler, by domain.
type Routes = BTreeMap<String, Vec<Backend>>;

fn read_routes(leader: &Services) -> Routes {
    let mut routes = Routes::new();
    for app in leader.published_apps() {
        let Some(view) = leader.app(&app) else {
            continue;
        };
        let accepting = view.tasks.values().filter(|task| task.accepts_traffic());
        let tasks = BTreeSet::from_iter(accepting.map(|task| task.id.clone()));
        for route in leader.balancer_routes(&app) {
            if let Some(site) = route.publication.site() {
                let backends = routes.entry(site.domain.clone()).or_default();
                let (app, tasks) = (app.clone(), tasks.clone());
                backends.push(Backend { app, route, tasks });
            }
        }
    }
    routes
}

#[derive(Debug, Default)]
pub(super) struct Domains {
    balancers: BTreeMap<NodeIndex, Rc<Routes>>,
    /// For each domain that was ever published, why it does not answer now.
    problems: BTreeMap<String, Option<String>>,
    /// When each domain first answered.
    first_answers: BTreeMap<String, Duration>,
}

impl Domains {
    /// Whether a load balancer answers the ACME challenges of a domain.
    pub fn answers_challenges(&self, cx: &Context<'_>, domain: &str) -> bool {
        self.balancers.iter().any(|(node, routes)| {
            let mut backends = routes.get(domain).into_iter().flatten();
            cx.has_power(*node) && backends.any(|one| one.route.acme_thumbprint.is_some())
        })
    }

    fn reload(&mut self, cx: &Context<'_>) {
        let Some((leader, leader_node)) = cx.leader().zip(cx.leader_node()) else {
            return;
        };
        if !cx.is_subscribed() {
            return;
        }
        let latest = Rc::new(read_routes(leader));
        for (node, routes) in &mut self.balancers {
            if cx.has_power(*node) && cx.are_linked(*node, leader_node) {
                *routes = Rc::clone(&latest);
            }
        }
        for domain in latest.keys() {
            if !self.problems.contains_key(domain) {
                self.problems.insert(domain.clone(), None);
            }
        }
    }
}

impl AppUsers {
    /// Marks the hosts of the load balancers, as `tepui balancer add` does.
    pub(super) fn start_balancers(&mut self, cx: &mut Context<'_>) {
        let script = Arc::clone(&self.script);
        if script.domains.balancers.is_empty() {
            return;
        }
        for name in &script.domains.balancers {
            let node = cx.node(name).expect("the scenario was checked");
            self.domains.balancers.insert(node, Rc::default());
            // A host that is down from the start has no id. Only the ACME client reads the marks.
            let Some(agent_id) = cx.agent_id(node) else {
                continue;
            };
            let balancer = BalancerHost {
                hostname: name.clone(),
                ip: None,
                http_port: 80,
                https_port: 443,
                trusted_proxies: Vec::new(),
            };
            let host = HostRef::Agent(agent_id.clone());
            let request = RoutingRequest::SetBalancer(host, Some(balancer));
            (self.requests).push(cx, Label::Start, Request::Routing(request));
        }
        if script.domains.has_acme {
            (self.requests).push(cx, Label::Start, super::certificates::enabling());
        }
        self.plan(cx, LOOK_EVERY, Due::Domains);
    }

    pub(super) fn attend_domains(&mut self, cx: &mut Context<'_>) {
        self.plan(cx, LOOK_EVERY, Due::Domains);
        if self.script.domains.has_acme {
            self.order_certificates(cx);
        }
        self.check_domains(cx);
    }

    /// Updates whether each domain answers.
    pub(super) fn check_domains(&mut self, cx: &mut Context<'_>) {
        if self.domains.balancers.is_empty() {
            return;
        }
        self.domains.reload(cx);
        for domain in Vec::from_iter(self.domains.problems.keys().cloned()) {
            let problem = self.problem(cx, &domain);
            let gauge = format!("{}{domain}", Outcome::ANSWERING);
            let subject = Subject::Domain(domain.clone());
            if let Some(cause) = &problem {
                cx.gauge(gauge, 0);
                if self.domains.first_answers.contains_key(&domain) {
                    cx.begin_outage(subject, cause.clone());
                }
            } else {
                cx.gauge(gauge, 1);
                cx.end_outage(subject);
                let first = self.domains.first_answers.entry(domain.clone());
                first.or_insert(cx.now());
            }
            self.domains.problems.insert(domain, problem);
        }
    }

    /// Why a domain does not answer. Clients try all load balancers.
    fn problem(&self, cx: &Context<'_>, domain: &str) -> Option<String> {
        let clients = self.script.clients_at.as_ref().and_then(|at| cx.node(at));
        let mut problem = "no load balancer is up".to_owned();
        for (node, routes) in &self.domains.balancers {
            if !cx.has_power(*node) {
                continue;
            }
            problem = match routes.get(domain) {
                _ if clients.is_some_and(|at| !cx.are_linked(at, *node)) => {
                    format!("the clients are cut off from {}", cx.name_of(*node))
                }
                None => format!("{} has no route for it", cx.name_of(*node)),
                Some(backends) => {
                    let mut all = backends.iter();
                    all.find_map(|one| self.problem_of_route(cx, *node, one))?
                }
            };
        }
        Some(problem)
    }

    fn problem_of_route(
        &self,
        cx: &Context<'_>,
        balancer: NodeIndex,
        backend: &Backend,
    ) -> Option<String> {
        let Backend { app, route, tasks } = backend;
        if self.script.domains.has_acme
            && let Some(problem) = self.certificates.problem(cx, route)
        {
            return Some(problem.into());
        }
        let site = route.publication.site()?;
        let mut reached = self.dependencies.reached(cx, balancer, app);
        if site.redirect.is_some() || reached.any(|instance| tasks.contains(instance)) {
            return None;
        }
        Some(format!(
            "no load balancer reaches a ready instance of {app}"
        ))
    }

    pub(super) fn domain_findings(&self, cx: &Context<'_>) -> Vec<Finding> {
        let finding = |(domain, tolerated): (&String, &Duration)| {
            let (broken_at, found) = self.judge_domain(cx, domain, *tolerated);
            let limit = if tolerated.is_zero() {
                "0s".to_owned()
            } else {
                show_duration(*tolerated)
            };
            Finding {
                demand: format!("answering: {domain} {limit}"),
                found,
                broken_at,
            }
        };
        self.script.domains.answering.iter().map(finding).collect()
    }

    /// When an assertion first failed, and what was observed.
    fn judge_domain(
        &self,
        cx: &Context<'_>,
        domain: &str,
        tolerated: Duration,
    ) -> (Option<Duration>, String) {
        let now = cx.now();
        let Some(first) = self.domains.first_answers.get(domain) else {
            let problem = self.domains.problems.get(domain).and_then(Option::as_deref);
            let problem = problem.unwrap_or("no app published it");
            return (Some(now), format!("it never answered, because {problem}"));
        };
        let outages = cx.observer().outages.of(&Subject::Domain(domain.into()));
        let mut all = outages.iter();
        if let Some(outage) = all.find(|one| one.until.is_none() || one.length(now) > tolerated) {
            let length = show_duration(outage.length(now));
            let from = show_duration(outage.from);
            let end = match outage.until {
                Some(_) => "on",
                None => "to the end of the run",
            };
            let cause = &outage.cause;
            let found = format!("no answer for {length} from {from} {end}, because {cause}");
            return (Some(outage.from), found);
        }
        let found = match outages.iter().map(|one| one.length(now)).max() {
            Some(longest) => format!("the longest outage lasted {}", show_duration(longest)),
            None => format!("no outage from {} on", show_duration(*first)),
        };
        (None, found)
    }
}
