"use strict";
// The form that sends a prediction request and shows the equivalent curl command.

// showForm creates a field for each input, filled with an example value. It rebuilds the fields only if the model's inputs change.
function showForm(el, m) {
  const names = m.try.inputs.map((f) => f.name + f.datatype).join();
  el.model = m;
  if (el.dataset.names === names) return;
  el.dataset.names = names;
  const typed = new Map([...el.querySelectorAll("input")].map((i) => [i.name, i.value]));
  el.querySelector(".fields").replaceChildren(...m.try.inputs.map((f, i) => {
    const id = `input-${i}`;
    const input = element("input", { id, name: f.name, autocomplete: "off", spellcheck: "false" });
    if (!f.list && f.datatype !== "BYTES" && f.datatype !== "BOOL") input.inputMode = f.is_event_time ? "text" : "decimal";
    if (f.is_event_time) input.placeholder = "now";
    input.value = typed.get(f.name) ?? example(f);
    return element("div", f.is_event_time ? { class: "time" } : {}, element("label", { for: id }, f.name), input);
  }));
}

function example(f) {
  if (f.example === undefined || f.example === null) return "";
  if (Array.isArray(f.example)) return f.example.join(", ");
  return String(f.example);
}

// literal converts typed text to a JSON value. Numbers are copied as text, because JavaScript would round 64-bit integers.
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
  const { name, try: form } = el.model;
  const typedIn = (f) => el.querySelector(`input[name="${CSS.escape(f.name)}"]`).value;
  const times = form.inputs.filter((f) => f.is_event_time);
  const when = times.map(typedIn).join(" ").trim();
  const inputs = form.inputs.filter((f) => when || !f.is_event_time).map((f) => {
    const typed = typedIn(f);
    const parts = f.list ? typed.split(",").filter((s) => s.trim() !== "").map((s) => s.trim()) : [typed];
    const data = parts.map((s) => literal(s, f.datatype));
    // A timestamp column accepts both integers and text, so the datatype follows the typed value.
    const datatype = data.some((s) => s.startsWith('"')) ? "BYTES" : f.datatype;
    return `{"name":${JSON.stringify(f.name)},"datatype":"${datatype}","shape":[1${f.list ? "," + data.length : ""}],"data":[${data.join(",")}]}`;
  });
  const outputs = form.interval ? `,"outputs":${JSON.stringify(["prediction", ...form.interval].map((name) => ({ name })))}` : "";
  const body = `{"inputs":[${inputs.join(",")}]${outputs}}`;
  const path = `v2/models/${encodeURIComponent(name)}/infer`;
  const result = el.querySelector(".result");
  result.replaceChildren(); // the last answer is that of other values
  const shell = el.querySelector(".shell");
  shell.hidden = false;
  setText(shell.querySelector("pre"), `curl '${new URL(path, document.baseURI)}' -d '${body.replaceAll("'", "'\\''")}'`);
  try {
    const began = performance.now();
    const answer = await getJSON(path, { method: "POST", body, headers: { "Tidemill-Trial": "true" } });
    const took = performance.now() - began;
    result.classList.remove("refused");
    const by = answer.parameters?.constant ? "the baseline" : `version ${answer.model_version}`;
    const shown = formatItems(answer.outputs) ?? [...formatPrediction(answer.outputs, form), ...formatFinding(answer.outputs)];
    const time = times.length ? `for ${when || "the present time"}, ` : "";
    result.replaceChildren(...shown, element("p", {}, element("small", {}, `${time}answered by ${by} in ${short(took)} ms`)));
  } catch (err) {
    result.classList.add("refused");
    result.replaceChildren(`${err instanceof NoAnswer ? "Not sent" : "Refused"}: ${err.message}`);
  }
}

// formatProbability keeps three digits of a probability, and of its distance from 100 %.
function formatProbability(p) {
  const decimals = Math.min(6, Math.max(1, Math.ceil(-Math.log10(100 - 100 * p)) + 1));
  return `${p > 0.999 && p < 1 ? (100 * p).toFixed(decimals) : short(100 * p)} %`;
}

// formatPrediction returns a paragraph for the predicted value, or one for each of the five most probable classes.
function formatPrediction(outputs, form) {
  const values = outputs[0].data;
  const line = (name, text) => element("p", {}, `${name}: `, element("b", {}, text));
  if (form.classes) {
    const classes = form.classes.map((label, i) => ({ label, p: values[i] })).sort((a, b) => b.p - a.p);
    return classes.slice(0, 5).map(({ label, p }) => line(`Probability that ${form.answer} is ${label}`, formatProbability(p)));
  }
  const ends = (form.interval ?? []).map((name) => outputs.find((o) => o.name === name)?.data[0]);
  const interval = ends.length && ends.every(Number.isFinite) ? [line(form.interval_title, ends.map(formatValue).join(" to "))] : [];
  return [line(form.answer, form.is_probability ? formatProbability(values[0]) : formatValue(values[0])), ...interval];
}

// formatValue keeps the digits that the model computes.
const formatValue = (x) => String(Number.isFinite(x) && Math.abs(x) < 1e6 ? Number(x.toPrecision(6)) : x);

// formatItems returns a list of the recommended items with their reasons, or undefined if the answer has no such output.
function formatItems(outputs) {
  const [items, probabilities, why] = ["items", "probabilities", "why"].map((name) => outputs.find((o) => o.name === name)?.data);
  if (!items || !probabilities) return undefined;
  const line = (item, i) => element("li", {}, element("b", {}, String(item)), `: ${formatProbability(probabilities[i])}${why ? `, ${why[i]}` : ""}`);
  return [element("ol", {}, ...items.map(line))];
}

// formatFinding returns paragraphs for the further outputs of a model without a label: whether the row is an alert, and why.
function formatFinding(outputs) {
  const [tail, alert, why] = ["tail", "alert", "why"].map((name) => outputs.find((o) => o.name === name)?.data[0]);
  if (alert === undefined) return [];
  const reasons = JSON.parse(why ?? "[]").map((r) => `${r.column} ${JSON.stringify(r.value)}: ${r.reason} (${r.contribution})`);
  return [`${alert ? "An alert" : "No alert"}; ${formatProbability(tail)} of recent rows scored as high.`, ...reasons].map((s) => element("p", {}, s));
}
