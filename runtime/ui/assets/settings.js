// @ts-check
// The reader's choices, at the bottom of each page. They are kept in the browser.

/** @type {Record<string, [string, string][]>} */
const CHOICES = {
  theme: [["", "System colours"], ["light", "Light"], ["dark", "Dark"]],
  rows: [["", "Normal rows"], ["compact", "Compact rows"], ["roomy", "Roomy rows"]],
  zone: [["", "My time zone"], ["utc", "UTC"]],
  keys: [["", "Keys on"], ["off", "Keys off"]],
};

/** @param {string} name */
export function setting(name) {
  try {
    return localStorage.getItem(`tepui-${name}`) ?? "";
  } catch {
    return "";
  }
}

/** @param {string} name @param {string} value */
function choose(name, value) {
  try {
    localStorage.setItem(`tepui-${name}`, value);
  } catch {
    // The choice holds for this page only.
  }
  if (value) document.documentElement.dataset[name] = value;
  else delete document.documentElement.dataset[name];
  dispatchEvent(new CustomEvent("tepui-setting", { detail: name }));
}

export function start() {
  const place = document.querySelector("[data-settings]");
  for (const [name, choices] of Object.entries(CHOICES)) {
    const select = document.createElement("select");
    select.setAttribute("aria-label", choices[0][1]);
    for (const [value, label] of choices) select.add(new Option(label, value));
    select.value = setting(name);
    select.addEventListener("change", () => choose(name, select.value));
    place?.append(select);
  }
}
