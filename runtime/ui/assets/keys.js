// @ts-check
// Keys to get around. None of them changes anything in the cluster.
import { setting } from "./settings.js";

/** @type {Record<string, string>} */
const PAGES = { o: "", t: "tasks", a: "agents", f: "frameworks", r: "roles", w: "why" };

let isGoing = false;

function rows() {
  return [...document.querySelectorAll("main .list tbody tr")];
}

/** Moves the focus to the link of another row. @param {number} by */
function move(by) {
  const all = rows();
  const now = all.findIndex((row) => row.contains(document.activeElement));
  const next = all[Math.min(Math.max(now + by, 0), all.length - 1)];
  const link = next?.querySelector("a");
  link?.focus();
  next?.scrollIntoView({ block: "nearest" });
}

/** @param {KeyboardEvent} event */
function pressed(event) {
  const target = event.target;
  const isTyping = target instanceof HTMLElement && target.matches("input, textarea, select");
  if (event.key === "Escape" && isTyping) return target.blur();
  if (isTyping && !(target instanceof HTMLInputElement && target.type === "checkbox")) return;
  if (setting("keys") === "off" || event.ctrlKey || event.metaKey || event.altKey) return;
  const page = isGoing ? PAGES[event.key] : undefined;
  isGoing = event.key === "g";
  if (page !== undefined) location.assign(`/ui/${page}`);
  else if (event.key === "?") location.assign("/ui/help");
  else if (event.key === "j") move(1);
  else if (event.key === "k") move(-1);
  else if (event.key === "x") {
    const row = document.activeElement?.closest("tr");
    /** @type {HTMLInputElement | null | undefined} */
    const box = row?.querySelector("input[type=checkbox]");
    box?.click();
  } else if (event.key === "/") {
    event.preventDefault();
    /** @type {HTMLInputElement | null} */
    const search = document.querySelector("[data-key='/']");
    search?.focus();
    search?.select();
  }
}

export function start() {
  document.addEventListener("keydown", pressed);
  // The button that changes nothing has the focus.
  /** @type {HTMLElement | null} */
  const safe = document.querySelector("[data-safe]");
  const field = document.querySelector("main form input:not([type=hidden])");
  if (!field) safe?.focus();
}
