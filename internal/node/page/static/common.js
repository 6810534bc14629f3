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

class NoAnswer extends Error {}

// request is fetch with a timeout. It throws the node's error message if the status is not 2xx, and NoAnswer if there is no status.
async function request(path, options) {
  const response = await fetch(path, { signal: AbortSignal.timeout(15000), ...options }).catch(() => {
    throw new NoAnswer("the node does not answer");
  });
  if (response.ok) return response;
  const body = await response.json().catch(() => ({}));
  throw new Error(body.error ?? `${response.status} ${response.statusText}`);
}

const whole = (n) => String(Math.round(n)).replace(/\B(?=(\d{3})+$)/g, ",");
const short = (x) => (Math.abs(x) >= 1000 ? whole(x) : String(Number(x.toPrecision(3))));
const formatBytes = (n) => (n < 2 ** 20 ? `${short(n / 2 ** 10)} KiB` : n < 2 ** 30 ? `${short(n / 2 ** 20)} MiB` : `${short(n / 2 ** 30)} GiB`);
const plural = (n, noun) => `${whole(n)} ${noun}${n === 1 ? "" : "s"}`;
const capitalize = (s) => s.charAt(0).toUpperCase() + s.slice(1);
const dateParts = { day: "numeric", month: "short", year: "numeric", timeZoneName: "short" };
const clockParts = { hour: "2-digit", minute: "2-digit", second: "2-digit" };
const formatTime = (ms) => new Date(ms).toLocaleString("en-GB", { ...dateParts, ...clockParts });

// formatEventTime formats a time from the rows in the zone of their job, so that a date stays the one that was written.
function formatEventTime(ms, zone) {
  const timeZone = zone ?? "UTC";
  const isDate = new Date(ms).toLocaleTimeString("en-GB", { timeZone }) === "00:00:00";
  return new Date(ms).toLocaleString("en-GB", { ...dateParts, ...(isDate ? {} : clockParts), timeZone });
}

function formatAge(ms) {
  const seconds = Math.max(0, (Date.now() - ms) / 1000);
  const [unit, size] = [["d", 86400], ["h", 3600], ["min", 60]].find(([, size]) => seconds >= size) ?? ["s", 1];
  return `${Math.floor(seconds / size)} ${unit}`;
}

// headline returns the figure that a model leads with, if it has one.
const headline = (m) => m.figures?.[0];

const verdictClass = (figure) => ({ better: "good", worse: "bad" })[figure?.verdict] ?? "";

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
  return m.version ? `Version ${m.version}${m.rival ? `, by rival ${m.rival}` : ""}` : "None";
}

function stateName(m) {
  if (m.job_state === "running") return m.pipe ? "Running" : "Training";
  return m.job_state ? capitalize(m.job_state) : m.version || m.baseline ? "Serving" : "No job";
}

// isOffline is true while the node does not answer.
let isOffline = false;

function showState(el, m) {
  el.className = `state ${isOffline ? "" : m.job_state ?? ""}`;
  setText(el, isOffline ? "Unknown" : stateName(m));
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
