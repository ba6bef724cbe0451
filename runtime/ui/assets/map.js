// @ts-check
// Draws the agents of a large cluster. Up to 500 agents, the page itself contains the map.

/** @typedef {{ name: string, cells: string }} Group */

const GAP = 1;
const LABEL = 14;

/** The place of each cell, for drawing and for the pointer. @param {Group[]} groups @param {number} width */
function layout(groups, width) {
  const count = groups.reduce((sum, group) => sum + group.cells.length, 0);
  const size = count > 4000 ? 6 : 9;
  const step = size + GAP;
  /** @type {{ x: number, y: number, columns: number, group: Group }[]} */
  const places = [];
  let x = 0, y = 0, high = 0;
  for (const group of groups) {
    // About as wide as high, so that groups stay together.
    const columns = Math.max(5, Math.min(Math.ceil(Math.sqrt(group.cells.length) * 1.6), 60));
    const rows = Math.ceil(group.cells.length / columns);
    if (x > 0 && x + columns * step > width) {
      x = 0;
      y += high + 8;
      high = 0;
    }
    places.push({ x, y, columns, group });
    x += columns * step + 12;
    high = Math.max(high, LABEL + rows * step);
  }
  return { places, size, step, height: y + high };
}

/** @param {HTMLElement} map */
async function draw(map) {
  /** @type {HTMLCanvasElement | null} */
  const canvas = map.querySelector("canvas");
  const by = map.dataset.map ?? "";
  if (!canvas) return;
  const answer = await fetch(`/tepui/v1/map?group=${encodeURIComponent(by)}`);
  if (!answer.ok) return;
  /** @type {{ groups: Group[] }} */
  const { groups } = await answer.json();
  canvas.hidden = false;
  const width = canvas.clientWidth;
  const { places, size, step, height } = layout(groups, width);
  const scale = devicePixelRatio || 1;
  canvas.width = width * scale;
  canvas.height = height * scale;
  canvas.style.setProperty("height", `${height}px`);
  const pen = canvas.getContext("2d");
  if (!pen) return;
  pen.scale(scale, scale);
  const style = getComputedStyle(document.body);
  // Canvas does not resolve light-dark(): an element does.
  const probe = document.createElement("i");
  map.append(probe);
  /** @param {string} name */
  const colour = (name) => {
    probe.style.setProperty("color", `var(--${name})`);
    return getComputedStyle(probe).color;
  };
  const fills = ["fill-1", "fill-2", "fill-3", "fill-4", "fill-5"].map(colour);
  /** @type {Record<string, string>} */
  const states = { r: colour("ending"), a: colour("over") };
  const [unseen, quiet] = [colour("unseen"), colour("quiet")];
  probe.remove();
  pen.font = `11px ${style.fontFamily}`;
  for (const { x, y, columns, group } of places) {
    pen.fillStyle = quiet;
    pen.fillText(group.name.slice(0, Math.floor((columns * step) / 6)) || "-", x, y + 10);
    // Agents in trouble are drawn last and larger: 3 of 10,000 must be seen.
    for (const isTrouble of [false, true]) {
      for (let index = 0; index < group.cells.length; index++) {
        const cell = group.cells[index];
        const isUnseen = "umd".includes(cell);
        if (isTrouble !== (isUnseen || cell === "r")) continue;
        const left = x + (index % columns) * step;
        const top = y + LABEL + Math.floor(index / columns) * step;
        const more = isTrouble ? 1 : 0;
        pen.fillStyle = isUnseen ? unseen : states[cell] ?? fills[Math.floor(Number(cell) / 2)];
        pen.fillRect(left - more, top - more, size + 2 * more, size + 2 * more);
      }
    }
  }
  point(map, canvas, by, { places, step });
}

/**
 * Names the agent below the pointer, and opens it.
 * @param {HTMLElement} map @param {HTMLCanvasElement} canvas @param {string} by
 * @param {Pick<ReturnType<typeof layout>, "places" | "step">} drawn
 */
function point(map, canvas, by, { places, step }) {
  /** @type {HTMLOutputElement | null} */
  const tip = map.querySelector(".tip");
  let waiting = 0;
  /** @param {MouseEvent} event */
  const address = (event) => {
    for (const { x, y, columns, group } of places) {
      const column = Math.floor((event.offsetX - x) / step);
      const row = Math.floor((event.offsetY - y - LABEL) / step);
      const index = row * columns + column;
      if (column < 0 || column >= columns || row < 0 || index >= group.cells.length) continue;
      const query = new URLSearchParams({ by, group: group.name, index: String(index) });
      return `/tepui/v1/map/agent?${query}`;
    }
  };
  canvas.onmousemove = (event) => {
    clearTimeout(waiting);
    const found = address(event);
    waiting = setTimeout(async () => {
      const answer = found && await fetch(found);
      if (!tip || !answer || !answer.ok) return;
      const agent = await answer.json();
      tip.hidden = false;
      tip.textContent = `${(agent.name ?? agent.hostname).slice(0, 80)}: ${agent.state.replace("_", " ")}, `
        + `${agent.given.cpus} of ${agent.total.cpus} CPU${agent.total.cpus === 1 ? "" : "s"}, `
      + `${agent.tasks} task${agent.tasks === 1 ? "" : "s"}`;
    }, 100);
  };
  canvas.onclick = async (event) => {
    const found = address(event);
    const answer = found && await fetch(found);
    if (!answer || !answer.ok) return;
    location.assign(`/ui/agents/${encodeURIComponent((await answer.json()).agent_id)}`);
  };
}

export function start() {
  /** @type {NodeListOf<HTMLElement>} */
  const maps = document.querySelectorAll("[data-map]");
  const all = () => maps.forEach((map) => map.isConnected && draw(map));
  all();
  setInterval(() => document.hidden || all(), 15000);
  let waiting = 0;
  addEventListener("resize", () => {
    clearTimeout(waiting);
    waiting = setTimeout(all, 200);
  });
  addEventListener("tepui-setting", all);
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", all);
}
