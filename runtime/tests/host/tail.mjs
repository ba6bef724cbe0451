// Runs the page's script for output without a browser, and writes what it shows to a file.
// Arguments: the script, the task's address in the API, the file.

import { readFileSync, writeFileSync } from "node:fs";

const [script, task, shown] = process.argv.slice(2);
const element = () => ({ dataset: {}, value: "", setAttribute() {}, removeAttribute() {},
  addEventListener() {}, append() {}, querySelectorAll: () => [element()] });
const log = { set textContent(text) { writeFileSync(shown, text); } };
globalThis.document = { createElement: element };
const { follow } = await import(`data:text/javascript;base64,${readFileSync(script, "base64")}`);
follow({ isConnected: true, dataset: { output: task },
  querySelector: (name) => name === ".log" ? log : element() });
