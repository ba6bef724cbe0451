//! The rules for `publish`, `allowFrom` and `timeouts`.

use super::Rules;
use crate::definition::{
    DRAIN_TIMEOUT_MAX, Listener, PathId, Publication, Routing, Site, TargetPort, Tls,
};
use alloc::collections::BTreeSet;
use alloc::format;
use core::time::Duration;
use tepui_core::access::check_secret_name;
use tepui_workload::Protocol;

const PUBLISHED_MAX: usize = 100;
const GROUPS_MAX: usize = 100;

/// The limits of DNS.
const DOMAIN_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

const PATH_BYTES_MAX: usize = 253;

/// HAProxy stores timeouts as milliseconds in 31 bits, which is a little more than this.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 24 * 3_600);

fn is_dns_label(label: &str) -> bool {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    (1..=LABEL_BYTES_MAX).contains(&label.len())
        && label.bytes().all(is_allowed)
        && !label.starts_with('-')
        && !label.ends_with('-')
}

/// Says what is wrong with a domain, if anything is.
fn domain_problem(domain: &str) -> Option<&'static str> {
    let name = domain.trim_prefix("*.");
    let last = name.rsplit('.').next().unwrap_or_default();
    if domain.contains("://") {
        Some("remove the scheme, such as https://")
    } else if domain.contains('/') {
        Some("put the path into the field `path`")
    } else if domain.contains([',', ' ']) {
        Some("give each domain its own entry in `publish`")
    } else if domain.contains(':') {
        Some("remove the port. The field `port` selects the app's port")
    } else if !domain.is_ascii() {
        Some("write an international name in its ASCII form, which starts with xn--")
    } else if domain.len() > DOMAIN_BYTES_MAX || !name.split('.').all(is_dns_label) {
        Some("use letters, digits and hyphens, with dots between them, as in shop.example.com")
    } else if last.bytes().all(|byte| byte.is_ascii_digit()) {
        Some("use a domain instead of an IP address")
    } else if name != domain && !name.contains('.') {
        Some("a wildcard cannot cover a whole top-level domain")
    } else {
        None
    }
}

/// Says what is wrong with the domain to which a site redirects, if anything is.
fn redirect_problem(site: &Site, target: &str) -> Option<&'static str> {
    if target.contains(['/', ':', ',', ' ', '*']) {
        Some("give one domain, such as example.com. Requests keep their scheme, port and path")
    } else if target == site.domain {
        Some("a domain cannot redirect to itself")
    } else {
        domain_problem(target)
    }
}

/// Whether the app's own redirects lead from this site back to it.
fn redirects_in_circle(routing: &Routing, start: &Site) -> bool {
    let next = |site: &&Site| {
        let target = site.redirect.as_ref()?;
        let mut sites = routing.sites();
        sites.find(|other| other.domain == *target && other.path.is_none())
    };
    let visited = core::iter::successors(Some(start), next).skip(1);
    visited.take(PUBLISHED_MAX).any(|site| site == start)
}

impl Rules<'_> {
    pub(super) fn routing(&mut self) {
        let routing = &self.app.routing;
        self.top_level_groups(&routing.allowed, "/allowFrom");
        let allows_others = routing.is_open || !routing.allowed.is_empty();
        self.require(
            !allows_others || self.app.network.is_cluster(),
            "/allowFrom",
            "requires the cluster network: add `networks: [{mode: container}]`",
        );
        for (name, timeout) in [
            ("responseSeconds", routing.response_timeout),
            ("idleSeconds", routing.idle_timeout),
        ] {
            let range = Duration::from_secs(1)..=TIMEOUT_MAX;
            self.require(
                timeout.is_none_or(|timeout| range.contains(&timeout)),
                &format!("/timeouts/{name}"),
                &format!("must be from 1 to {}", TIMEOUT_MAX.as_secs()),
            );
        }
        self.require(
            routing.drain_timeout <= Some(DRAIN_TIMEOUT_MAX),
            "/timeouts/drainSeconds",
            &format!("must be at most {}", DRAIN_TIMEOUT_MAX.as_secs()),
        );
        if !self.at_most(routing.published.len(), PUBLISHED_MAX, "/publish") {
            return;
        }
        let mut addresses = BTreeSet::new();
        for (index, publication) in routing.published.iter().enumerate() {
            let place = format!("/publish({index})");
            match &publication.listener {
                Listener::Domain(site) => self.site(site, &place),
                Listener::Tcp(port) => {
                    let path = format!("{place}/tcpPort");
                    self.require(*port != 0, &path, "must be from 1 to 65535");
                }
            }
            match publication.site() {
                Some(site) if site.redirect.is_some() => self.require(
                    publication.target == TargetPort::First && !site.is_http2,
                    &format!("{place}/redirect"),
                    "cannot be combined with port or protocol, because no request reaches the app",
                ),
                _ => self.target_port(publication, &format!("{place}/port")),
            }
            let is_new = addresses.insert(publication.address());
            self.require(is_new, &place, "repeats an earlier entry");
        }
    }

    fn site(&mut self, site: &Site, place: &str) {
        if let Some(fix) = domain_problem(&site.domain) {
            let message = format!("is not a valid domain: {fix}");
            self.require(false, &format!("{place}/domain"), &message);
        }
        if let Some(path) = &site.path {
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"/._~-".contains(&byte);
            self.require(
                path.starts_with('/')
                    && path.len() <= PATH_BYTES_MAX
                    && path.bytes().all(is_allowed),
                &format!("{place}/path"),
                "must be a path such as /api, made of letters, digits and the characters / . _ ~ -",
            );
        }
        self.require(
            !site.strips_prefix || site.path.is_some(),
            &format!("{place}/stripPrefix"),
            "requires a path, such as /api",
        );
        if let Some(target) = &site.redirect
            && let Some(fix) = redirect_problem(site, target)
        {
            let message = format!("is not a valid domain to redirect to: {fix}");
            self.require(false, &format!("{place}/redirect"), &message);
        } else if redirects_in_circle(&self.app.routing, site) {
            let message = "leads back to this entry: publish the target without a redirect";
            self.require(false, &format!("{place}/redirect"), message);
        }
        let path = format!("{place}/tls");
        match &site.tls {
            Tls::Automatic => self.require(
                !site.domain.starts_with("*."),
                &path,
                "a wildcard domain cannot get an automatic certificate: supply one with \
                 `tls: {secret: NAME}`, or set `tls: none`",
            ),
            Tls::Secret(name) => {
                if let Err(why) = check_secret_name(name) {
                    self.require(false, &path, &why.0);
                }
            }
            Tls::Off => {}
        }
        self.top_level_groups(&site.shared_with, &format!("{place}/shareWith"));
    }

    /// Checks that the app has the port that a publication selects, and that it accepts TCP.
    fn target_port(&mut self, publication: &Publication, path: &str) {
        let app = self.app;
        if let TargetPort::Number(number) = publication.target {
            self.require(number != 0, path, "must be from 1 to 65535");
            if app.network.is_cluster() {
                return;
            }
        }
        let Some(index) = app.port_index(&publication.target) else {
            let message = match publication.target {
                TargetPort::First if app.network.is_cluster() => {
                    "is required: give the port on which the container listens, such as 80"
                }
                TargetPort::First => "cannot be chosen, because the app has no ports",
                TargetPort::Name(_) => "must be the name of one of the app's ports",
                TargetPort::Number(_) => {
                    "must be a containerPort of the app. On the host's network, give a port's \
                     name, or omit this field for $PORT0"
                }
            };
            return self.require(false, path, message);
        };
        let is_tcp = app.ports[index].protocol != Protocol::Udp;
        self.require(
            is_tcp,
            path,
            "is a UDP port, which load balancers cannot serve",
        );
    }

    fn top_level_groups(&mut self, groups: &[PathId], path: &str) {
        if !self.at_most(groups.len(), GROUPS_MAX, path) {
            return;
        }
        for group in groups {
            if let [top, _, ..] = group.parts().collect::<alloc::vec::Vec<_>>()[..] {
                let message = format!("must list only top-level groups: use /{top} for {group}");
                self.require(false, path, &message);
            }
        }
    }
}
