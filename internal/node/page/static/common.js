"use strict";
// Helpers that the overview and the model page share. Elements are updated in place, so that focus, open sections and typed text survive.

const $ = (id) => document.getElementById(id);

function setText(el, s) {
  if (el.textContent !== s) el.textContent = s;
}

function element(tag, attributes = {}, ...children) {
  const el = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) el.setAttribute(name, value);
  el.append(...children);
  return el;
}

// syncChildren gives parent one child for each item, in order. Children are matched by key; create makes missing ones, and update fills all.
function syncChildren(parent, items, key, create, update) {
  const keys = items.map((item, i) => String(key(item, i)));
  const wanted = new Set(keys);
  const existing = new Map();
  for (const el of [...parent.children]) {
    if (wanted.has(el.dataset.key) && !existing.has(el.dataset.key)) existing.set(el.dataset.key, el);
    else el.remove();
  }
  let next = parent.firstElementChild;
  items.forEach((item, i) => {
    const el = existing.get(keys[i]) ?? create(item);
    existing.delete(keys[i]);
    el.dataset.key = keys[i];
    if (el === next) next = next.nextElementSibling;
    else parent.insertBefore(el, next);
    update(el, item);
  });
}

// syncRows is syncChildren for a table. Each cell copies the class and the text of its column's heading, which narrow screens show as a label.
function syncRows(table, items, key, update) {
  const cell = (th, i) => element(i ? "td" : "th", i ? { class: th.className, "data-label": th.textContent } : { scope: "row" });
  const blank = element("tr", {}, ...[...table.tHead.rows[0].cells].map(cell));
  syncChildren(table.tBodies[0], items, key, () => blank.cloneNode(true), (row, item) => update(row.cells, item));
}

// child returns the first element below parent with the given tag, and appends one if there is none.
const child = (parent, tag) => parent.querySelector(tag) ?? parent.appendChild(element(tag));

// getJSON requests a path of the node. Paths are relative, because the page may be behind a proxy's path prefix.
async function getJSON(path, options) {
  const response = await request(path, options);
  return response.json();
}

// request is fetch with a timeout. It throws the node's error message if the status is not 2xx.
async function request(path, options) {
  const response = await fetch(path, { signal: AbortSignal.timeout(15000), ...options });
  if (response.ok) return response;
  const body = await response.json().catch(() => ({}));
  throw new Error(body.error ?? `${response.status} ${response.statusText}`);
}

const whole = (n) => String(Math.round(n)).replace(/\B(?=(\d{3})+$)/g, ",");
const short = (x) => (Math.abs(x) >= 1000 ? whole(x) : String(Number(x.toPrecision(3))));
const formatLoss = (x) => (x >= 999.5 ? whole(x) : x.toPrecision(3));
const formatBytes = (n) => (n < 2 ** 20 ? `${short(n / 2 ** 10)} KiB` : n < 2 ** 30 ? `${short(n / 2 ** 20)} MiB` : `${short(n / 2 ** 30)} GiB`);
const plural = (n, noun) => `${whole(n)} ${noun}${n === 1 ? "" : "s"}`;
const capitalize = (s) => s.charAt(0).toUpperCase() + s.slice(1);
const formatTime = (ms) => new Date(ms).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" });

function formatAge(ms) {
  const seconds = Math.max(0, (Date.now() - ms) / 1000);
  const [unit, size] = [["d", 86400], ["h", 3600], ["min", 60]].find(([, size]) => seconds >= size) ?? ["s", 1];
  return `${Math.floor(seconds / size)} ${unit}`;
}

// headline returns the one loss that is shown for a model, with its baseline, or null. The served loss is preferred; the others stand in
// until it exists. The losses of a regression are converted from half the squared error to the RMSE. Only another kind of loss has a name.
function headline(m) {
  const shown = (loss) => (m.regression ? Math.sqrt(2 * loss) : loss);
  const newest = (rows) => `on the newest ${whole(rows)} rows`;
  if (m.served?.withheld) return null;
  if (m.served?.name) return { loss: m.served.loss, baseline: m.served.baseline_loss, basis: m.served.basis, name: m.served.name };
  if (m.served) return { loss: shown(m.served.loss), baseline: shown(m.served.baseline_loss), basis: m.served.basis };
  if (m.live) return { loss: shown(m.live.loss), baseline: shown(m.live.constant), basis: newest(m.live.rows) };
  const recent = m.contenders?.find((c) => c.serves)?.recent; // already an RMSE for a regression
  if (recent) return { loss: recent.loss, baseline: recent.baseline_loss, basis: newest(recent.rows) };
  if (m.learns) return { loss: shown(m.learns.loss), baseline: shown(m.learns.constant), basis: newest(m.learns.rows), progressive: true };
  return null;
}

// alertRate returns the rate of alerts of a model without a label, its budget, and their ratio. It returns null for other models.
function alertRate(m) {
  if (!m.alerts) return null;
  const { alerts, rows, budget } = m.alerts;
  const rate = !rows ? "–" : alerts ? `1 in ${rows < 10 * alerts ? short(rows / alerts) : whole(rows / alerts)}` : "None";
  const ratio = rows ? `${Number(((alerts * budget) / rows).toPrecision(2))} × budget` : "–";
  return { rate, budget: `1 in ${whole(budget)}`, ratio, basis: `on the newest ${whole(rows)} rows` };
}

// gain returns the share by which a loss is below its baseline. It is negative if the loss is higher.
const gain = (loss, baseline) => (baseline > 0 ? 1 - loss / baseline : 0);

function formatGain(share) {
  const percent = Math.round(100 * share);
  return percent === 0 ? "same" : `${whole(Math.abs(percent))} % ${percent > 0 ? "lower" : "higher"}`;
}

const gainClass = (share) => (share >= 0.005 ? "good" : share <= -0.005 ? "bad" : "");

// Events older than this are taken to be a replay, for which their age means nothing. The charts use the same limit.
const maxLiveAge = 30 * 86400 * 1000;

// freshness returns the time from which a model's freshness is counted, and what happened then. It returns null if nothing serves.
function freshness(m) {
  if (m.knows && m.knows <= Date.now() && m.made - m.knows < maxLiveAge) return { at: m.knows, basis: "since the newest trained event" };
  if (m.made) return { at: m.made, basis: "since the last model update" };
  return m.since ? { at: m.since, basis: "since the version began to serve" } : null;
}

function formatServing(m) {
  if (m.baseline) return "Baseline";
  const rival = m.contenders?.find((c) => c.serves && c.kind === "rival");
  return m.version ? `Version ${m.version}${rival ? `, by rival ${rival.name}` : ""}` : "None";
}

function stateName(m) {
  if (m.job_state === "running") return m.pipe ? "Running" : "Training";
  return m.job_state ? capitalize(m.job_state) : m.version || m.baseline ? "Serving" : "No job";
}

function showState(el, m) {
  el.className = `state ${m.job_state ?? ""}`;
  setText(el, stateName(m));
}

// showProblems fills a list with problems and their remedies. withName puts the name of the model or pipe before each.
function showProblems(list, problems, withName) {
  const key = (a) => `${a.model} ${a.what.replace(/[\d.,]+/g, "#")}`; // screen readers would announce every new figure otherwise
  const create = () => element("li", {}, element("b"), " ", element("span"), " ", element("span", { class: "remedy" }));
  syncChildren(list, problems, key, create, (li, a) => {
    li.className = a.minor ? "warn" : "bad";
    setText(li.children[0], withName ? a.model : a.title);
    setText(li.children[1], capitalize(a.what).replace(/[^.?]$/, "$&."));
    setText(li.children[2], a.do);
  });
}

// setQuery changes parameters of the page's URL without adding a history entry. An empty value removes the parameter.
function setQuery(changes) {
  const url = new URL(location);
  for (const [name, value] of Object.entries(changes)) {
    if (value) url.searchParams.set(name, value);
    else url.searchParams.delete(name);
  }
  history.replaceState(history.state, "", url);
}

const query = (name) => new URLSearchParams(location.search).get(name) ?? "";
