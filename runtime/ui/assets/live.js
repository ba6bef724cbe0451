// @ts-check
// Keeps a page up to date. The server tells that something changed; then the page is fetched again,
// and the parts that differ are replaced. Only the server writes HTML.
import { follow } from "./tail.js";
import { adjust, show } from "./times.js";

const AGAIN_MS = 1000;
const POLL_MS = 3000;

/** @typedef {{ createHTML(text: string): string }} Policy */
/** @type {Policy} */
const policy = /** @type {any} */ (window).trustedTypes?.createPolicy("tepui", {
  // The text is a page of this server, which escapes everything that is not its own.
  createHTML: (/** @type {string} */ text) => text,
}) ?? { createHTML: (text) => text };

let at = document.documentElement.dataset.at ?? "";
let isWaiting = false;
let took = 0;

/** Whether the reader is busy in an element: then its rows must not move. @param {Element} element */
function isBusy(element) {
  return element.matches(":hover") || element.contains(document.activeElement)
    || element.querySelector("input:checked") !== null;
}

/** Replaces cells that changed. Rows that come or go wait while the reader is busy.
 * @param {Element} old @param {Element} fresh */
function swapRows(old, fresh) {
  const before = new Map([...old.querySelectorAll("tr[data-id]")].map((row) =>
    [row.getAttribute("data-id"), row]));
  const after = [...fresh.querySelectorAll("tr[data-id]")];
  const added = after.filter((row) => !before.has(row.getAttribute("data-id")));
  if (!isBusy(old)) {
    old.replaceWith(fresh);
    offer(fresh, 0);
    return;
  }
  for (const row of after) {
    const known = before.get(row.getAttribute("data-id"));
    if (!known) continue;
    [...row.children].forEach((cell, index) => {
      const shown = known.children[index];
      // A cell with the focus or a choice stays as it is.
      if (!shown || shown.querySelector("input") || shown.contains(document.activeElement)) return;
      if (shown.innerHTML === cell.innerHTML) return;
      cell.classList.add("changed");
      shown.replaceWith(cell);
    });
  }
  offer(old, added.length);
}

/** Says how many rows wait, with a button that shows them. @param {Element} list @param {number} count */
function offer(list, count) {
  document.querySelector(".newer")?.remove();
  if (count === 0) return;
  const button = document.createElement("button");
  button.type = "button";
  button.className = "newer";
  button.textContent = `${count} newer: show`;
  button.addEventListener("click", () => location.reload());
  list.before(button);
}

const SPEAK_MS = 10_000;
let changes = 0;
let spoken = 0;

/** Tells screen readers that the page changed, but not each time. */
function speak() {
  const status = document.querySelector("[data-changes]");
  if (!status || changes === 0 || performance.now() - spoken < SPEAK_MS) return;
  status.textContent = `${changes} ${changes === 1 ? "part" : "parts"} of this page changed.`;
  changes = 0;
  spoken = performance.now();
}

/** @param {Document} page */
function swap(page) {
  adjust(page);
  at = page.documentElement.dataset.at ?? at;
  for (const old of document.querySelectorAll("[data-live]")) {
    const name = old.getAttribute("data-live");
    const found = page.querySelector(`[data-live="${name}"]`);
    if (!found) continue;
    const fresh = document.importNode(found, true);
    // The script has filled an output. It is replaced only by that of another task.
    if (old.hasAttribute("data-kept")) {
      if (old.getAttribute("data-output") === fresh.getAttribute("data-output")) continue;
      if (isBusy(old)) continue;
      old.replaceWith(fresh);
      follow(/** @type {HTMLElement} */ (fresh));
      continue;
    }
    // The comparison must not see the times in the reader's zone.
    show(fresh);
    if (old.outerHTML === fresh.outerHTML) continue;
    if (old.querySelector("canvas")) continue;
    changes += name === "as-of" ? 0 : 1;
    if (old.querySelector("tr[data-id]") && fresh.querySelector("tr[data-id]")) {
      swapRows(old, fresh);
    } else if (!old.contains(document.activeElement)) {
      old.replaceWith(fresh);
    }
  }
  speak();
}

async function refresh() {
  if (isWaiting) return;
  isWaiting = true;
  // A page that takes long to write is asked for less often.
  await new Promise((done) => setTimeout(done, Math.max(AGAIN_MS, 20 * took)));
  isWaiting = false;
  const started = performance.now();
  try {
    const answer = await fetch(location.href, { headers: { accept: "text/html" } });
    if (!answer.ok) return;
    const text = policy.createHTML(await answer.text());
    took = performance.now() - started;
    swap(new DOMParser().parseFromString(text, "text/html"));
  } catch {
    // The stream notices as well that the master is away, and says so.
  }
}

/** @type {EventSource | undefined} */
let stream;
let lost = 0;

/** Whether this master answers at all. If it does, none leads, and other masters do not help. */
let isSilent = false;

/** Why this master refuses the stream. */
let refusal = "No master leads now.";

/** A closed stream does not tell its status, so ask again. */
async function explainRefusal() {
  const answer = await fetch("/tepui/v1/masters").catch(() => undefined);
  refusal = answer?.status === 401 ? "You were logged out. Reload the page to log in." : "No master leads now.";
}

/** Says that the page is old, and why. @param {boolean} isOld */
function old(isOld) {
  document.body.classList.toggle("old", isOld);
  /** @type {HTMLElement | null} */
  const note = document.querySelector("[data-lost]");
  const reason = note?.querySelector("[data-reason]");
  /** @type {HTMLElement | null | undefined} */
  const others = note?.querySelector("[data-others]");
  if (!note || !reason || !others) return;
  note.hidden = !isOld;
  others.hidden = !isSilent;
  for (const link of others.querySelectorAll("a")) link.hidden = link.host === location.host;
  const text = isSilent ? "This master does not answer." : refusal;
  if (reason.textContent !== text) reason.textContent = text;
}

function listen() {
  if (document.hidden || stream) return;
  stream = new EventSource(`/tepui/v1/events?after=${encodeURIComponent(at)}`);
  stream.onopen = () => {
    clearTimeout(lost);
    lost = 0;
    // After a break, changes may have been missed.
    if (document.body.classList.contains("old")) refresh();
    old(false);
  };
  stream.onmessage = refresh;
  stream.addEventListener("reset", refresh);
  stream.onerror = () => {
    // After an answer that is an error, browsers close the stream. Without any answer they try again.
    isSilent = stream?.readyState !== EventSource.CLOSED;
    if (document.body.classList.contains("old")) old(true);
    lost ||= setTimeout(() => old(true), 2000);
    if (isSilent) return;
    explainRefusal();
    stream = undefined;
    setTimeout(listen, 1000);
  };
}

export function start() {
  // Forms and results stay as the reader saw them.
  if (!document.querySelector("main [data-live]")) return;
  listen();
  // The stream does not report what only a scheduler stores, such as health and definitions.
  if (document.querySelector("[data-poll]")) setInterval(() => document.hidden || refresh(), POLL_MS);
  document.addEventListener("visibilitychange", () => {
    if (!document.hidden) {
      refresh();
      return listen();
    }
    // Browsers open few connections to a server, for all tabs together.
    stream?.close();
    stream = undefined;
  });
}
