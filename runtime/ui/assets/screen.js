// @ts-check
// A terminal's screen: the part of xterm's control sequences that shells, editors and pagers use.
// Other sequences are ignored. Output only ever becomes text and colours, and never input, except
// for the reports of the cursor's position and of the terminal's type.

/** The most lines that are kept above the screen. */
const HISTORY_MAX = 2000;

/** The most characters of a control sequence, and of a cell with combining marks. */
const SEQUENCE_MAX = 64;
const CELL_MAX = 16;

const FOREGROUND = "#e9e6df";
const BACKGROUND = "#121316";
const COLOURS = ["#2b2e33", "#f4705f", "#5fcf80", "#e5c453", "#6cb2f7", "#e793dc", "#58d2e3",
  "#d5d2cb", "#8d8a83", "#ff9587", "#8be9a6", "#f7de85", "#9ccbff", "#f5b8ed", "#8fe7f3", "#fff"];

/** The DEC line drawing set, by the letters that stand for it. */
const LINE_LETTERS = "`ajklmnqtuvwx~";
const LINE_SHAPES = "◆▒┘┐┌└┼─├┤┴┬│·";

const COMBINING = /[\p{Mn}\p{Me}\p{Cf}]/u;
const WIDE =
  /[\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\uff01-\uff60\p{Emoji_Presentation}]/u;

/**
 * @typedef {{ colour?: string, background?: string, isBold?: boolean, isUnderlined?: boolean,
 *   isInverse?: boolean }} Style
 * @typedef {{ text: string, style: Style }} Cell
 */

/** @type {Style} */
const PLAIN = {};

/** @type {Record<number, Style>} */
const STYLES = {
  1: { isBold: true },
  4: { isUnderlined: true },
  7: { isInverse: true },
  22: { isBold: false },
  24: { isUnderlined: false },
  27: { isInverse: false },
  39: { colour: undefined },
  49: { background: undefined },
};

/** One of xterm's 256 colours. @param {number} index */
function indexed(index) {
  if (index < 16) return COLOURS[index];
  const levels = index >= 232
    ? Array(3).fill(8 + 10 * (index - 232))
    : [36, 6, 1].map((place) => [0, 95, 135, 175, 215, 255][Math.floor((index - 16) / place) % 6]);
  return `rgb(${levels.join()})`;
}

/** Applies the parameters of the sequence SGR. @param {Style} style @param {number[]} codes */
function restyled(style, codes) {
  for (let code = codes.shift(); code !== undefined; code = codes.shift()) {
    const part = Math.floor(code / 10) % 3 === 0 ? "colour" : "background";
    if (code === 0) {
      style = PLAIN;
    } else if (code === 38 || code === 48) {
      const isIndexed = codes.shift() === 5;
      const colour = isIndexed ? indexed(codes.shift() ?? 0) : `rgb(${codes.splice(0, 3).join()})`;
      style = { ...style, [part]: colour };
    } else if (/^(3|4|9|10)[0-7]$/.test(String(code))) {
      style = { ...style, [part]: COLOURS[code % 10 + (code >= 90 ? 8 : 0)] };
    } else {
      style = { ...style, ...STYLES[code] };
    }
  }
  return style;
}

/** @param {Cell[]} cells @param {number} cursor The cursor's column, or -1. */
function drawn(cells, cursor) {
  const row = Object.assign(document.createElement("div"), { className: "row" });
  for (let from = 0, to = 1; from < cells.length; from = to++) {
    const { style } = cells[from];
    while (from !== cursor && to !== cursor && cells[to]?.style === style) to++;
    const text = cells.slice(from, to).map((cell) => cell.text).join("");
    const span = document.createElement("span");
    span.textContent = to === cells.length && style === PLAIN && from !== cursor
      ? text.trimEnd()
      : text;
    if (from === cursor) span.className = "cursor";
    const { colour, background, isInverse } = style;
    span.style.color = (isInverse ? background ?? BACKGROUND : colour) ?? "";
    span.style.background = (isInverse ? colour ?? FOREGROUND : background) ?? "";
    if (style.isBold) span.style.fontWeight = "bold";
    if (style.isUnderlined) span.style.textDecoration = "underline";
    row.append(span);
  }
  return row;
}

/** @param {number} value @param {number} low @param {number} high */
function clamp(value, low, high) {
  return Math.max(low, Math.min(high, value));
}

export class Screen {
  rows = 0;
  columns = 0;
  /** The cursor. `x` equals `columns` if the next character wraps. */
  x = 0;
  y = 0;
  /** The first and the last row that scroll. */
  top = 0;
  bottom = 0;
  style = PLAIN;
  saved = { x: 0, y: 0, style: PLAIN };
  /** @type {Cell[][]} */
  lines = [];
  /** The normal lines, while the alternate screen is shown. @type {Cell[][] | undefined} */
  normal;
  /** Lines that have scrolled out, and are not drawn yet. @type {Cell[][]} */
  scrolled = [];
  /** The DEC private modes that are set. 7 wraps lines, and 25 shows the cursor. */
  modes = new Set([7, 25]);
  inserts = false;
  drawsLines = false;
  /** The incomplete control sequence, or an empty string. */
  sequence = "";
  lastPrinted = " ";
  history = document.createElement("div");
  visible = document.createElement("div");

  /** @param {HTMLElement} view @param {(text: string) => void} reply */
  constructor(view, reply) {
    this.view = view;
    this.reply = reply;
    view.replaceChildren(this.history, this.visible);
  }

  /** Erased cells have the current background. @param {number} count @returns {Cell[]} */
  blanks(count) {
    const { background } = this.style;
    return Array(count).fill({ text: " ", style: background ? { background } : PLAIN });
  }

  /** @param {number} rows @param {number} columns */
  resize(rows, columns) {
    this.columns = columns;
    /** @param {Cell[][]} lines @param {number} y */
    const fitted = (lines, y) => {
      const gone = lines.splice(0, Math.max(0, y + 1 - rows));
      if (!this.normal) this.scrolled.push(...gone);
      return Array.from({ length: rows }, (_, index) =>
        [...lines[index] ?? [], ...this.blanks(columns)].slice(0, columns));
    };
    this.lines = fitted(this.lines, this.y);
    this.normal &&= fitted(this.normal, this.saved.y);
    this.rows = rows;
    this.top = 0;
    this.bottom = rows - 1;
    this.move(this.x, this.y);
  }

  /** @param {number} x @param {number} y */
  move(x, y) {
    this.x = clamp(x, 0, this.columns - 1);
    this.y = clamp(y, 0, this.rows - 1);
  }

  /** Scrolls from row `top` on: up, or down if `count` is negative.
   * @param {number} top @param {number} count */
  scroll(top, count) {
    if (top < this.top || top > this.bottom) return;
    for (let done = 0; done < Math.min(Math.abs(count), this.rows); done++) {
      this.lines.splice(count > 0 ? top : this.bottom, 1);
      this.lines.splice(count > 0 ? this.bottom : top, 0, this.blanks(this.columns));
    }
  }

  lineFeed() {
    if (this.y !== this.bottom) return this.move(this.x, this.y + 1);
    if (this.top === 0 && !this.normal) this.scrolled.push(this.lines[0]);
    if (this.scrolled.length > 2 * HISTORY_MAX) this.scrolled.splice(0, HISTORY_MAX);
    this.scroll(this.top, 1);
  }

  /** @param {string} character */
  print(character) {
    const isAscii = character < "\x7f";
    if (!isAscii && COMBINING.test(character)) {
      const cell = this.lines[this.y][this.x - 1];
      if (!cell || cell.text.length >= CELL_MAX) return;
      this.lines[this.y][this.x - 1] = { ...cell, text: cell.text + character };
      return;
    }
    const text = this.drawsLines && LINE_SHAPES[LINE_LETTERS.indexOf(character)] || character;
    const cells = [{ text, style: this.style }];
    if (!isAscii && WIDE.test(character)) cells.push({ text: "", style: this.style });
    if (this.x + cells.length > this.columns) {
      if (this.modes.has(7)) this.lineFeed();
      this.x = this.modes.has(7) ? 0 : this.columns - cells.length;
    }
    const line = this.lines[this.y];
    line.splice(this.x, this.inserts ? 0 : cells.length, ...cells);
    line.length = this.columns;
    this.x += cells.length;
    this.lastPrinted = character;
  }

  /** @param {string} text */
  write(text) {
    for (const character of text) {
      // A string, such as a window title, ends with BEL or with the sequence ESC \.
      const isInString = this.sequence.length === 2 && "]PX^_".includes(this.sequence[1]);
      if (character === "\x1b") this.sequence = character;
      else if ("\x07\x18\x1a".includes(character)) this.sequence = "";
      else if (isInString) continue;
      else if (character < " ") this.control(character);
      else if (this.sequence !== "") this.extend(character);
      else if (character < "\x7f" || character > "\x9f") this.print(character);
    }
  }

  /** @param {string} character */
  control(character) {
    if (character === "\r") this.x = 0;
    else if (character === "\b") this.move(Math.min(this.x, this.columns - 1) - 1, this.y);
    else if (character === "\t") this.move(this.x + 8 - this.x % 8, this.y);
    else if ("\n\v\f".includes(character)) this.lineFeed();
  }

  /** Adds a character to the control sequence, and runs it if it is complete.
   * @param {string} character */
  extend(character) {
    const start = this.sequence.slice(1);
    const isCsi = start.startsWith("[");
    const opens = start === "" && "[]PX^_".includes(character);
    if (opens || character < (isCsi ? "@" : "0")) {
      if (start.length < SEQUENCE_MAX) this.sequence += character;
      return;
    }
    this.sequence = "";
    if (!isCsi) return this.escape(start + character);
    const [, prefix, digits] = /^\[(\??)([\d;]*)$/.exec(start) ?? [];
    if (digits === undefined) return;
    const numbers = digits.split(";").map(Number);
    if (prefix === "") this.command(character, numbers);
    else if ("hl".includes(character)) numbers.forEach((mode) => this.set(mode, character === "h"));
  }

  /** @param {string} name What follows ESC. */
  escape(name) {
    if (name === "7") {
      this.saved = { x: this.x, y: this.y, style: this.style };
    } else if (name === "8") {
      this.move(this.saved.x, this.saved.y);
      this.style = this.saved.style;
    } else if (name === "D" || name === "E") {
      this.lineFeed();
      if (name === "E") this.x = 0;
    } else if (name === "M") {
      if (this.y === this.top) this.scroll(this.top, -1);
      else this.move(this.x, this.y - 1);
    } else if (name.startsWith("(")) {
      this.drawsLines = name === "(0";
    } else if (name === "c") {
      this.modes = new Set([7, 25]);
      this.normal = undefined;
      this.write("\x1b(B\x1b[m\x1b[4l\x1b[r\x1b[2J");
    }
  }

  /** @param {number} mode A DEC private mode. @param {boolean} isOn */
  set(mode, isOn) {
    if ([1, 7, 25, 2004].includes(mode)) this.modes[isOn ? "add" : "delete"](mode);
    if (![47, 1047, 1049].includes(mode)) return;
    if (isOn && !this.normal) {
      this.escape("7");
      this.normal = this.lines;
      this.lines = this.lines.map(() => this.blanks(this.columns));
    } else if (!isOn && this.normal) {
      this.lines = this.normal;
      this.normal = undefined;
      this.escape("8");
    }
  }

  /** Erases the cells from `from` to before `to`.
   * @param {number} y @param {number} from @param {number} to */
  erase(y, from, to) {
    this.lines[y].fill(this.blanks(1)[0], from, to);
  }

  /** Runs a sequence that starts with ESC [.
   * @param {string} name @param {number[]} numbers @returns {void} */
  command(name, numbers) {
    const { y, columns, rows } = this;
    const x = Math.min(this.x, columns - 1);
    const [first, second] = numbers;
    const count = clamp(first, 1, Math.max(columns, rows));
    const line = this.lines[y];
    switch (name) {
      case "A": return this.move(x, y - count);
      case "B": return this.move(x, y + count);
      case "C": return this.move(x + count, y);
      case "D": return this.move(x - count, y);
      case "E": return this.move(0, y + count);
      case "F": return this.move(0, y - count);
      case "G": return this.move(count - 1, y);
      case "d": return this.move(x, count - 1);
      case "Z": return this.move(8 * (Math.ceil(x / 8) - count), y);
      case "H":
      case "f": return this.move((second || 1) - 1, count - 1);
      case "J":
        if (first === 3) {
          this.scrolled = [];
          return this.history.replaceChildren();
        }
        for (let row = first === 0 ? y + 1 : 0; row < (first === 1 ? y : rows); row++) {
          this.erase(row, 0, columns);
        }
        return this.command("K", numbers);
      case "K": return this.erase(y, first === 0 ? x : 0, first === 1 ? x + 1 : columns);
      case "X": return this.erase(y, x, x + count);
      case "L": return this.scroll(y, -count);
      case "M": return this.scroll(y, count);
      case "S": return this.scroll(this.top, count);
      case "T": return this.scroll(this.top, -count);
      case "@":
        line.splice(x, 0, ...this.blanks(count));
        line.length = columns;
        return;
      case "P":
        line.push(...this.blanks(line.splice(x, count).length));
        return;
      case "b":
        for (let done = 0; done < count; done++) this.print(this.lastPrinted);
        return;
      case "h":
      case "l":
        if (first === 4) this.inserts = name === "h";
        return;
      case "m":
        this.style = restyled(this.style, numbers);
        return;
      case "r":
        this.top = Math.min(count, rows) - 1;
        this.bottom = clamp((second || rows) - 1, this.top, rows - 1);
        return this.move(0, 0);
      case "s": return this.escape("7");
      case "u": return this.escape("8");
      case "c": return this.reply("\x1b[?1;2c");
      case "n":
        if (first === 6) this.reply(`\x1b[${y + 1};${x + 1}R`);
    }
  }

  /** Shows everything that was written. */
  draw() {
    const { view, history } = this;
    const isAtEnd = view.scrollHeight - view.scrollTop - view.clientHeight < 20;
    history.append(...this.scrolled.splice(0).slice(-HISTORY_MAX).map((line) => drawn(line, -1)));
    while (history.childElementCount > HISTORY_MAX) history.firstElementChild?.remove();
    const x = this.modes.has(25) ? Math.min(this.x, this.columns - 1) : -1;
    this.lines.forEach((line, y) => {
      const row = drawn(line, y === this.y ? x : -1);
      const old = this.visible.children[y];
      // Unchanged rows stay, so that a selection in them survives.
      if (!old) this.visible.append(row);
      else if (!old.isEqualNode(row)) old.replaceWith(row);
    });
    while (this.visible.childElementCount > this.rows) this.visible.lastElementChild?.remove();
    if (isAtEnd) view.scrollTop = view.scrollHeight;
  }
}
