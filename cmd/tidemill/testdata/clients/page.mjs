// Uses the page of a node as people do: by keyboard alone, in the dark, on a phone. Arguments: where playwright-core is, Chromium,
// the address, a folder for screenshots. It prints what it found, an object a line.
import { createRequire } from "node:module";

const [modules, executablePath, url, shots] = process.argv.slice(2);
const { chromium } = createRequire(modules + "/")("playwright-core");
const browser = await chromium.launch({
  executablePath,
  args: ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"],
});
const problems = [];
const say = (what) => console.log(JSON.stringify(what));

async function open(name, options) {
  const context = await browser.newContext({ viewport: { width: 1100, height: 800 }, ...options });
  const page = await context.newPage();
  page.on("console", (m) => m.type() === "error" && problems.push(`${name}: ${m.text()}`));
  page.on("pageerror", (e) => problems.push(`${name}: ${e.message}`));
  page.on("request", (r) => r.url().startsWith(url) || r.url().startsWith("data:") || problems.push(`${name} asks ${r.url()}`));
  await page.goto(url);
  await page.waitForSelector("article");
  return page;
}

// With the keyboard alone: to the form of the first model, fill in, send, hear the answer.
const page = await open("keyboard", { colorScheme: "light" });
const focused = () => page.evaluate(() => document.activeElement.textContent.trim() || document.activeElement.name);
async function tabTo(what) {
  for (let i = 0; i < 80; i++) {
    await page.keyboard.press("Tab");
    if ((await focused()) === what) return;
  }
  throw new Error(`the keyboard does not reach "${what}"`);
}
await tabTo("Versions and decisions");
await page.keyboard.press("Enter");
await page.waitForSelector(".versions li.serving");
await tabTo("Try a prediction");
await page.keyboard.press("Enter");
await page.keyboard.press("Tab");
const first = await focused();
await page.keyboard.press("Control+A");
await page.keyboard.type("typed");
await page.waitForResponse((r) => r.url().endsWith("/page/state")); // what is typed outlives news
await page.waitForResponse((r) => r.url().endsWith("/page/state"));
const kept = await page.evaluate(() => document.activeElement.value);
await page.keyboard.press("Enter");
await page.waitForSelector(".result p");
say({ keyboard: { first, kept, result: await page.innerText(".result"), version: await page.innerText(".versions li.serving h4") } });
const model = page.locator("article").first();
say({
  reader: {
    headings: await page.getByRole("heading").allInnerTexts(),
    unnamed: await page.evaluate(() => [...document.querySelectorAll("input")].filter((i) => !i.labels.length || !i.labels[0].textContent).length),
    region: await model.getAttribute("aria-labelledby"),
  },
});
await page.screenshot({ path: `${shots}/light.png`, fullPage: true });

// What is written is to be read: the contrast of every text with what is behind it, as WCAG 2 computes it.
const contrast = () => {
  const rgb = (s) => (s.match(/[\d.]+/g) ?? []).map(Number);
  const light = (c) => c.slice(0, 3).reduce((sum, v, i) => sum + [0.2126, 0.7152, 0.0722][i] * (v / 255 <= 0.04045 ? v / 255 / 12.92 : ((v / 255 + 0.055) / 1.055) ** 2.4), 0);
  let worst = { ratio: 99 };
  for (const el of document.querySelectorAll("body *")) {
    if (![...el.childNodes].some((n) => n.nodeType === 3 && n.data.trim()) || !el.checkVisibility()) continue;
    let back = el;
    while (back && (rgb(getComputedStyle(back).backgroundColor)[3] ?? 1) === 0) back = back.parentElement;
    const [a, b] = [light(rgb(getComputedStyle(el).color)), light(rgb(getComputedStyle(back ?? document.body).backgroundColor))];
    const ratio = (Math.max(a, b) + 0.05) / (Math.min(a, b) + 0.05);
    if (ratio < worst.ratio) worst = { ratio, text: el.textContent.trim().slice(0, 40) };
  }
  return worst;
};
const dark = await open("dark", { colorScheme: "dark" });
await dark.screenshot({ path: `${shots}/dark.png`, fullPage: true });
say({ contrast: { light: await page.evaluate(contrast), dark: await dark.evaluate(contrast), back: await dark.evaluate(() => getComputedStyle(document.body).backgroundColor) } });

const phone = await open("phone", { viewport: { width: 320, height: 640 }, colorScheme: "light" });
for (const part of await phone.locator("summary:visible").all()) await part.click();
await phone.waitForSelector(".versions li");
await phone.screenshot({ path: `${shots}/phone.png`, fullPage: true });
say({ phone: { wide: await phone.evaluate(() => document.documentElement.scrollWidth) } });
say({ problems });
await browser.close();
