// Reads the incidents on a model's page, opens one, and filters them. Further arguments: the name of the model, and the text of the filter.
import { args, browser, newPage, print, problems, screenshot, scrollWidth, url } from "./browser.mjs";

const [model, filter] = args;
const page = await newPage("incidents", 320);
const keys = () => page.locator(".incidents tbody tr > :nth-child(3)").allTextContents();
await page.goto(`${url}?model=${model}`);
await page.waitForSelector(".incidents tbody tr");
const all = await keys();
await screenshot(page, "incidents");
const wide = await scrollWidth(page);
await page.locator(".incidents tbody tr", { hasText: "<img" }).locator("button").click();
await page.reload(); // the URL names the open incident
await page.waitForSelector(".incidents dialog[open]");
const opened = await page.locator(".incidents dialog").innerText();
await screenshot(page, "incident");
await page.click(".incidents .close");
await page.waitForURL((address) => !address.searchParams.has("incident"));
await page.fill(".incidents input", filter);
print({ all, wide, opened, filtered: await keys(), images: await page.locator(".incidents img").count(), problems });
await browser.close();
