// Reads the charts on the pages of the models churn, rents and trees. Further argument: the number of seconds for which a page stays open
// at the end, so that the caller can measure its cost.
import { args, browser, chartsLoaded, newPage, overflowing, print, problems, screenshot, scrollWidth, url } from "./browser.mjs";

// readCharts runs in the page. For each chart that selector matches, it returns the last table row, and the value of the last point as read
// off the Y axis.
const readCharts = (selector) =>
  [...document.querySelectorAll(selector)].map((figure) => {
    const svg = figure.querySelector(":scope > svg");
    const axis = [...svg.querySelectorAll(".grid")].map((line) => ({
      at: Number(line.getAttribute("d").match(/M\S+ ([\d.]+)/)[1]),
      value: parseFloat(line.nextElementSibling.textContent.replaceAll(",", "")),
    }));
    const [low, high] = [axis[0], axis.at(-1)];
    const dot = [...svg.querySelectorAll(".dot.served")].at(-1);
    return {
      model: document.querySelector("article h1").textContent,
      chart: figure.dataset.key,
      head: [...figure.querySelectorAll("th")].map((th) => th.textContent),
      last: [...figure.querySelector("tbody tr:last-child").children].map((td) => td.textContent),
      drawn: dot ? low.value + ((low.at - Number(dot.getAttribute("cy"))) / (low.at - high.at)) * (high.value - low.value) : null,
      unit: [...svg.querySelectorAll(".grid")].at(-1).nextElementSibling.textContent.match(/[a-z%]+$/)?.[0] ?? "",
      seen: svg.checkVisibility() && svg.getBoundingClientRect().height > 100,
    };
  });

for (const [name, width, scheme] of [["wide-light", 1280, "light"], ["wide-dark", 1280, "dark"], ["phone-light", 375, "light"], ["phone-dark", 375, "dark"]]) {
  const page = await newPage(name, width, scheme);
  const view = { name, bytes: 0, scrolls: 0, charts: [], curves: {}, wide: [] };
  page.on("response", async (r) => {
    const body = await r.body().catch(() => "");
    view.bytes += body.length;
  });
  await page.goto(url);
  for (const model of ["churn", "rents", "trees"]) {
    await page.getByRole("link", { name: model }).click();
    await chartsLoaded(page);
    view.charts.push(...(await page.evaluate(readCharts, ".history figure" + (model === "churn" ? ', [data-key="calibration"]' : ""))));
    view.curves[model] = (await page.locator(".curves figure").evaluateAll((all) => all.map((figure) => figure.dataset.key))).join(" ");
    await screenshot(page, `${model}-${name}`);
    await page.locator("figure details").evaluateAll((all) => all.forEach((details) => (details.open = true)));
    if (model === "churn" && name === "wide-light") { // steps to the last point but one by keyboard
      await page.locator("figure > svg[data-at]").first().focus();
      await page.keyboard.press("End");
      await page.keyboard.press("ArrowLeft");
      view.tooltip = await page.locator("figure output").first().textContent();
      view.row = await page.locator("figure").first().locator("tbody tr").nth(-2).locator("td").allInnerTexts();
    }
    if (model === "churn" && name.startsWith("phone")) {
      await page.click(".importance > summary");
      await page.waitForSelector(".importance figure svg");
      view.importance = await page.locator(".importance .name").allTextContents();
    }
    view.scrolls = Math.max(view.scrolls, await scrollWidth(page));
    view.wide.push(...(await overflowing(page)));
    await page.goBack();
  }
  await page.waitForTimeout(300); // late responses count towards the size too
  print({ view });
  await page.close();
}
print({ problems });
const page = await newPage("open", 1280);
await page.goto(url + "?model=churn");
await chartsLoaded(page);
print({ open: true });
await page.waitForTimeout(1000 * Number(args[0]));
await browser.close();
