// Starts Chromium for the tests of the web page. Every script takes these arguments first: the directory with playwright-core, the path of
// Chromium, the page's URL, and a directory for screenshots. Scripts print their results as one JSON object per line.
import { createRequire } from "node:module";

const [modules, executablePath, pageURL, screenshots, ...rest] = process.argv.slice(2);
const { chromium } = createRequire(modules + "/")("playwright-core");

export const url = pageURL;
export const args = rest;
export const browser = await chromium.launch({
  executablePath,
  args: ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"],
});

// problems collects console errors, uncaught exceptions, and requests to any other place than the node.
export const problems = [];
export const print = (result) => console.log(JSON.stringify(result));
export const screenshot = (page, name) => page.screenshot({ path: `${screenshots}/${name}.png`, fullPage: true });

// newPage returns a blank page with an empty cache. name identifies it in problems.
export async function newPage(name, width, colorScheme = "light", timezoneId = undefined) {
  const context = await browser.newContext({ viewport: { width, height: 900 }, colorScheme, timezoneId });
  const page = await context.newPage();
  page.on("console", (m) => m.type() === "error" && problems.push(`${name}: ${m.text()}`));
  page.on("pageerror", (e) => problems.push(`${name}: ${e.message}`));
  page.on("request", (r) => r.url().startsWith(url) || r.url().startsWith("data:") || problems.push(`${name} requests ${r.url()}`));
  return page;
}

// chartsLoaded waits until a model's page shows its history and its evaluation.
export async function chartsLoaded(page) {
  await page.waitForSelector(".history figure");
  await page.waitForSelector(".curves .figures", { state: "attached" });
}

export const scrollWidth = (page) => page.evaluate(() => document.documentElement.scrollWidth);

// overflowing returns the elements that extend beyond the right edge of the screen, except those that scroll in their own box.
export const overflowing = (page) =>
  page.evaluate(() =>
    [...document.querySelectorAll("body *")]
      .filter((el) => el.checkVisibility() && !el.closest(".values, pre, .of") && el.getBoundingClientRect().right > innerWidth + 0.5)
      .map((el) => `${el.tagName} ${el.textContent.trim().slice(0, 40)}`),
  );
