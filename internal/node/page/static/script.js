"use strict";
// Shows what /page/state says, every two seconds. Elements are changed in place, so that focus, open parts and what is typed stay.

const every = 2000;
const $ = (id) => document.getElementById(id);

function text(el, s) {
  if (el.textContent !== s) el.textContent = s;
}

function make(tag, attributes = {}, ...children) {
  const el = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) el.setAttribute(name, value);
  el.append(...children);
  return el;
}

// each keeps one child of parent for each item, by key.
function each(parent, items, key, create, update) {
  const old = new Map([...parent.children].map((el) => [el.dataset.key, el]));
  items.forEach((item, i) => {
    const k = String(key(item, i));
    let el = old.get(k);
    if (el) old.delete(k);
    else {
      el = create(item);
      el.dataset.key = k;
    }
    if (parent.children[i] !== el) parent.insertBefore(el, parent.children[i] ?? null);
    update(el, item);
  });
  for (const el of old.values()) el.remove();
}

const whole = (n) => Math.round(n).toLocaleString("en");
const short = (x) => (x === 0 ? "0" : String(Number(x.toPrecision(3))));

function since(ms) {
  const s = Math.max(0, (Date.now() - ms) / 1000);
  for (const [unit, size] of [["day", 86400], ["hour", 3600], ["minute", 60]]) {
    if (s >= size) {
      const n = Math.floor(s / size);
      return `${n} ${unit}${n > 1 ? "s" : ""} ago`;
    }
  }
  return `${Math.floor(s)} s ago`;
}
const moment = (ms) => new Date(ms).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" });

// value shows a number, and below it what it means.
function value(el, big, small) {
  if (el.children.length !== 2 || el.querySelector("meter")) el.replaceChildren(make("b"), make("small"));
  text(el.children[0], big);
  text(el.children[1], small);
}

// losses says how good predictions are. Numbers are told by how far off they are, in the label's own unit.
function losses(el, l, numeric) {
  el.parentElement.hidden = !l;
  if (!l) return;
  text(el.previousElementSibling, el.previousElementSibling.dataset[numeric ? "error" : "loss"]);
  if (!el.querySelector("meter")) el.replaceChildren(make("b"), make("meter", { min: 0, max: 1, "aria-hidden": "true" }), make("small"));
  const [number, bar, small] = el.children;
  const share = l.constant > 0 ? l.loss / l.constant : 1;
  const rows = l.basis || `on the newest ${whole(l.rows)} rows, each predicted just before training on it`;
  if (numeric) {
    bar.value = Math.min(1, Math.sqrt(share));
    text(number, `off by ${short(Math.sqrt(2 * l.loss))}`);
    text(small, `root mean square; always predicting the mean is off by ${short(Math.sqrt(2 * l.constant))} (loss ratio ${share.toFixed(3)}), ${rows}`);
    return;
  }
  bar.value = Math.min(1, share);
  text(number, short(l.loss));
  text(small, `a constant prediction has ${short(l.constant)} (ratio ${share.toFixed(3)}), ${rows}`);
}

function showModel(el, m) {
  const one = (selector) => el.querySelector(selector);
  text(one("h3"), m.name);
  text(one(".serves"), m.serves === "no version yet" ? "nothing serves yet" : m.serves + (m.serves.startsWith("the constant") || m.serves === "a constant" ? " answers" : " serves"));
  one(".serves").classList.toggle("none", m.serves === "no version yet" || m.serves.includes("constant"));
  text(one(".state"), m.state ? `Training: ${m.state}${m.reason ? " – " + m.reason : ""}` : "");
  const numeric = m.try && !m.try.classes;
  losses(one(".live"), m.served && { ...m.served, constant: m.served.baseline_loss }, numeric);
  losses(one(".learns"), m.learns, numeric);
  one(".knows").parentElement.hidden = !m.made;
  if (m.knows) value(one(".knows"), moment(m.knows), `the version was created ${since(m.made)}`);
  else if (m.made) value(one(".knows"), since(m.made), "when the version was created; the rows have no event time");
  one(".examples").parentElement.hidden = !m.state;
  if (m.state) {
    let left = "no backlog";
    if (m.behind > 0) {
      left = `${whole(m.behind)} waiting`;
      if (m.catches_up > 0) left += `; caught up in about ${whole(Math.max(1, m.catches_up))} s`;
      if (m.catches_up < 0) left += ", and the backlog is growing";
    }
    value(one(".examples"), whole(m.examples ?? 0), m.state.startsWith("running") || m.behind ? left : "");
  }
  const t = m.traffic;
  for (const part of el.querySelectorAll(".here")) part.hidden = !t;
  if (t) {
    const also = [["refused", "refused"], ["wrong", "malformed"], ["failed", "failed"]].filter(([k]) => t[k] > 0).map(([k, word]) => `${short(t[k])} ${word}`);
    value(one(".requests"), t.seconds ? `${short(t.answered)} per second` : "…", [`${whole(t.altogether)} answered since this node started`, ...also].join(", "));
    value(one(".latency"), t.median_ms ? `${short(t.median_ms)} ms` : "–", t.median_ms ? `99 % take less than ${short(t.p99_ms)} ms` : "no request in the last minute");
  }
  each(one(".waits"), m.waits ?? [], (s) => s, () => make("li"), (li, s) => text(li, s));
  showContenders(one(".contenders"), m.contenders ?? []);
  if (m.key) showCharts(one(".drawn"), m);
  one(".matters").hidden = !m.key;
  const versions = one(".versions");
  versions.hidden = !m.key;
  versions.dataset.want = m.key ?? "";
  showVersions(versions, m.name);
  one(".try").hidden = !m.try;
  if (m.try) showForm(one(".try"), m);
}

// showContenders fills the table of a model's job, rivals, imports and labelled versions.
function showContenders(table, all) {
  table.hidden = all.length === 0;
  const columns = [...table.tHead.rows[0].cells].slice(1).map((th) => th.textContent);
  const create = () => make("tr", {}, make("th", { scope: "row" }), ...columns.map((of) => make("td", { "data-of": of })));
  each(table.tBodies[0], all, (c, i) => i, create, (row, c) => {
    const q = c.recent ?? {};
    const figures = [q.loss, q.baseline_loss, q.accuracy, q.auc].map((x) => (x === undefined ? "–" : short(x)));
    const name = c.name + (c.version ? `, version ${c.version}` : "") + (c.serves ? " (serves)" : "");
    [name, c.kind, whole(q.rows ?? 0), ...figures].forEach((s, i) => text(row.children[i], s));
  });
}

// showVersions asks for a model's versions while they are looked at, and again when they have changed.
async function showVersions(el, model) {
  if (!el.open || el.dataset.have === el.dataset.want || el.dataset.asks) return;
  const want = el.dataset.want;
  el.dataset.asks = "1";
  try {
    const all = await get("page/versions/" + encodeURIComponent(model));
    text(el.querySelector(".told"), all.length ? "" : "None yet: the first version is created from the first snapshot.");
    each(el.querySelector("ol"), all, (v) => v.version, () => make("li", {}, make("h4"), make("p"), make("details", {}, make("summary"), make("ul", { class: "checks" }))), (li, v) => {
      const [head, why, evidence] = li.children;
      li.classList.toggle("serving", Boolean(v.serves));
      head.replaceChildren(`Version ${v.version}: ${v.decision}${v.serves ? ", serving" : ""} `, make("span", {}, `${whole(v.examples)} rows, made ${moment(v.made)}`));
      text(why, v.reason);
      evidence.hidden = !v.evidence.length;
      text(evidence.firstChild, `Evidence on version ${v.version}`);
      each(evidence.lastChild, v.evidence, (c) => c.name, () => make("li"), (c, check) => {
        c.className = check.status;
        text(c, `${check.name.replaceAll("_", " ")}, ${check.status}${check.detail ? ": " + check.detail : ""}`);
      });
    });
    el.dataset.have = want;
  } catch (err) {
    text(el.querySelector(".told"), "The versions cannot be shown: " + err.message);
  } finally {
    delete el.dataset.asks;
  }
}

let forms = 0;

// showForm makes a field for each input, filled with an example, and leaves them alone afterwards unless others are needed.
function showForm(el, m) {
  const names = m.try.inputs.map((f) => f.name + f.datatype).join();
  el.form = m;
  if (el.dataset.names === names) return;
  el.dataset.names = names;
  const typed = new Map([...el.querySelectorAll("input")].map((i) => [i.name, i.value]));
  el.querySelector(".fields").replaceChildren(...m.try.inputs.map((f) => {
    const id = `f${++forms}`;
    const input = make("input", { id, name: f.name, autocomplete: "off", spellcheck: "false" });
    if (!f.list && f.datatype !== "BYTES" && f.datatype !== "BOOL") input.inputMode = "decimal";
    input.value = typed.get(f.name) ?? example(f);
    return make("div", {}, make("label", { for: id }, f.name), input);
  }));
}

function example(f) {
  if (f.example === undefined || f.example === null) return "";
  if (Array.isArray(f.example)) return f.example.join(", ");
  return String(f.example);
}

// literal writes what was typed as JSON. Whole numbers are copied, not computed: they may be longer than a number holds here.
function literal(typed, datatype) {
  const s = typed.trim();
  if (s === "") return "null";
  if (datatype === "BOOL" && /^(true|false)$/i.test(s)) return s.toLowerCase();
  if (datatype !== "BYTES" && datatype !== "BOOL" && /^-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?$/.test(s)) return s;
  return JSON.stringify(datatype === "BYTES" ? typed : s);
}

async function predict(event) {
  event.preventDefault();
  const el = event.target.closest(".try");
  const { name, try: form } = el.form;
  const inputs = form.inputs.map((f) => {
    const typed = el.querySelector(`input[name="${CSS.escape(f.name)}"]`).value;
    const parts = f.list ? typed.split(",").filter((s) => s.trim() !== "").map((s) => s.trim()) : [typed];
    const data = parts.map((s) => literal(s, f.datatype));
    // A time is written as text, and a column of times takes whole numbers too.
    const datatype = data.some((s) => s.startsWith('"')) ? "BYTES" : f.datatype;
    return `{"name":${JSON.stringify(f.name)},"datatype":"${datatype}","shape":[1${f.list ? "," + data.length : ""}],"data":[${data.join(",")}]}`;
  });
  const body = `{"inputs":[${inputs.join(",")}]}`;
  const path = `v2/models/${encodeURIComponent(name)}/infer`;
  const result = el.querySelector(".result");
  const shell = el.querySelector(".shell");
  shell.hidden = false;
  text(shell.querySelector("pre"), `curl '${new URL(path, document.baseURI)}' -d '${body.replaceAll("'", "'\\''")}'`);
  try {
    const began = performance.now();
    const answer = await get(path, { method: "POST", body });
    const took = performance.now() - began;
    result.classList.remove("refused");
    const by = answer.parameters?.constant ? "a constant" : `version ${answer.model_version}`;
    result.replaceChildren(...say(answer.outputs[0].data, form.classes), make("p", {}, make("small", {}, `answered by ${by} in ${short(took)} ms`)));
  } catch (err) {
    result.classList.add("refused");
    result.replaceChildren("Refused: " + err.message);
  }
}

// say writes predictions in words: the likeliest classes first.
function say(values, classes) {
  if (!classes) return [make("p", {}, make("b", {}, String(values[0])))];
  const scores = values.length === 1 ? [1 - values[0], values[0]] : values;
  return classes
    .map((label, i) => ({ label, score: scores[i] }))
    .sort((a, b) => b.score - a.score)
    .slice(0, 5)
    .map(({ label, score }, i) => make("p", {}, i ? `${label}: ` : make("b", {}, `${label}: `), `${short(100 * score)} %`));
}

// get asks the node. Paths are relative to the page, which may lie below a prefix of a proxy.
async function get(path, options) {
  const resp = await fetch(path, { signal: AbortSignal.timeout(15000), ...options });
  const type = resp.headers.get("Content-Type") ?? "";
  const body = type.includes("json") ? await resp.json() : {};
  if (!resp.ok) throw new Error(body.error ?? `${resp.status} ${resp.statusText}`);
  return body;
}

function show(state) {
  const n = state.node;
  text($("node"), `${n.id}${n.version ? ", " + n.version : ""}, ${n.roles.join(", ")}`);
  each($("wrong"), state.wrong, (t) => `${t.model} ${t.what.replace(/[\d.,]+/g, "#")}`, () => make("li", {}, make("p"), make("p", { class: "do" })), (li, t) => {
    li.classList.toggle("minor", Boolean(t.minor));
    const what = (t.model ?? "") + "\n" + t.what;
    if (li.dataset.what !== what) {
      li.dataset.what = what;
      li.firstChild.replaceChildren(...(t.model ? [make("strong", {}, t.model)] : []), t.what);
    }
    text(li.lastChild, t.do);
  });
  $("fine").hidden = state.wrong.length > 0;
  $("limits").hidden = !state.limits;
  text($("limits"), state.limits ? `Only the models that this node serves are shown: ${state.limits}.` : "");
  $("none").hidden = state.models.length > 0;
  each($("list"), state.models, (m) => m.name, (m) => {
    const el = $("model").content.firstElementChild.cloneNode(true);
    const title = `model-${m.name}`;
    el.querySelector("h3").id = title;
    el.setAttribute("aria-labelledby", title);
    el.querySelector(".versions").addEventListener("toggle", (e) => showVersions(e.currentTarget, m.name));
    el.querySelector(".matters").addEventListener("toggle", (e) => showMatters(e.currentTarget, m.name));
    el.querySelector("form").addEventListener("submit", predict);
    return el;
  }, showModel);
  $("cluster").hidden = state.members.length === 0;
  each($("members"), state.members, (m) => m.id, () => {
    const row = make("tr", {}, make("th", { scope: "row" }));
    for (const of of ["Roles", "Work", "Rows behind"]) row.append(make("td", { "data-of": of }));
    return row;
  }, (row, m) => {
    text(row.children[0], m.id + (m.here ? " (this one)" : "") + (m.leaving ? ", is leaving" : ""));
    text(row.children[1], m.roles.join(", "));
    text(row.children[2], m.does.join("; ") || "idle");
    text(row.children[3], m.roles.includes("worker") ? whole(m.behind) : "–");
  });
}

let heard = 0;

async function follow() {
  try {
    show(await get("page/state"));
    heard = Date.now();
    text($("heard"), "");
    $("heard").classList.remove("lost");
  } catch (err) {
    text($("heard"), heard ? `No answer from this node since ${moment(heard)}; the data below is from that time.` : `The node's state cannot be loaded: ${err.message}`);
    $("heard").classList.add("lost");
  }
  setTimeout(follow, document.hidden ? 5 * every : every);
}

follow();
