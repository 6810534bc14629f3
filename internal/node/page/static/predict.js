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
    if (!f.list && f.datatype !== "BYTES" && f.datatype !== "BOOL") input.inputMode = "decimal";
    input.value = typed.get(f.name) ?? example(f);
    return element("div", {}, element("label", { for: id }, f.name), input);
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
  const inputs = form.inputs.map((f) => {
    const typed = el.querySelector(`input[name="${CSS.escape(f.name)}"]`).value;
    const parts = f.list ? typed.split(",").filter((s) => s.trim() !== "").map((s) => s.trim()) : [typed];
    const data = parts.map((s) => literal(s, f.datatype));
    // A timestamp column accepts both integers and text, so the datatype follows the typed value.
    const datatype = data.some((s) => s.startsWith('"')) ? "BYTES" : f.datatype;
    return `{"name":${JSON.stringify(f.name)},"datatype":"${datatype}","shape":[1${f.list ? "," + data.length : ""}],"data":[${data.join(",")}]}`;
  });
  const body = `{"inputs":[${inputs.join(",")}]}`;
  const path = `v2/models/${encodeURIComponent(name)}/infer`;
  const result = el.querySelector(".result");
  const shell = el.querySelector(".shell");
  shell.hidden = false;
  setText(shell.querySelector("pre"), `curl '${new URL(path, document.baseURI)}' -d '${body.replaceAll("'", "'\\''")}'`);
  try {
    const began = performance.now();
    const answer = await getJSON(path, { method: "POST", body });
    const took = performance.now() - began;
    result.classList.remove("refused");
    const by = answer.parameters?.constant ? "the baseline" : `version ${answer.model_version}`;
    const shown = formatItems(answer.outputs) ?? [...formatPrediction(answer.outputs[0].data, form.classes), ...formatFinding(answer.outputs)];
    result.replaceChildren(...shown, element("p", {}, element("small", {}, `answered by ${by} in ${short(took)} ms`)));
  } catch (err) {
    result.classList.add("refused");
    result.replaceChildren("Refused: " + err.message);
  }
}

// formatPrediction returns a paragraph for the predicted value, or one for each of the five most probable classes.
function formatPrediction(values, classes) {
  if (!classes) return [element("p", {}, element("b", {}, String(values[0])))];
  const scores = values.length === 1 ? [1 - values[0], values[0]] : values;
  return classes
    .map((label, i) => ({ label, score: scores[i] }))
    .sort((a, b) => b.score - a.score)
    .slice(0, 5)
    .map(({ label, score }, i) => element("p", {}, i ? `${label}: ` : element("b", {}, `${label}: `), `${short(100 * score)} %`));
}

// formatItems returns a list of the recommended items with their reasons, or undefined if the answer has no such output.
function formatItems(outputs) {
  const [items, probabilities, why] = ["items", "probabilities", "why"].map((name) => outputs.find((o) => o.name === name)?.data);
  if (!items || !probabilities) return undefined;
  const line = (item, i) => element("li", {}, element("b", {}, String(item)), `: ${short(100 * probabilities[i])} %${why ? `, ${why[i]}` : ""}`);
  return [element("ol", {}, ...items.map(line))];
}

// formatFinding returns paragraphs for the further outputs of a model without a label: whether the row is an alert, and why.
function formatFinding(outputs) {
  const [tail, alert, why] = ["tail", "alert", "why"].map((name) => outputs.find((o) => o.name === name)?.data[0]);
  if (alert === undefined) return [];
  const reasons = JSON.parse(why ?? "[]").map((r) => `${r.column} ${JSON.stringify(r.value)}: ${r.reason} (${r.contribution})`);
  return [`${alert ? "An alert" : "No alert"}; ${short(100 * tail)} % of recent rows scored as high.`, ...reasons].map((s) => element("p", {}, s));
}
