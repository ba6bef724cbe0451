// @ts-check
// Shows the end of a task's output, and what is added to it.

const EVERY_MS = 1000;

/** What stays on the page, in characters: a page that is open for a day must not fill the memory. */
const KEPT = 500_000;

/** Shows control characters instead of obeying them. Colours are left out. @param {string} text */
function clean(text) {
  return text
    .replace(/\x1b\[[0-9;]*m/g, "")
    .replace(/\r\n/g, "\n")
    .replace(/[\x00-\x08\x0b-\x1f\x7f]/g, (c) =>
      String.fromCharCode(c === "\x7f" ? 0x2421 : 0x2400 + c.charCodeAt(0)))
    .replace(/[\u200e\u200f\u202a-\u202e\u2066-\u2069]/g, "\ufffd");
}

/** @param {HTMLElement} panel */
export function follow(panel) {
  /** @type {HTMLElement | null} */
  const place = panel.querySelector(".log");
  const tools = panel.querySelector(".tools");
  if (!place || !tools) return;
  const log = place;
  const base = (panel.dataset.output ?? "").replace(/^\/ui/, "/tepui/v1");
  const filter = document.createElement("input");
  filter.type = "search";
  filter.placeholder = "Lines with";
  filter.setAttribute("aria-label", "Show only lines with this text");
  const state = document.createElement("span");
  state.className = "quiet right";
  state.role = "status";
  tools.append(filter, state);

  let file = "";
  let next = -1;
  let text = "";
  let isReading = false;
  // A task can write faster than the page reads. Then the page asks for the file's end: by the
  // next request, any offset may be outdated again.
  let isBehind = false;

  const draw = () => {
    const isAtEnd = log.scrollHeight - log.scrollTop - log.clientHeight < 40;
    const word = filter.value.toLowerCase();
    log.textContent = word === ""
      ? text
      : text.split("\n").filter((line) => line.toLowerCase().includes(word)).join("\n");
    log.hidden = false;
    if (isAtEnd) log.scrollTop = log.scrollHeight;
  };
  const read = async () => {
    if (isReading || document.hidden || !panel.isConnected) return;
    isReading = true;
    const asked = file;
    let hasMore = false;
    try {
      const offset = next < 0 || isBehind ? "" : `&offset=${next}`;
      const answer = await fetch(`${base}/log?path=${encodeURIComponent(file)}${offset}`);
      const part = await answer.json();
      if (asked !== file) return;
      if (!answer.ok) {
        state.textContent = String(part.error ?? "The output cannot be read.");
        return;
      }
      if (next >= 0 && part.offset > next) {
        const what = isBehind
          ? "are left out here. The download has all that is kept."
          : "of output are no longer kept";
        text += `\n[${part.offset - next} bytes ${what}]\n`;
      }
      // A file that became shorter was written anew.
      if (part.size < next) next = -1;
      else next = part.offset + part.length;
      if (part.length > 0) text = (text + clean(part.text)).slice(-KEPT);
      isBehind = next >= 0 && part.size - next > KEPT;
      hasMore = !isBehind && part.length > 0 && next >= 0 && next < part.size;
      state.textContent = part.size === 0 ? "Nothing written yet" : "";
      if (part.length > 0) draw();
    } catch {
      state.textContent = "No answer; trying again";
    } finally {
      isReading = false;
    }
    if (hasMore) read();
  };
  /** @param {HTMLElement} link */
  const open = (link) => {
    for (const other of tools.querySelectorAll("[data-file]")) other.removeAttribute("aria-current");
    link.setAttribute("aria-current", "true");
    file = link.dataset.file ?? "stdout";
    next = -1;
    text = "";
    log.textContent = "";
    read();
  };
  /** @type {NodeListOf<HTMLElement>} */
  const links = tools.querySelectorAll("[data-file]");
  for (const link of links) {
    link.addEventListener("click", (event) => {
      event.preventDefault();
      open(link);
    });
  }
  filter.addEventListener("input", draw);
  open([...links].find((link) => link.ariaCurrent) ?? links[0]);
  const timer = setInterval(() => panel.isConnected ? read() : clearInterval(timer), EVERY_MS);
}

export function start() {
  /** @type {NodeListOf<HTMLElement>} */
  const panels = document.querySelectorAll("[data-output]");
  panels.forEach(follow);
}
