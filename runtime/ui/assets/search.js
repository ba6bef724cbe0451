// @ts-check
// Shows the best results below the search box while the reader types.

const WAIT_MS = 120;

/**
 * @typedef {{ task_id: string, framework_id: string, framework: string }} Task
 * @typedef {{ agent_id: string, hostname: string, name?: string }} Agent
 * @typedef {{ framework_id: string, name: string }} Framework
 * @typedef {{ title: string, path: string }} Page
 * @typedef {{ tasks: { items: Task[] }, agents: { items: Agent[] }, roles: string[],
 *   frameworks: { items: Framework[] }, pages: Page[],
 *   scheduled: { kind: string, name: string, path: string }[] }} Found
 */

/** Names and addresses of the first results. @param {Found} found @returns {string[][]} */
function results(found) {
  /** @param {string[]} parts */
  const path = (...parts) => `/ui/${parts.map(encodeURIComponent).join("/")}`;
  return [
    ...found.pages.slice(0, 3).map((page) => [page.title, "page", page.path]),
    ...found.scheduled.slice(0, 6).map((one) => [one.name, one.kind, one.path]),
    ...found.agents.items.slice(0, 4).map((agent) =>
      [agent.name ?? agent.hostname, "agent", path("agents", agent.agent_id)]),
    ...found.frameworks.items.slice(0, 4).map((framework) =>
      [framework.name, "framework", path("frameworks", framework.framework_id)]),
    ...found.roles.slice(0, 2).map((role) => [role, "role", path("roles", role)]),
    ...found.tasks.items.slice(0, 6).map((task) =>
      [task.task_id, task.framework, path("tasks", task.framework_id, task.task_id)]),
  ];
}

export function start() {
  /** @type {HTMLInputElement | null} */
  const input = document.querySelector("[data-key='/']");
  if (!input) return;
  const list = document.createElement("ul");
  list.id = "found";
  list.className = "found";
  list.role = "listbox";
  list.hidden = true;
  input.after(list);
  input.role = "combobox";
  input.setAttribute("aria-controls", list.id);
  input.setAttribute("aria-expanded", "false");
  let chosen = -1;
  let waiting = 0;
  /** @type {AbortController | undefined} */
  let asking;

  /** @param {number} index */
  const choose = (index) => {
    chosen = index;
    [...list.children].forEach((item, at) => {
      item.ariaSelected = String(at === chosen);
    });
    input.setAttribute("aria-activedescendant", chosen < 0 ? "" : `found-${chosen}`);
  };
  /** @param {string[][]} found */
  const show = (found) => {
    list.replaceChildren(...found.map(([name, kind, path], at) => {
      const item = document.createElement("li");
      item.id = `found-${at}`;
      item.role = "option";
      const link = document.createElement("a");
      link.href = path;
      link.tabIndex = -1;
      link.textContent = name.slice(0, 80);
      const what = document.createElement("span");
      what.className = "quiet";
      what.textContent = kind.slice(0, 40);
      item.append(link, what);
      return item;
    }));
    list.hidden = found.length === 0;
    input.setAttribute("aria-expanded", String(!list.hidden));
    choose(-1);
  };
  const ask = async () => {
    asking?.abort();
    asking = new AbortController();
    const q = input.value.trim();
    if (q === "") return show([]);
    try {
      const address = `/tepui/v1/search?q=${encodeURIComponent(q)}`;
      const answer = await fetch(address, { signal: asking.signal });
      if (answer.ok) show(results(await answer.json()));
    } catch {
      // A newer question replaced this one, or the master is away: the form still works.
    }
  };
  input.addEventListener("input", () => {
    clearTimeout(waiting);
    waiting = setTimeout(ask, WAIT_MS);
  });
  input.addEventListener("keydown", (event) => {
    const count = list.children.length;
    if (list.hidden || count === 0) return;
    if (event.key === "ArrowDown") choose((chosen + 1) % count);
    else if (event.key === "ArrowUp") choose((chosen + count - 1) % count);
    else if (event.key === "Enter" && chosen >= 0) list.children[chosen].querySelector("a")?.click();
    else return;
    event.preventDefault();
  });
  input.addEventListener("blur", () => setTimeout(() => show([]), 200));
}
