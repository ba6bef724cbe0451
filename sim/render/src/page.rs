//! One self-contained page with text, tables and pictures. It loads nothing from elsewhere.

use crate::html::escape;
use crate::table::Table;
use std::fmt::Write as _;

/// The style sheet of all pages. In dark mode it also recolours SVG pictures. It selects their
/// background, text and grid elements by their original colour values.
const STYLE: &str = "\
:root{color-scheme:light dark;--paper:#fff;--ink:#1a1a1a;--muted:#555;--line:#ddd;--soft:#f3f3f3}\
@media screen and (prefers-color-scheme:dark){\
:root{--paper:#161616;--ink:#eee;--muted:#aaa;--line:#3d3d3d;--soft:#2a2a2a}}\
body{font:16px/1.5 system-ui,sans-serif;max-width:60rem;margin:2rem auto;padding:0 1rem;\
color:var(--ink);background:var(--paper)}\
h1{line-height:1.2}h2{margin:2.2rem 0 .5rem;line-height:1.25}\
table{border-collapse:collapse;margin:1rem 0}\
td,th{padding:.25rem .75rem;border-bottom:1px solid var(--line);text-align:left;\
vertical-align:top}\
th{vertical-align:bottom;line-height:1.25}\
.verdict{font-size:1.7rem;font-weight:650;line-height:1.25;margin:.8rem 0 .3rem}\
.about{color:var(--muted);margin:.3rem 0 1.2rem}.next{margin:.6rem 0}\
.number{text-align:right;font-variant-numeric:tabular-nums}\
.short{white-space:nowrap}td:not([class]){min-width:9rem}\
.wide{overflow-x:auto}\
@media screen and (max-width:45rem){.wide{overflow-x:visible}\
td,th{padding:.25rem .4rem}\
.short{white-space:normal}td:not([class]){min-width:8rem;overflow-wrap:anywhere}\
.stacked,.stacked tbody,.stacked tr{display:block}.stacked thead,.stacked td:empty{display:none}\
.stacked tr{padding:.5rem 0;border-bottom:1px solid var(--line)}\
.stacked td{display:flex;justify-content:space-between;gap:1rem;padding:.1rem 0;border:0;\
text-align:right}.stacked td:first-child{font-weight:600}\
.stacked td::before{content:attr(data-header);color:var(--muted);font-weight:400;\
text-align:left;flex:none;max-width:45%;overflow-wrap:normal}}\
figure{margin:1.2rem 0;overflow-x:auto}\
figcaption{margin:.3rem 0;font-weight:600;position:sticky;left:0}\
.more{display:none;color:var(--muted);font-size:.85rem}\
@media screen and (max-width:45rem){.more{display:block}}\
svg{display:block;width:100%;min-width:44rem;height:auto;font-family:sans-serif}\
svg.narrow{display:none}\
@media screen and (max-width:45rem){svg.broad{display:none}\
svg.narrow{display:block;min-width:0;max-width:30rem}}\
svg rect[opacity=\"0\"]:hover{opacity:.15}\
svg rect[fill=\"#FFFFFF\"]{fill:var(--paper)}\
svg text[fill=\"#000000\"],svg text[fill=\"#1F1F1F\"]{fill:var(--ink)}\
svg text[fill=\"#5F5F5F\"]{fill:var(--muted)}\
svg [stroke=\"#000000\"],svg [stroke=\"#1F1F1F\"]{stroke:var(--ink)}\
svg [stroke=\"#DEDEDE\"]{stroke:var(--line)}\
footer{color:var(--muted);font-size:.85rem;margin-top:2rem}\
code{background:var(--soft);padding:.1rem .3rem;overflow-wrap:anywhere}\
@media print{body{margin:0;max-width:none;font-size:11pt}svg{min-width:0}\
figure,tr{break-inside:avoid}\
h2{break-after:avoid}}";

/// A hint for narrow screens, above each picture that is too wide for them.
const MORE: &str = "<p class=\"more\">\u{2194} Move the picture sideways to see all of it.</p>";

/// A page to which text, tables and pictures are added from top to bottom.
#[derive(Clone, Debug)]
pub struct Page {
    title: String,
    body: String,
}

impl Page {
    /// Creates a page that has this title and no content yet.
    #[must_use]
    pub fn new(title: &str) -> Page {
        Page {
            title: title.to_owned(),
            body: String::new(),
        }
    }

    /// Adds the heading of a new part.
    pub fn heading(&mut self, text: &str) {
        let _ = writeln!(self.body, "<h2>{}</h2>", escape(text));
    }

    /// Adds the result in large letters, and a line with an explanation below it.
    pub fn verdict(&mut self, verdict: &str, about: &str) {
        if !verdict.is_empty() {
            let _ = writeln!(self.body, "<p class=\"verdict\">{}</p>", escape(verdict));
        }
        if !about.is_empty() {
            let _ = writeln!(self.body, "<p class=\"about\">{}</p>", escape(about));
        }
    }

    /// Adds a suggested next step: its purpose, and the command to run.
    pub fn step(&mut self, what: &str, command: &str) {
        let what = escape(what);
        let command = escape(command);
        let _ = writeln!(
            self.body,
            "<p class=\"next\">{what}:<br><code>{command}</code></p>"
        );
    }

    /// Adds a paragraph.
    pub fn text(&mut self, text: &str) {
        let _ = writeln!(self.body, "<p>{}</p>", escape(text));
    }

    /// Adds a command that the user typed.
    pub fn command(&mut self, text: &str) {
        let _ = writeln!(self.body, "<p><code>{}</code></p>", escape(text));
    }

    /// Adds HTML that the caller has escaped.
    pub fn markup(&mut self, html: &str) {
        let _ = writeln!(self.body, "{html}");
    }

    /// Adds a table.
    pub fn table(&mut self, table: &Table) {
        let _ = writeln!(self.body, "<div class=\"wide\">\n{}</div>", table.html());
    }

    /// Adds a picture with a caption that explains it; `svg` is not escaped.
    pub fn figure(&mut self, svg: &str, reading: &str) {
        let caption = match reading {
            "" => String::new(),
            _ => format!("<figcaption>{}</figcaption>\n", escape(reading)),
        };
        let more = match svg.contains("<svg class=\"narrow\"") {
            true => "",
            false => MORE,
        };
        let _ = writeln!(self.body, "{more}\n<figure>\n{caption}{svg}</figure>");
    }

    /// The whole document; `footer` is not escaped.
    #[must_use]
    pub fn html(&self, footer: &str) -> String {
        let title = escape(&self.title);
        format!(
            "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\
             <meta name=\"viewport\" content=\"width=device-width\"><title>{title}</title>\
             <style>{STYLE}</style></head><body>\n<h1>{title}</h1>\n{}\
             <footer>{footer}</footer>\n</body></html>\n",
            self.body
        )
    }
}
