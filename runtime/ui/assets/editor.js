// @ts-check
// Keeps the form and the JSON of a definition the same while the reader types, and shows what the
// definition would do. The server does both, as it does for the button "Check".

const PAUSE_MS = 300;

/** @param {HTMLFormElement} form @param {string} name */
function control(form, name) {
  return /** @type {HTMLInputElement} */ (form.querySelector(`[name="${name}"]`));
}

/** @param {HTMLFormElement} form @param {any} view @param {unknown} typed What was edited last. */
function show(form, view, typed) {
  const json = control(form, "definition");
  if (json !== typed) json.value = view.text;
  for (const { name, value, was } of view.fields) {
    const [field, before] = [control(form, name), control(form, `was-${name}`)];
    // The JSON on the page does not have this edit yet, so it is sent again.
    if (json === typed && field.value !== before.value) continue;
    // The text that is being typed stays, also if the server writes it in another way.
    if (field !== typed) field.value = value;
    before.value = value === was ? field.value : was;
  }
  const effects = view.effects.map((/** @type {string} */ textContent) =>
    Object.assign(document.createElement("li"), { textContent }));
  const next = view.next_runs.length > 0 ? `Next runs: ${view.next_runs.join(", ")}` : "";
  form.querySelector("[data-effects]")?.replaceChildren(...effects);
  form.querySelector("[data-problem]")?.replaceChildren(view.problem);
  form.querySelector("[data-next]")?.replaceChildren(next);
}

export function start() {
  /** @type {HTMLFormElement | null} */
  const form = document.querySelector("form[data-editor]");
  if (!form) return;
  let edits = 0;
  let timer = 0;
  const check = async (/** @type {unknown} */ typed) => {
    const sent = edits;
    const body = new URLSearchParams(/** @type {any} */ (new FormData(form)));
    try {
      const headers = { accept: "application/json" };
      const answer = await fetch(location.href, { method: "POST", headers, body });
      const view = await answer.json();
      // An answer to an older text would undo what was typed since.
      if (answer.ok && sent === edits) show(form, view, typed);
    } catch {
      // The buttons send the same, and show what failed.
    }
  };
  form.addEventListener("input", (event) => {
    edits += 1;
    clearTimeout(timer);
    timer = setTimeout(check, PAUSE_MS, event.target);
  });
}
