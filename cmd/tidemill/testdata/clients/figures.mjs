// Reads every figure on the pages of some models in a zone west of UTC, and sends each form. Further arguments: a prefix for the names of
// screenshots, and the names of the models.
import { args, browser, newPage, overflowing, print, problems, screenshot, url } from "./browser.mjs";

const [prefix, ...models] = args;
const cells = (page, selector) => page.locator(selector).evaluateAll((rows) => rows.map((row) => [...row.cells].map((c) => c.textContent)));
const page = await newPage(prefix, 1280, "light", "America/Los_Angeles");
await page.goto(url);
await page.waitForSelector("#models tbody tr");
const overview = await page.locator("#models tbody tr").evaluateAll((rows) =>
  Object.fromEntries(rows.map((row) => [row.dataset.key, [row.cells[3].querySelector("span"), row.cells[4], row.cells[5]].map((el) => el.textContent)])));
await screenshot(page, `${prefix}-overview`);

const seen = {};
for (const model of models) {
  await page.setViewportSize({ width: 1280, height: 900 });
  await page.goto(`${url}?model=${model}&open=importance,decisions,try&threshold=0.35`);
  await page.waitForSelector(".decisions tbody tr");
  await page.waitForFunction(() => [...document.querySelectorAll(".panel")].every((p) => !p.checkVisibility() || (p.lastLoad && !p.lastLoad.pending) || !p.firstChild));
  const view = {
    overview: overview[model],
    figures: await page.locator(".figures-of-model > div").evaluateAll((tiles) =>
      tiles.map((tile) => ({ name: tile.dataset.key, title: tile.querySelector("dt").textContent, text: tile.querySelector("b").textContent, detail: tile.querySelector("small").textContent }))),
    facts: await page.innerText(".facts-of-model"),
    problems: await page.locator("article > .problems b").allTextContents(),
    versions: await cells(page, ".decisions tbody tr"),
    worst: await cells(page, ".worst-series tbody tr"),
    thresholds: await cells(page, '[data-key="thresholds"] tbody tr'),
    importance: await cells(page, '[data-key="importance"] tbody tr'),
    notes: await page.locator(".curves .panel > p, .importance .panel > p, .importance figcaption").allTextContents(),
  };
  if (await page.isVisible(".try")) {
    view.row = Object.fromEntries(await page.locator(".fields input").evaluateAll((all) => all.map((i) => [i.name, i.value])));
    await page.click("form > button");
    await page.waitForSelector(".result:not(:empty)");
    view.answer = await page.innerText(".result");
  }
  await screenshot(page, `${prefix}-${model}`);
  await page.setViewportSize({ width: 360, height: 800 });
  await page.waitForFunction(() => [...document.querySelectorAll(".panel svg[viewBox]")].every((svg) => svg.viewBox.baseVal.width < 360));
  await screenshot(page, `${prefix}-${model}-phone`);
  view.overflowing = await overflowing(page);
  seen[model] = view;
}
print({ models: seen, problems });
await browser.close();
