//! Published ports and domains.

use super::{Context, Draft};
use crate::budget;
use crate::node::Node;
use crate::options::DomainChoice;
use crate::project::Port;
use crate::remark::{Remark, excerpt, quoted};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The most ports of one service, with ranges expanded.
const PORTS_MAX: usize = 1_000;

/// What a port costs besides its entry, with its publication and its messages.
const PORT_BYTES: usize = 1 << 10;

/// The usual ports of databases, caches and brokers, which often run without a password.
const DATABASES: [u16; 14] = [
    1433, 1521, 2379, 3306, 5432, 5672, 5984, 6379, 8123, 9042, 9200, 9300, 11211, 27017,
];

pub(super) fn apply(drafts: &mut [Draft], cx: &mut Context<'_>) {
    let mut entries = Vec::new();
    for draft in drafts.iter_mut() {
        let own = read(&draft.node, cx);
        let own = cx.check(own).unwrap_or_default();
        draft.facts.ports = own.iter().map(|(port, _)| port.clone()).collect();
        entries.push(own);
    }
    // For each service with a domain, the container's ports that its domains lead to.
    let mut served: BTreeMap<usize, Vec<u16>> = BTreeMap::new();
    for choice in &cx.options.domains {
        let Some((index, port)) = cx.check(target(choice, drafts, cx.whole())) else {
            continue;
        };
        let origin = drafts[index]
            .node
            .get("ports")
            .unwrap_or(&drafts[index].node)
            .clone();
        drafts[index].push(
            "publish",
            json!({ "domain": choice.domain, "port": port }),
            &origin,
        );
        served.entry(index).or_default().push(port);
    }
    let mut owners = BTreeMap::new();
    for (index, own) in entries.iter().enumerate() {
        let draft = &mut drafts[index];
        if !served.contains_key(&index) {
            refuse_forgotten_domain(draft, cx);
        }
        for (port, node) in own {
            let is_web = matches!(port.published, Some(80 | 443));
            let is_replaced = match served.get(&index) {
                Some(targets) => is_web || targets.contains(&port.target),
                None => is_web && draft.native("publish").is_some(),
            };
            let Some(number) = decide(port, node, is_replaced, draft, cx) else {
                continue;
            };
            match owners.insert(number, (index, port.target)) {
                None => {
                    let path = draft.push(
                        "publish",
                        json!({ "tcpPort": number, "port": port.target }),
                        node,
                    );
                    let written = port.published.unwrap_or(number);
                    let advice = format!(
                        "To change it, add `--port {written}=PORT` or `--port {written}=none`"
                    );
                    draft.origins.insert(path, node.remark(advice));
                }
                Some(earlier) if earlier == (index, port.target) => {}
                Some(_) => cx.refusals.push(node.remark(format!(
                    "port {number} is published twice: change one of them"
                ))),
            }
        }
    }
    for choice in &cx.options.ports {
        let mut all = entries.iter().flatten();
        if !all.any(|(port, _)| {
            port.published == Some(choice.written) && (port.protocol == "udp") == choice.is_udp
        }) {
            let refusal = cx.whole().remark(format!(
                "no service publishes port {}: correct --port",
                choice.written
            ));
            cx.refusals.push(refusal);
        }
    }
}

/// Flags are not stored, so a run that lacks `--domain` would take the site offline.
fn refuse_forgotten_domain(draft: &Draft, cx: &mut Context<'_>) {
    if draft.native("publish").is_some() || draft.job.is_some() {
        return;
    }
    let running = cx.running(draft).map(|app| app["publish"].clone());
    for entry in running.iter().filter_map(Value::as_array).flatten() {
        let Some(domain) = entry["domain"].as_str() else {
            continue;
        };
        let mut flags = cx.options.domains.iter();
        if flags.any(|flag| flag.domain.eq_ignore_ascii_case(domain)) {
            continue;
        }
        let mut service = quoted(&draft.facts.name).into_owned();
        if let Some(port) = entry["port"].as_u64() {
            service += &format!(":{port}");
        }
        cx.ask(draft.node.remark(format!(
            "would lose a domain. To keep it, add `--domain {service}={}`. To stop publishing it, \
             write `publish: []` in the service's x-tepui",
            quoted(domain)
        )));
    }
}

/// The load balancers' port for an entry, or `None` if it is not published.
fn decide(
    port: &Port,
    node: &Node,
    is_replaced: bool,
    draft: &Draft,
    cx: &mut Context<'_>,
) -> Option<u16> {
    let is_tcp = port.protocol == "tcp";
    let mut choices = cx.options.ports.iter().rev();
    if let Some(choice) =
        choices.find(|one| Some(one.written) == port.published && one.is_udp != is_tcp)
    {
        return choice.published;
    }
    let is_loopback =
        port.address.starts_with("127.") || matches!(&*port.address, "::1" | "localhost");
    let why = match port.published {
        _ if is_replaced => "the domain takes its place",
        _ if is_loopback => "it is bound to loopback. `tepui exec` and the other services reach it",
        _ if draft.is_step() => "a step serves nothing",
        None => "it names no port of the host",
        Some(number) => match question(port, number, &quoted(&draft.facts.name)) {
            None => return Some(number),
            Some(question) => {
                cx.ask(node.remark(question));
                return None;
            }
        },
    };
    cx.note(node, format!("is not published: {why}"));
    None
}

/// What the user must decide before the port `number` is published.
fn question(port: &Port, number: u16, service: &str) -> Option<String> {
    let confirm = format!(
        "Confirm with `--port {number}={number}`, or keep it inside the \
                           project with `--port {number}=none`"
    );
    if port.protocol != "tcp" {
        Some(format!(
            "load balancers forward only TCP. Leave it out with `--port {number}/udp=none`, or put \
             the service on one host's network with networks and constraints in x-tepui"
        ))
    } else if number == 80 || number == 443 {
        Some(format!(
            "all projects share ports 80 and 443, by their domains. Add `--domain \
             {service}=shop.example.com`, or `--port {number}=PORT` for another port"
        ))
    } else if DATABASES.contains(&port.target) || DATABASES.contains(&number) {
        Some(format!(
            "would open a database's port to all who reach the load balancers. {confirm}"
        ))
    } else if !matches!(&*port.address, "" | "0.0.0.0" | "::") {
        Some(format!(
            "would be open on all addresses of the load balancers, not only on {}. {confirm}",
            excerpt(&port.address)
        ))
    } else {
        None
    }
}

/// The container's port that serves plain HTTP, if the service's keys leave no choice.
pub(super) fn web_port(draft: &Draft) -> Option<u16> {
    let tcp = || {
        draft
            .facts
            .ports
            .iter()
            .filter(|port| port.protocol == "tcp")
    };
    let usual = tcp()
        .find(|port| port.published == Some(80))
        .or_else(|| tcp().find(|port| port.target == 80));
    if let Some(port) = usual {
        return Some(port.target);
    }
    let plain = tcp().filter(|port| port.published != Some(443) && port.target != 443);
    let mut targets = Vec::from_iter(plain.map(|port| port.target));
    if targets.is_empty() {
        let exposed = draft.node.items_of("expose").ok()?.iter();
        targets.extend(exposed.filter_map(|item| {
            item.text()
                .ok()?
                .trim_end_matches("/tcp")
                .parse::<u16>()
                .ok()
        }));
    }
    targets.retain(|port| !DATABASES.contains(port));
    targets.dedup();
    match targets[..] {
        [only] => Some(only),
        _ => None,
    }
}

/// The service and the port that a domain leads to.
fn target(choice: &DomainChoice, drafts: &[Draft], whole: &Node) -> Result<(usize, u16), Remark> {
    let domain = quoted(&choice.domain);
    let having = |test: &dyn Fn(&Draft) -> bool| {
        Vec::from_iter((0..drafts.len()).filter(|index| test(&drafts[*index])))
    };
    let candidates = match &choice.service {
        Some(name) => having(&|draft| draft.facts.name == *name || draft.id == *name),
        None => match having(&|draft| {
            draft
                .facts
                .ports
                .iter()
                .any(|port| port.published == Some(80))
        }) {
            none if none.is_empty() => {
                having(&|draft| !draft.facts.ports.is_empty() && web_port(draft).is_some())
            }
            some => some,
        },
    };
    let [index] = candidates[..] else {
        return Err(whole.remark(format!(
            "write `--domain SERVICE={domain}`, with one of these services"
        )));
    };
    let draft = &drafts[index];
    let port = choice.port.or_else(|| web_port(draft)).ok_or_else(|| {
        let name = quoted(&draft.facts.name);
        draft.node.remark(format!(
            "write `--domain {name}:PORT={domain}`, with the port on which it serves plain HTTP"
        ))
    })?;
    Ok((index, port))
}

fn read(service: &Node, cx: &mut Context<'_>) -> Result<Vec<(Port, Node)>, Remark> {
    let mut ports: Vec<(Port, Node)> = Vec::new();
    for item in service.items_of("ports")? {
        let invalid = || item.remark("must be [[ADDRESS:]PORT:]PORT[/PROTOCOL], such as 8080:80");
        let (address, published, target, protocol) = if item.is_map() {
            item.only_keys(&[
                "target",
                "published",
                "host_ip",
                "protocol",
                "app_protocol",
                "mode",
                "name",
            ])?;
            let why = "the load balancers forward each published port";
            super::keys::ignore_keys(item, &["mode", "name", "app_protocol"], why, cx);
            let optional = |key| item.text_of(key).map(Option::unwrap_or_default);
            (
                optional("host_ip")?,
                optional("published")?,
                item.required("target")?,
                optional("protocol")?,
            )
        } else {
            let (mapping, protocol) = item.text()?.split_once('/').unwrap_or((item.text()?, ""));
            let mut parts = mapping.rsplitn(3, ':');
            let mut next = || parts.next().unwrap_or_default();
            let (target, published) = (next(), next());
            (next().trim_matches(['[', ']']), published, target, protocol)
        };
        let targets = range(target).ok_or_else(invalid)?;
        let mut published = match published {
            "" | "0" => None,
            text => Some(range(text).ok_or_else(invalid)?),
        };
        if targets.len() > 1
            && published
                .as_ref()
                .is_some_and(|own| own.len() != targets.len())
        {
            return Err(item.remark("needs two ranges of the same length"));
        }
        if ports.len() + targets.len() > PORTS_MAX {
            return Err(item.remark(format!("gives the service more than {PORTS_MAX} ports")));
        }
        let bytes = targets.len() * (PORT_BYTES + budget::size(item));
        cx.budget.spend(bytes, item)?;
        for target in targets {
            let port = Port {
                address: address.into(),
                published: published.as_mut().and_then(Iterator::next),
                target,
                protocol: if protocol.is_empty() {
                    "tcp".into()
                } else {
                    protocol.to_ascii_lowercase()
                },
            };
            if !ports.iter().any(|(known, _)| *known == port) {
                ports.push((port, item.clone()));
            }
        }
    }
    Ok(ports)
}

fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let range = first.trim().parse().ok()?..=last.trim().parse().ok()?;
    (!range.is_empty() && !range.contains(&0)).then_some(range)
}
