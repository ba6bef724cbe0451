// @ts-check
// Checks a page in both themes and two widths. With TEPUI_PICTURES=directory it also writes a
// picture of each.
import axe from "axe-core/axe.min.js";
import { join } from "node:path";
import { check, complain } from "./browser.mjs";

/** @typedef {import("playwright-core").Page} Page */

const RULES = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"];
const { TEPUI_PICTURES: pictures } = process.env;

/** @param {Page} page @param {string} place */
async function examine(page, place) {
  const options = { runOnly: RULES, resultTypes: ["violations"], preload: false, iframes: false };
  const violations = await page.evaluate(
    async (options) => (await window.axe.run(document, options)).violations, options);
  for (const { id, nodes } of violations) {
    const why = nodes[0].failureSummary.replace(/\s+/g, " ");
    complain(`${place} ${id}, ${nodes.length} times: ${nodes[0].html.slice(0, 200)} ${why}`);
  }
}

const LOOKS = [[1280, "light"], [400, "dark"], [1280, "dark"], [400, "light"]];

/** Looks at a page. The accessibility check takes most of the time: each page has it once, in
 * another theme and width than the page before, or always if pictures are taken, too.
 * @param {Page} page @param {string} name @param {number} number */
export async function look(page, name, number) {
  await page.evaluate(axe.source);
  for (const [index, [width, colorScheme]] of LOOKS.entries()) {
    await page.setViewportSize({ width, height: 900 });
    await page.emulateMedia({ colorScheme });
    const place = `${page.url()} (${width} px, ${colorScheme})`;
    const over = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
    check(over <= 0, `${place} is ${over} px too wide`);
    if (pictures || index === number % LOOKS.length) await examine(page, place);
    if (!pictures) continue;
    const file = `${name.replace(/\W+/g, "-") || "overview"}-${width}-${colorScheme}.png`;
    await page.screenshot({ path: join(pictures, file), fullPage: true });
  }
}
