"use strict";
// Loads charts, which the node renders for the available width, and shows the values under the pointer.

// reloadInterval is the shortest time, in milliseconds, between two loads of the same charts.
const reloadInterval = 10000;

// loadCharts fills a panel with the charts at path. It loads at once if the path, the parameters or the width have changed. If only
// revision has changed, or the last load failed, it waits until reloadInterval has passed.
async function loadCharts(panel, path, parameters, revision) {
  const width = Math.floor(panel.clientWidth / 10) * 10;
  if (!width) return;
  const url = `${path}?${new URLSearchParams({ ...parameters, width, offset: -new Date().getTimezoneOffset() })}`;
  const last = panel.lastLoad;
  if (last?.url === url && (last.pending || document.hidden || last.revision === revision || Date.now() - last.at < reloadInterval)) return;
  const load = (panel.lastLoad = { url, revision, at: Date.now(), pending: true });
  try {
    const markup = await (await request(url)).text();
    if (panel.lastLoad !== load) return; // a later request has replaced this one
    const template = document.createElement("template");
    template.innerHTML = markup;
    replaceCharts(panel, template.content);
  } catch (err) {
    load.revision = null;
    const outdated = last?.url !== url || !panel.querySelector("figure");
    if (panel.lastLoad === load && outdated) panel.replaceChildren(element("p", { class: "empty" }, `The charts cannot be loaded: ${err.message}`));
  } finally {
    load.pending = false;
  }
}

// replaceCharts replaces a panel's content. It preserves the chosen series, open tables, their scroll position and the keyboard focus.
function replaceCharts(panel, content) {
  const focusable = ["summary", ".values", ":scope > svg"];
  const before = new Map([...panel.querySelectorAll("figure")].map((figure) => [figure.dataset.key, {
    open: Boolean(figure.querySelector("details")?.open),
    scrollTop: figure.querySelector(".values")?.scrollTop,
    focus: focusable.find((selector) => figure.querySelector(selector) === document.activeElement),
  }]));
  const choosing = panel.querySelector(".choices :checked") === document.activeElement;
  panel.replaceChildren(content);
  for (const choice of panel.querySelectorAll(".choices input")) {
    if (choice.value !== query("chosen")) continue;
    choice.checked = true;
    if (choosing) choice.focus({ preventScroll: true });
  }
  for (const figure of panel.querySelectorAll("figure")) {
    const svg = figure.querySelector(":scope > svg");
    if (svg?.dataset.at) addTooltip(figure, svg);
    const was = before.get(figure.dataset.key);
    if (!was || !svg) continue;
    figure.querySelector("details").open = was.open;
    figure.querySelector(".values").scrollTop = was.scrollTop;
    if (was.focus) figure.querySelector(was.focus).focus({ preventScroll: true });
  }
}

// addTooltip makes a chart show the table row nearest to the pointer. The arrow keys, Home and End step through the rows.
function addTooltip(figure, svg) {
  const positions = svg.dataset.at.split(" ").map(Number);
  const tooltip = figure.querySelector("output");
  const crosshair = document.createElementNS("http://www.w3.org/2000/svg", "path");
  crosshair.setAttribute("class", "crosshair");
  svg.append(crosshair);
  svg.tabIndex = 0;
  let current = positions.length;
  const select = (i) => {
    current = Math.max(0, Math.min(positions.length - 1, i));
    crosshair.setAttribute("d", `M${positions[current]} 12V${svg.dataset.bottom}`);
    const cells = figure.querySelectorAll("tbody tr")[current].children;
    tooltip.textContent = [...figure.querySelectorAll("th")].map((th, k) => `${th.textContent}: ${cells[k].textContent}`).join("\n");
    const [chart, frame] = [svg.getBoundingClientRect(), figure.getBoundingClientRect()];
    const x = chart.left - frame.left + (positions[current] * chart.width) / svg.viewBox.baseVal.width;
    tooltip.style.left = "0"; // gives the tooltip its natural width before it is measured
    tooltip.style.left = `${Math.max(0, x + 12 + tooltip.offsetWidth < frame.width ? x + 12 : x - 12 - tooltip.offsetWidth)}px`;
    tooltip.style.top = `${chart.top - frame.top + 12}px`;
  };
  const hide = () => {
    tooltip.textContent = "";
    tooltip.style.left = "0";
    crosshair.removeAttribute("d");
  };
  svg.addEventListener("pointermove", (e) => {
    const box = svg.getBoundingClientRect();
    const x = ((e.clientX - box.left) * svg.viewBox.baseVal.width) / box.width;
    select(positions.reduce((best, p, i) => (Math.abs(p - x) < Math.abs(positions[best] - x) ? i : best), 0));
  });
  svg.addEventListener("pointerleave", hide);
  svg.addEventListener("blur", hide);
  svg.addEventListener("keydown", (e) => {
    const to = { ArrowLeft: current - 1, ArrowRight: current + 1, Home: 0, End: positions.length - 1 }[e.key];
    if (to === undefined) return;
    e.preventDefault();
    select(to);
  });
}
