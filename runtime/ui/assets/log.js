// @ts-check
// Appends new lines to an app's log, and shows their times in the user's time zone.
import { setting } from "./settings.js";

const POLL_MS = 1000;

/** The most lines that stay on the page. */
const LINES_MAX = 5000;

/** @typedef {{ at: string | null, instance: string, stream: string, text: string }} Line */
/** @typedef {{ lines: Line[], lines_omitted: number, problems: string[], next: string }} Log */

/** Writes the times of lines. @param {Iterable<Element>} rows */
function showTimes(rows) {
  const timeZone = setting("zone") === "utc" ? "UTC" : undefined;
  const clock = new Intl.DateTimeFormat("en-GB", { timeZone, timeStyle: "medium" });
  const day = new Intl.DateTimeFormat("en-GB", { timeZone, day: "numeric", month: "short" });
  const today = day.format(new Date());
  for (const row of rows) {
    const cell = row.firstElementChild;
    const at = new Date(cell?.getAttribute("data-at") ?? "");
    if (!cell || Number.isNaN(at.getTime())) continue;
    const date = day.format(at);
    cell.textContent = date === today ? clock.format(at) : `${date} ${clock.format(at)}`;
    cell.setAttribute("title", at.toISOString());
  }
}

/** @param {string} tag @param {string} text */
function element(tag, text) {
  return Object.assign(document.createElement(tag), { textContent: text });
}

/** @param {Line} line */
function rowOf(line) {
  const row = document.createElement("div");
  row.className = `from-${line.stream}`;
  const time = element("span", "");
  if (line.at) time.dataset.at = line.at;
  row.append(time, element("span", line.instance), element("span", line.text));
  return row;
}

/** Whether the log shows its end, and appends new lines. */
let follows = true;

/** Pauses the log when the user scrolls up, but not when lines wrap differently.
 * @param {HTMLElement} view */
function watchScrolling(view) {
  let top = view.scrollTop;
  view.addEventListener("scroll", () => {
    if (view.scrollHeight - view.scrollTop - view.clientHeight < 40) follows = true;
    else if (view.scrollTop < top) follows = false;
    top = view.scrollTop;
  });
}

/** @param {HTMLElement} view @param {Log} log */
function append(view, log) {
  const rows = log.lines.map(rowOf);
  if (log.lines_omitted > 0) {
    const text = `${log.lines_omitted} lines were skipped here.`;
    rows.unshift(rowOf({ at: null, instance: "", stream: "note", text }));
  }
  showTimes(rows);
  view.append(...rows);
  while (view.childElementCount > LINES_MAX) view.firstElementChild?.remove();
  if (follows) view.scrollTop = view.scrollHeight;
  view.dataset.log = log.next;
  const problems = log.problems.map((text) => element("li", text));
  document.querySelector("[data-log-problems]")?.replaceChildren(...problems);
}

/** Reads the new lines, and returns the state to show. @param {HTMLElement} view */
async function read(view) {
  // New lines would push out the ones that the user reads. The cursor keeps the place.
  if (!follows) return "Paused. Scroll to the end to continue.";
  const query = new URLSearchParams(location.search);
  query.set("after", view.dataset.log ?? "");
  try {
    const answer = await fetch(`/tepui/v1/log?${query}`);
    if (answer.status === 401) return "Your session has ended. Reload the page to log in.";
    const body = await answer.json();
    if (!answer.ok) return String(body.error);
    append(view, body);
    return "Live";
  } catch {
    return "No answer. Trying again.";
  }
}

/** @param {HTMLElement} view */
async function poll(view) {
  const began = performance.now();
  const state = document.querySelector("[data-log-state]");
  if (state && !document.hidden) {
    const text = await read(view);
    // Screen readers announce every assignment.
    if (state.textContent !== text) state.textContent = text;
  }
  // A slow master is asked less often.
  setTimeout(poll, Math.max(POLL_MS, 2 * (performance.now() - began)), view);
}

const view = document.querySelector("[data-log]");
if (view instanceof HTMLElement) {
  showTimes(view.children);
  addEventListener("tepui-setting", () => showTimes(view.children));
  view.scrollTop = view.scrollHeight;
  watchScrolling(view);
  setTimeout(poll, POLL_MS, view);
}
