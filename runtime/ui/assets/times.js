// @ts-check
// Shows times in the reader's zone, and keeps "4 min" true while the page stays open.
import { setting } from "./settings.js";

const MINUTE = 60, HOUR = 3600, DAY = 86400;

/** How far the server's clock is ahead of the browser's, in milliseconds. */
let ahead = 0;

/** @param {number} seconds */
function span(seconds) {
  if (seconds < MINUTE) return `${Math.floor(seconds)} s`;
  if (seconds < HOUR) return `${Math.floor(seconds / MINUTE)} min`;
  if (seconds < 2 * DAY) return `${Math.floor(seconds / HOUR)} h`;
  return `${Math.floor(seconds / DAY)} days`;
}

/** @param {Date} at @param {string} form */
function text(at, form) {
  const now = new Date(Date.now() + ahead);
  if (form === "ago" && at <= now) return span((now.getTime() - at.getTime()) / 1000);
  const timeZone = setting("zone") === "utc" ? "UTC" : undefined;
  /** @param {Intl.DateTimeFormatOptions} options @param {Date} date */
  const as = (options, date = at) =>
    new Intl.DateTimeFormat("en-GB", { timeZone, ...options }).format(date);
  const clock = as({ hour: "2-digit", minute: "2-digit" });
  if (form === "exact") return as({ hour: "2-digit", minute: "2-digit", second: "2-digit" });
  const day = as({ day: "numeric", month: "short" });
  if (day === as({ day: "numeric", month: "short" }, now)) return clock;
  const year = as({ year: "numeric" });
  return year === as({ year: "numeric" }, now) ? `${day} ${clock}` : `${day} ${year}`;
}

/** Writes all times below an element anew. @param {ParentNode} root */
export function show(root) {
  for (const time of root.querySelectorAll("time")) {
    const at = new Date(time.dateTime);
    if (Number.isNaN(at.getTime())) continue;
    const shown = text(at, time.dataset.form ?? "at");
    if (time.textContent !== shown) time.textContent = shown;
    time.title = `${at.toString()}\n${at.toISOString()}`;
  }
  for (const zone of root.querySelectorAll(".zone")) {
    const isUtc = setting("zone") === "utc";
    zone.textContent = isUtc ? "UTC" : Intl.DateTimeFormat().resolvedOptions().timeZone;
  }
}

/** Takes over the server's clock. @param {Document} page */
export function adjust(page) {
  const now = Date.parse(page.documentElement.dataset.now ?? "");
  if (!Number.isNaN(now)) ahead = now - Date.now();
}

export function start() {
  adjust(document);
  show(document);
  setInterval(() => document.hidden || show(document), 5000);
  addEventListener("tepui-setting", () => show(document));
}
