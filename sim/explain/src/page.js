"use strict";
const messages = document.querySelector("details");
if (messages) {
  const [words, from] = messages.querySelectorAll("input");
  const count = /** @type {HTMLOutputElement} */ (messages.querySelector("output"));
  const rows = [...messages.querySelectorAll("li")];
  const select = () => {
    const wanted = words.value.split(" ").filter(Boolean);
    let shown = 0;
    for (const row of rows) {
      const isEarly = parseFloat(row.firstChild?.textContent ?? "") < Number(from.value);
      row.hidden = isEarly || !wanted.every((word) => row.textContent.includes(word));
      if (!row.hidden) shown += 1;
    }
    count.value = `${shown} of ${rows.length}`;
  };
  messages.oninput = select;
  for (const chart of document.querySelectorAll("svg")) {
    chart.onclick = (click) => {
      const [left, right, first, last] = (chart.dataset.axis ?? "").split(" ").map(Number);
      const point = new DOMPoint(click.clientX, click.clientY);
      const x = point.matrixTransform(chart.getScreenCTM()?.inverse()).x;
      const part = Math.max(0, (x - left) / (right - left));
      from.value = ((first + part * (last - first)) / 1e9).toFixed(3);
      select();
      messages.open = true;
      messages.scrollIntoView();
    };
  }
}
