// @ts-check
// Connects the terminal's page to a shell. runtime/master/src/http/api/terminal.rs describes the
// protocol.
import { Screen } from "./screen.js";

/** The most characters in one request. In JSON, a character takes at most 6 bytes. */
const CHUNK_MAX = 8192;

/** The most characters that wait to be sent. */
const WAITING_MAX = 1 << 20;

/** The last letters of the sequences of the cursor keys. @type {Record<string, string>} */
const CURSOR_KEYS =
  { ArrowUp: "A", ArrowDown: "B", ArrowRight: "C", ArrowLeft: "D", Home: "H", End: "F" };

/** @type {Record<string, string>} */
const KEYS = {
  Enter: "\r", Backspace: "\x7f", Tab: "\t", Escape: "\x1b",
  Insert: "\x1b[2~", Delete: "\x1b[3~", PageUp: "\x1b[5~", PageDown: "\x1b[6~",
  F1: "\x1bOP", F2: "\x1bOQ", F3: "\x1bOR", F4: "\x1bOS", F5: "\x1b[15~",
  F6: "\x1b[17~", F7: "\x1b[18~", F8: "\x1b[19~", F9: "\x1b[20~", F10: "\x1b[21~",
};

/** What a key sends, or `undefined` if the browser handles it. Text arrives as an input event.
 * @param {KeyboardEvent} event @param {Screen} screen */
function sequenceOf(event, screen) {
  const { key, ctrlKey, altKey, shiftKey } = event;
  // Ctrl with Alt is AltGr on Windows. Shift+Tab moves the focus, and Shift+Insert pastes.
  if (event.metaKey || event.isComposing || (ctrlKey && altKey)) return undefined;
  if (shiftKey && (ctrlKey || key === "Tab" || key === "Insert")) return undefined;
  if (key in CURSOR_KEYS) {
    if (ctrlKey) return `\x1b[1;5${CURSOR_KEYS[key]}`;
    return `\x1b${screen.modes.has(1) ? "O" : "["}${CURSOR_KEYS[key]}`;
  }
  if (key in KEYS) return KEYS[key];
  if (ctrlKey && /^[a-uw-z[\\\] ]$/i.test(key)) return String.fromCharCode(key.charCodeAt(0) & 31);
  if (altKey && /^[a-z.]$/.test(key)) return `\x1b${key}`;
  return undefined;
}

/** How many characters fit into an element. @param {HTMLElement} view */
function sizeOf(view) {
  const row = Object.assign(document.createElement("div"), { className: "row" });
  const probe = Object.assign(document.createElement("span"), { textContent: "0".repeat(100) });
  row.append(probe);
  view.append(row);
  const columns = Math.floor(100 * view.clientWidth / probe.getBoundingClientRect().width);
  const rows = Math.floor(view.clientHeight / row.offsetHeight);
  row.remove();
  return { rows: Math.max(rows, 2), columns: Math.max(columns, 10) };
}

/** @param {string} path @param {unknown} message @param {AbortSignal} signal */
async function post(path, message, signal) {
  const headers = { "content-type": "application/json", accept: "application/json" };
  const body = JSON.stringify(message);
  const answer = await fetch(path, { method: "POST", headers, body, signal });
  if (answer.ok) return answer;
  const text = await answer.text();
  if (answer.headers.get("content-type") !== "application/json") throw new Error(text);
  const { error, next } = JSON.parse(text);
  throw new Error(`${error} ${next ?? ""}`);
}

/** One shell, from its start until it is closed. */
class Session {
  abort = new AbortController();
  /** The path for input. It is empty until the shell has started. */
  path = "";
  waiting = "";
  isResized = false;
  isSending = false;
  isDrawing = false;

  /** @param {HTMLElement} view */
  constructor(view) {
    this.screen = new Screen(view, (text) => this.type(text));
    this.resize();
  }

  resize() {
    const { rows, columns } = sizeOf(this.screen.view);
    if (rows === this.screen.rows && columns === this.screen.columns) return;
    this.screen.resize(rows, columns);
    this.screen.draw();
    this.isResized = this.path !== "";
    this.send();
  }

  /** @param {string} text */
  type(text) {
    if (this.waiting.length + text.length > WAITING_MAX) {
      this.abort.abort(new Error("Closed, because the input is too long."));
    }
    this.waiting += text;
    this.send();
  }

  /** Sends one request at a time, so that keys arrive in order. */
  async send() {
    if (this.isSending || this.path === "") return;
    this.isSending = true;
    try {
      while (this.isResized || this.waiting !== "") {
        await post(this.path, this.nextMessage(), this.abort.signal);
      }
    } catch (error) {
      // Continuing after lost input could run a command that nobody has typed.
      this.abort.abort(error);
    }
    this.isSending = false;
  }

  nextMessage() {
    if (this.isResized) {
      this.isResized = false;
      return { size: { rows: this.screen.rows, columns: this.screen.columns } };
    }
    // A surrogate pair must not be split.
    const text = this.waiting.slice(0, CHUNK_MAX + 1).replace(/(?<=[^])[\ud800-\udbff]$/, "");
    this.waiting = this.waiting.slice(text.length);
    return { text };
  }

  /** @param {string} text */
  show(text) {
    this.screen.write(text);
    if (this.isDrawing) return;
    this.isDrawing = true;
    requestAnimationFrame(() => {
      this.isDrawing = false;
      this.screen.draw();
    });
  }

  /** Runs the shell, and returns why it has stopped.
   * @param {string} path @param {() => void} started */
  async run(path, started) {
    const { rows, columns } = this.screen;
    const answer = await post(path, { rows, columns }, this.abort.signal);
    const reader = answer.body?.pipeThrough(new TextDecoderStream()).getReader();
    const decoder = new TextDecoder();
    let rest = "";
    for (let read = await reader?.read(); read && !read.done; read = await reader?.read()) {
      const lines = (rest + read.value).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) {
        /** @type {{ input?: string, output?: string, closed?: string }} */
        const { input, output, closed } = JSON.parse(line);
        if (closed) return closed;
        if (input) {
          this.path = input;
          started();
        }
        const bytes = Uint8Array.from(atob(output ?? ""), (byte) => byte.charCodeAt(0));
        this.show(decoder.decode(bytes, { stream: true }));
      }
    }
    return "The connection to the master was lost.";
  }
}

/** @type {Session | undefined} */
let session;

/** @param {HTMLTextAreaElement} field @param {HTMLElement} view */
function listen(field, view) {
  /** @param {string} text */
  const type = (text) => {
    session?.type(text);
    view.scrollTop = view.scrollHeight;
  };
  /** @param {KeyboardEvent} event */
  const pressed = (event) => {
    if (!session) return;
    // The page's shortcuts must not get the shell's keys.
    event.stopPropagation();
    if (event.target === view) {
      // The screen has the focus while text is selected. Typing returns it to the shell.
      const copies = (event.ctrlKey || event.metaKey) && event.key.toLowerCase() === "c";
      if (copies || /^(Tab|Control|Meta|Shift|Alt)$/.test(event.key)) return;
      field.focus({ preventScroll: true });
    }
    const sequence = sequenceOf(event, session.screen);
    if (sequence === undefined) return;
    event.preventDefault();
    type(sequence);
  };
  /** @param {Event} event */
  const entered = (event) => {
    if (event instanceof InputEvent && event.isComposing) return;
    type(field.value.replaceAll("\n", "\r"));
    field.value = "";
  };
  view.addEventListener("keydown", pressed);
  field.addEventListener("keydown", pressed);
  field.addEventListener("input", entered);
  field.addEventListener("compositionend", entered);
  field.addEventListener("paste", (event) => {
    event.preventDefault();
    // With ESC, pasted text could end the brackets that keep the shell from running it.
    const pasted = event.clipboardData?.getData("text/plain").replaceAll("\x1b", "") ?? "";
    const text = pasted.replace(/\r?\n/g, "\r");
    type(session?.screen.modes.has(2004) ? `\x1b[200~${text}\x1b[201~` : text);
  });
  view.addEventListener("click", () => {
    if (getSelection()?.isCollapsed) field.focus({ preventScroll: true });
  });
  new ResizeObserver(() => session?.resize()).observe(view);
}

function start() {
  const panel = document.querySelector("[data-terminal]");
  const view = panel?.querySelector("div");
  const field = panel?.querySelector("textarea");
  const state = document.querySelector("[data-terminal-state]");
  const button = document.querySelector("[data-terminal-button]");
  if (!panel || !view || !field || !state || !(button instanceof HTMLButtonElement)) return;
  const path = panel.getAttribute("data-terminal") ?? "";
  const started = () => {
    state.textContent = "Connected. The shell stops when you leave this page.";
    field.disabled = false;
    field.focus({ preventScroll: true });
  };
  button.addEventListener("click", async () => {
    if (session) {
      session.abort.abort(new Error("Closed."));
      return;
    }
    state.textContent = "Starting a shell…";
    button.textContent = "Close";
    button.className = "";
    const own = new Session(view);
    session = own;
    const reason = await own.run(path, started).catch((error) => own.abort.signal.reason ?? error);
    own.abort.abort();
    own.show("\x1b[?25l");
    session = undefined;
    // `fetch` reports a broken connection as a TypeError.
    state.textContent = reason instanceof TypeError
      ? "The connection to the master was lost."
      : reason.message ?? reason;
    fetch("/tepui/v1/masters").then((answer) => {
      if (answer.status === 401) state.textContent = "You were logged out. Reload the page to log in.";
    }, () => {});
    field.disabled = true;
    button.textContent = "Open a shell";
    button.className = "main";
  });
  // The browser may keep the page for its Back button, and with it the connection.
  addEventListener("pagehide", () => session?.abort.abort(new Error("Closed.")));
  listen(field, view);
  button.disabled = false;
  button.focus();
}

start();
