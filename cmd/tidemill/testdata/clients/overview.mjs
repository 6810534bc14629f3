// Tests the overview of a node with many models. Further arguments: the number of models, and the limit for the load time in milliseconds.
import { args, browser, chartsLoaded, newPage, overflowing, print, problems, screenshot, scrollWidth, url } from "./browser.mjs";

const [models, limit] = args.map(Number);

function expect(what, got, want) {
  if (JSON.stringify(got) !== JSON.stringify(want)) problems.push(`${what}: got ${JSON.stringify(got)}, want ${JSON.stringify(want)}`);
}

// load opens the overview in a new page, and returns the time from the start of the navigation until all rows are painted. It also returns
// the part of that time that the request for the state took.
async function load() {
  const page = await newPage("overview", 1280);
  // An unrelated document starts the browser's processes and loads its fonts, which is not part of the page's load time.
  await page.route(url + "blank", (route) => route.fulfill({ contentType: "text/html", body: '<link rel="icon" href="data:,"><p style="font-family: Arial">blank' }));
  await page.goto(url + "blank");
  await page.unrouteAll();
  await page.addInitScript((rows) => {
    const observer = new MutationObserver(() => {
      if (document.querySelectorAll("#models tbody tr").length < rows) return;
      observer.disconnect();
      requestAnimationFrame(() => setTimeout(() => (window.paintedAt = performance.now())));
    });
    observer.observe(document, { childList: true, subtree: true });
  }, models);
  const routes = new Set();
  page.on("request", (r) => r.resourceType() === "fetch" && routes.add(r.url().slice(url.length)));
  await page.goto(url);
  await page.waitForFunction(() => window.paintedAt);
  expect("routes that the overview requests", [...routes], ["page/state?form="]);
  return { page, ...(await page.evaluate(() => ({ took: window.paintedAt, state: performance.getEntriesByType("resource").find((r) => r.initiatorType === "fetch").duration }))) };
}

// Other load on the machine can only add time, so a slow load is repeated up to twice. The node's cache expires in between.
const [loads, states] = [[], []];
let page;
do {
  if (page) {
    await page.close();
    await new Promise((resolve) => setTimeout(resolve, 11000));
  }
  const result = await load();
  page = result.page;
  loads.push(result.took);
  states.push(result.state);
} while (loads.at(-1) > limit && loads.length < 3);
print({ loads, states });
await screenshot(page, "overview");

const names = () => page.locator("#models tbody th").allTextContents();
expect("number of models", (await names()).length, models);
expect("pipes", await page.locator("#pipes tbody th").allTextContents(), ["positives"]);
expect("number of nodes", await page.locator("#nodes tbody tr").count(), 1);
const cells = await page.locator("#models tbody tr").evaluateAll((rows) => rows.map((row) => [...row.cells].map((c) => c.textContent).join("|")));
expect("incomplete rows", cells.filter((s) => !/^[\w-]+\|Training\|(Version \d+.*|Baseline)\|[\d.]+\|[\d.]+\|(\d+ % \w+|same)\|\d+ (s|min)\|/.test(s)), []);

await page.getByRole("button", { name: "Model" }).click();
expect("first model in reverse order", (await names())[0], "shifted");
await page.getByRole("button", { name: "Model" }).click();
expect("first model by name", (await names())[0], "model-001");
await page.getByRole("button", { name: "Problems" }).click();
expect("first model by problems", (await names())[0], "shifted");
await page.selectOption("#show", "problems");
expect("models with problems", await names(), ["shifted"]);
await page.selectOption("#show", "");
await page.fill("#filter", "-04");
expect("number of filtered models", (await names()).length, 10);

await page.fill("#filter", "shift");
await page.getByRole("link", { name: "shifted" }).click();
await chartsLoaded(page);
await page.waitForSelector('.drift figure[data-key="drift-x"]');
const lastBin = await page.locator('[data-key="drift-x"] tbody tr').last().locator("td").allTextContents();
expect(`reference and recent share of the highest bin, ${lastBin}`, [parseFloat(lastBin[1]) < 15, parseFloat(lastBin[2]) > 90], [true, true]);
await Promise.all([page.waitForResponse(/page\/charts\/shifted\?range=1h/), page.getByRole("button", { name: "1 h" }).click()]);
expect("URL of the model's page", page.url(), url + "?model=shifted&range=1h");
await screenshot(page, "model");
await page.goBack();
expect("models after going back", [await names(), await page.inputValue("#filter"), await page.isVisible("article")], [["shifted"], "shift", false]);
await page.goForward();
await page.reload();
await chartsLoaded(page);
expect("time range after a reload", await page.textContent('.ranges [aria-pressed="true"]'), "1 h");
await page.close();

// Until the state arrives, the page shows a message and no headings.
const phone = await newPage("phone", 390);
let release;
const released = new Promise((resolve) => (release = resolve));
await phone.route(/page\/state/, (route) => released.then(() => route.continue()));
await phone.goto(url);
expect("while loading", [await phone.getByRole("heading").count(), await phone.isVisible("#loading")], [0, true]);
release();
await phone.waitForSelector("#models tbody tr");
expect("width of the overview on a phone", [await scrollWidth(phone), await overflowing(phone)], [390, []]);
await phone.getByRole("link", { name: "shifted" }).click();
await chartsLoaded(phone);
await phone.waitForSelector(".drift figure");
expect("width of a model's page on a phone", [await scrollWidth(phone), await overflowing(phone)], [390, []]);
await screenshot(phone, "model-phone");

print({ problems, finished: true });
await browser.close();
