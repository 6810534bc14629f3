// Uses the overview and a model's page by keyboard alone, in dark mode, and on a phone. Further argument: the name of the model.
import { args, browser, chartsLoaded, newPage, print, problems, screenshot, scrollWidth, url } from "./browser.mjs";

const [model] = args;

// contrast runs in the page. It returns the text with the lowest contrast against its background, as WCAG 2 computes it.
const contrast = () => {
  const rgb = (s) => (s.match(/[\d.]+/g) ?? []).map(Number);
  const luminance = (c) => c.slice(0, 3).reduce((sum, v, i) => sum + [0.2126, 0.7152, 0.0722][i] * (v / 255 <= 0.04045 ? v / 255 / 12.92 : ((v / 255 + 0.055) / 1.055) ** 2.4), 0);
  let worst = { ratio: 99 };
  for (const el of document.querySelectorAll("body *")) {
    if (![...el.childNodes].some((n) => n.nodeType === 3 && n.data.trim()) || !el.checkVisibility()) continue;
    let back = el;
    while (back && (rgb(getComputedStyle(back).backgroundColor)[3] ?? 1) === 0) back = back.parentElement;
    const [a, b] = [luminance(rgb(getComputedStyle(el).color)), luminance(rgb(getComputedStyle(back ?? document.body).backgroundColor))];
    const ratio = (Math.max(a, b) + 0.05) / (Math.min(a, b) + 0.05);
    if (ratio < worst.ratio) worst = { ratio, text: el.textContent.trim().slice(0, 40) };
  }
  return worst;
};
const lower = (a, b) => (a.ratio < b.ratio ? a : b);

// openOverview returns a page that shows the overview.
async function openOverview(name, width, colorScheme) {
  const page = await newPage(name, width, colorScheme);
  await page.goto(url);
  await page.waitForSelector("#models tbody tr");
  return page;
}

// By keyboard alone: open the model's page, list its versions, fill in the form and send it.
const page = await openOverview("keyboard", 1100);
const overviewContrast = await page.evaluate(contrast);
const focused = () => page.evaluate(() => document.activeElement.textContent.trim() || document.activeElement.name);
async function tabTo(text) {
  for (let i = 0; i < 80; i++) {
    await page.keyboard.press("Tab");
    if ((await focused()) === text) return;
  }
  throw new Error(`the keyboard does not reach "${text}"`);
}
await tabTo(model);
await page.keyboard.press("Enter");
await chartsLoaded(page);
await page.waitForSelector(".try");
await tabTo("Versions and decisions");
await page.keyboard.press("Enter");
await page.waitForSelector(".decisions tr.serving");
await tabTo("Try a prediction");
await page.keyboard.press("Enter");
await page.keyboard.press("Tab");
const first = await focused();
await page.keyboard.press("Control+A");
await page.keyboard.type("typed");
await page.waitForResponse(/page\/state/); // typed text must survive updates of the page
await page.waitForResponse(/page\/state/);
const kept = await page.evaluate(() => document.activeElement.value);
await page.keyboard.press("Enter");
await page.waitForSelector(".result p");
print({ keyboard: { first, kept, result: await page.innerText(".result"), version: await page.innerText(".decisions tr.serving") } });
print({
  reader: {
    headings: await page.getByRole("heading").allInnerTexts(),
    versions: await page.locator(".decisions").getByRole("rowheader").allInnerTexts(),
    unnamed: await page.evaluate(() => [...document.querySelectorAll("input, select")].filter((i) => !i.labels[0]?.textContent && !i.ariaLabel).length),
    region: await page.textContent("#" + (await page.getAttribute("article", "aria-labelledby"))),
  },
});
await screenshot(page, "light");

const dark = await openOverview("dark", 1100, "dark");
const darkOverviewContrast = await dark.evaluate(contrast);
await dark.getByRole("link", { name: model, exact: true }).click();
await chartsLoaded(dark);
await screenshot(dark, "dark");
print({
  contrast: {
    light: lower(overviewContrast, await page.evaluate(contrast)),
    dark: lower(darkOverviewContrast, await dark.evaluate(contrast)),
    back: await dark.evaluate(() => getComputedStyle(document.body).backgroundColor),
  },
});

const phone = await openOverview("phone", 320);
const overviewWidth = await scrollWidth(phone);
await phone.getByRole("link", { name: model, exact: true }).click();
await chartsLoaded(phone);
await phone.waitForSelector(".try");
await phone.locator("details").evaluateAll((all) => all.forEach((details) => (details.open = true)));
await phone.waitForSelector(".decisions tbody tr");
await screenshot(phone, "phone");
print({ phone: { wide: Math.max(overviewWidth, await scrollWidth(phone)) } });
print({ problems });
await browser.close();
