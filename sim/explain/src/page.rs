//! Renders a self-contained HTML report of a run: the result, its causes, the chart and the
//! messages.

use crate::chart::View;
use crate::overview::Overview;
use crate::text::{Link, OTHER_FAULTS};
use crate::words::moment;
use crate::{Event, Explanation, Filter, Story, Weight};
use tepui_render::{Page, escape, plain};

/// The maximum length of the message list. Up to three quarters of it may precede the failure.
const MESSAGES_MAX: usize = 4_000;

impl Story {
    /// Renders the chart of the whole run as a standalone SVG file.
    #[must_use]
    pub fn svg(&self) -> String {
        let explanation = &self.explain();
        let view = View {
            story: self,
            explanation,
            links: &self.links(explanation),
            filter: &Filter::default(),
            name: "run",
        };
        view.svg("broad")
    }

    /// Renders the HTML report. The filter selects lanes, the time range and messages. It does not
    /// affect the explanation.
    #[must_use]
    pub fn html(&self, filter: &Filter) -> String {
        let explanation = &self.explain();
        let links = &self.links(explanation);
        let mut page = Page::new(&self.title);
        page.markup(concat!("<style>", include_str!("page.css"), "</style>"));
        self.add_beginning(&mut page, explanation);
        let chart = |page: &mut Page, name, filter: &Filter, caption| {
            let story = self;
            let view = View {
                story,
                explanation,
                links,
                filter,
                name,
            };
            page.figure(&(view.svg("broad") + &view.svg("narrow")), caption);
        };
        if !links.is_empty() {
            page.heading("How it came about");
            page.text(&self.chain_heading(explanation));
            let rows = links.iter().map(|link| self.row(link.event, &link.text));
            page.markup(&list("ol class=\"events chain\"", rows));
        }
        let row = |event| self.row(event, &self.describe(event, &explanation.ids));
        let faults = self.besides_chain(explanation, true);
        if !faults.is_empty() {
            page.text(OTHER_FAULTS);
            page.markup(&list("ol class=\"events\"", faults.into_iter().map(row)));
        }
        page.heading("The run");
        chart(&mut page, "run", filter, self.caption());
        if let Some(close) = self.close_up(links) {
            chart(
                &mut page,
                "close",
                &close,
                "The time and the nodes of the chain.",
            );
        }
        if !explanation.history.is_empty() {
            page.heading("The things concerned, and the faults");
            let events = explanation.history.iter().map(|index| &self.events[*index]);
            page.markup(&list("ol class=\"events\"", events.map(row)));
        }
        if self.overview.is_some() && self.failure.is_none() {
            page.heading("The recording");
            page.text(&self.answer);
            self.notes.iter().for_each(|note| page.text(note));
        }
        self.add_messages(&mut page, filter);
        if !self.repeat.is_empty() {
            page.step("Repeat this run", &self.repeat);
        }
        page.html(concat!("<script>", include_str!("page.js"), "</script>"))
    }

    fn add_beginning(&self, page: &mut Page, explanation: &Explanation) {
        let Some(overview) = &self.overview else {
            return self.add_answer(page, explanation);
        };
        if self.failure.is_some() {
            // Show the failure first. A replay that differs from the recording, or panics, matters
            // more than what happened to the apps.
            self.add_answer(page, explanation);
            page.heading(&overview.headline);
        } else {
            page.verdict(&overview.headline, "");
        }
        add_overview(page, overview);
    }

    fn caption(&self) -> &'static str {
        if self.failure.is_some() {
            "Each leader has a colour. The red line is the failure; numbers are links."
        } else if self.series.iter().any(|series| !series.unknown.is_empty()) {
            "Each leader has a colour. In a grey area, the count is unknown: no leader was \
             recorded, or agents were still registering with a new one."
        } else {
            "Each leader has a colour."
        }
    }

    fn add_answer(&self, page: &mut Page, explanation: &Explanation) {
        page.verdict(&self.answer, "");
        if let Some(failure) = &self.failure {
            let at = format!("At {}", moment(failure.at));
            let facts = [
                (at.as_str(), self.with_names(&failure.found)),
                ("Expected", failure.expected.clone()),
                ("Concerned", self.concerned(explanation)),
                ("Why", self.with_names(&failure.why.join(" "))),
            ];
            let facts = facts
                .iter()
                .filter(|(_, text)| !text.is_empty())
                .map(|(name, text)| format!("<dt>{name}<dd>{}", safe(text)));
            page.markup(&format!("<dl>{}</dl>", String::from_iter(facts)));
        }
        self.notes.iter().for_each(|note| page.text(note));
    }

    /// A filter that zooms in on the causal chain, if the chain is too small in the chart of the
    /// whole run.
    fn close_up(&self, links: &[Link<'_>]) -> Option<Filter> {
        let first = links.first()?.event.at;
        let last = links.last()?.event.at;
        let margin = (last - first) / 10 + 1_000_000;
        let lanes = links
            .iter()
            .filter_map(|link| link.event.node)
            .map(|node| self.nodes[self.nodes[node].lane].name.clone());
        (links.len() > 2 && last - first < self.end / 5).then(|| Filter {
            nodes: lanes.collect(),
            apps: Vec::new(),
            from: Some(first.saturating_sub(margin)),
            until: Some(last + margin),
        })
    }

    fn row(&self, event: &Event, text: &str) -> String {
        let (class, who) = match event.node {
            None => (" class=action", "action"),
            Some(_) if event.weight < Weight::Notable => (" class=plain", self.who(event)),
            Some(_) => ("", self.who(event)),
        };
        let at = moment(event.at);
        let who = safe(who);
        let text = safe(text);
        format!("<li{class}><time>{at}</time> <b>{who}</b> <span>{text}</span>\n")
    }

    fn add_messages(&self, page: &mut Page, filter: &Filter) {
        let at = self.failure.as_ref().map_or(0, |failure| failure.at);
        let split = self.events.partition_point(|event| event.at <= at);
        let (before, after) = self.events.split_at(split);
        let row = |event: &Event| {
            let text = (event.weight > Weight::Routine).then(|| self.describe(event, &[]))?;
            let is_kept = filter.keeps(event.at, self.who(event), &text);
            is_kept.then(|| (event.at, self.row(event, &text)))
        };
        let before = before.iter().rev().filter_map(row);
        let mut rows: Vec<(u64, String)> = before.take(MESSAGES_MAX * 3 / 4).collect();
        rows.reverse();
        let room = MESSAGES_MAX - rows.len();
        rows.extend(after.iter().filter_map(row).take(room));
        let (Some((first, _)), Some((last, _))) = (rows.first(), rows.last()) else {
            return page.text("No message matches the filters.");
        };
        page.markup(&format!(
            "<details><summary>Messages from {} to {}</summary><p class=\"about\">Heartbeats are \
             left out, and the page has at most {MESSAGES_MAX} messages: choose others with \
             --from, --until, --node and --app. A click on a chart shows that time.</p>\
             <p><label>With the words <input type=\"search\" placeholder=\"node, app or task\">\
             </label> <label>From second <input type=\"number\" step=\"any\" min=\"0\"></label> \
             <output></output></p>{}</details>",
            moment(*first),
            moment(*last),
            list("ol class=\"events\"", rows.iter().map(|row| row.1.clone()))
        ));
    }
}

fn add_overview(page: &mut Page, overview: &Overview) {
    overview.missing.iter().for_each(|text| page.text(text));
    let rows = overview.rows.iter().map(|row| {
        let class = if row.is_trouble { " class=action" } else { "" };
        let utc = safe(&row.utc);
        let at = moment(row.at);
        let text = safe(&row.text);
        format!("<li{class}><b>{utc}</b> <time>{at}</time> <span>{text}</span>\n")
    });
    page.markup(&list("ol class=\"events overview\"", rows));
    if overview.dropped > 0 {
        let dropped = overview.dropped;
        page.text(&format!(
            "Rows left out: {dropped}. Choose a time with --from and --until."
        ));
    }
}

fn safe(text: &str) -> String {
    escape(&plain(text))
}

fn list(tag: &str, rows: impl Iterator<Item = String>) -> String {
    format!("<{tag}>\n{}</ol>", String::from_iter(rows))
}
