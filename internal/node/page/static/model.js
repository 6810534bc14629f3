"use strict";
// The page of one model. Its name, the time range, the search for a series, the filter of incidents and the open incident are in the URL.

// typingPause is the time, in milliseconds, from the last keystroke to the search for a series.
const typingPause = 150;

// createModelPage returns the empty page of a model. render redraws the page, and overviewURL is the target of the breadcrumb.
function createModelPage(name, overviewURL, render) {
  const page = $("model-page").content.firstElementChild.cloneNode(true);
  page.dataset.name = name;
  page.querySelector("h1").textContent = name;
  page.querySelector(".back").href = overviewURL;
  for (const button of page.querySelectorAll(".ranges button")) {
    button.addEventListener("click", () => {
      setQuery({ range: button.value === "all" ? "" : button.value });
      render();
    });
  }
  for (const details of page.querySelectorAll(".importance, .decisions, .settings")) details.addEventListener("toggle", render);
  const search = page.querySelector(".series input");
  search.value = query("series");
  search.addEventListener("input", () => {
    clearTimeout(search.timer);
    search.timer = setTimeout(() => {
      if (!search.isConnected) return;
      setQuery({ series: search.value });
      for (const choice of page.querySelectorAll(".series .choices input")) choice.checked = false; // the best match is shown next
      render();
    }, typingPause);
  });
  const incidents = page.querySelector(".incidents");
  const dialog = incidents.querySelector("dialog");
  dialog.querySelector(".close").addEventListener("click", () => dialog.close());
  dialog.addEventListener("close", () => setQuery({ incident: "" }));
  incidents.querySelector(".all").addEventListener("click", () => {
    incidents.showsAll = true;
    showIncidents(incidents);
  });
  const filter = incidents.querySelector("input");
  filter.value = query("key");
  filter.addEventListener("input", () => {
    setQuery({ key: filter.value });
    showIncidents(incidents);
  });
  page.querySelector("form").addEventListener("submit", predict);
  return page;
}

function showModelPage(page, m, state) {
  const part = (selector) => page.querySelector(selector);
  const problems = state.wrong.filter((a) => a.model === m.name);
  showState(part(".state"), m);
  setText(part(".source"), [m.topic && `Topic ${m.topic}`, m.state?.slice(m.job_state.length + 2), m.reason, m.windows && `Windows: ${m.windows}`].filter(Boolean).join(" · "));
  showProblems(part(".problems"), problems, false);
  showTiles(part(".tiles"), m);
  const metrics = m.served?.metrics;
  showTaskMetrics(part(".task-metrics"), metrics);
  syncChildren(part(".waits"), m.waits ?? [], (s, i) => i, () => element("li"), (li, s) => setText(li, `Gate: ${s}`));
  showSlices(part(".slices"), m.served);
  showWorstSeries(part(".worst-series"), m.served?.series?.worst ?? []);
  showLabelJoins(part(".label-joins"), m.label_joins ?? []);
  showJoins(part(".joins"), m.joins ?? []);
  showContenders(part(".contenders"), m.contenders ?? []);
  part(".try").hidden = !m.try;
  if (m.try) showForm(part(".try"), m);

  // The node refuses the remaining routes to a viewer who may not see jobs.
  for (const el of page.querySelectorAll(".admin")) el.hidden = Boolean(state.limits);
  if (!m.alerts?.all_incidents) part(".incidents").hidden = true;
  const ownTask = Boolean(metrics) && metrics.baseline !== "constant";
  if (m.alerts || ownTask) part(".importance").hidden = true;
  if (ownTask) part(".curves").hidden = true; // they take the place of the curves, which need a label
  setText(part(".curves h2"), m.alerts ? "Reasons" : "Evaluation");
  const drift = problems.filter((a) => a.drift);
  part(".drift").hidden = drift.length === 0;
  if (state.limits) return;
  const path = (route) => `page/${route}/${encodeURIComponent(m.name)}`;
  const revision = [m.key, m.version].join();

  if (m.alerts?.all_incidents) loadIncidents(part(".incidents"), path("incidents"), m.examples);
  const buttons = [...page.querySelectorAll(".ranges button")];
  const range = buttons.some((b) => b.value === query("range")) ? query("range") : "all";
  for (const b of buttons) b.setAttribute("aria-pressed", b.value === range);
  const minute = Math.floor(Date.now() / 60000); // the range moves on, and the node's cached history may lag behind the state
  loadCharts(part(".history .panel"), path("charts"), { range, offset: -new Date().getTimezoneOffset() }, [revision, m.examples, m.behind, minute].join());
  if (drift.length) loadCharts(part(".drift .panel"), path("drift"), {}, [minute, ...drift.map((a) => a.what)].join());

  // Measurements are expensive. The page repeats one only while it has no result.
  const measure = (panel, route) => {
    const missing = panel.lastLoad && !panel.lastLoad.pending && panel.querySelector(".empty");
    loadCharts(panel, path(route), {}, missing ? revision : panel.lastLoad?.revision ?? revision);
  };
  if (m.alerts) loadCharts(part(".curves .panel"), path("curves"), {}, JSON.stringify(m.alerts.reasons ?? []));
  else if (metrics?.values.some((v) => v.name === "auc")) loadCharts(part(".curves .panel"), path("curves"), {}, [revision, minute].join()); // these are stored
  else if (!ownTask) measure(part(".curves .panel"), "curves");
  if (m.regression || m.served?.regression) {
    // A chart of a series includes its forecasts from the evaluation. The response is empty for a model without series.
    const evaluated = Boolean(part(".curves figure"));
    const series = part(".series .panel");
    loadCharts(series, path("series"), { find: query("series"), evaluated }, series.firstChild ? [revision, minute].join() : m.version);
  }
  if (part(".importance").open) measure(part(".importance .panel"), "matters");
  if (part(".decisions").open) loadVersions(part(".decisions"), path("versions"), revision);
  part(".settings").hidden = !m.job_state;
  if (part(".settings").open) loadSettings(part(".settings"), path("settings"), revision);
}

// loadSettings shows the job's file, unless it is already up to date with revision.
async function loadSettings(details, path, revision) {
  if (details.revision === revision) return;
  details.revision = revision;
  const text = await getJSON(path).catch((err) => `The settings cannot be loaded: ${err.message}`);
  setText(details.querySelector("pre"), text);
}

function showTiles(tiles, m) {
  const tile = (name, value, detail) => {
    const el = tiles.querySelector(`.${name}`);
    el.hidden = !value;
    if (!value) return;
    setText(el.querySelector("b"), value);
    setText(el.querySelector("small"), detail);
  };
  const h = headline(m);
  const share = h ? gain(h.loss, h.baseline) : 0;
  setText(tiles.querySelector(".loss dt"), `${h?.progressive ? "Progressive" : "Served"} ${h?.name ?? (m.regression ? "RMSE" : m.made ? "log loss" : "loss")}${m.served && !m.served.at_delay ? ", not at the label delay" : ""}`);
  tile("loss", h ? formatLoss(h.loss) : "–", h ? `Baseline ${formatLoss(h.baseline)}, ${[h.basis, m.served?.certainty].filter(Boolean).join("; ")}` : m.served?.withheld ? `Not known yet: ${m.served.withheld}` : "No rows have been scored yet");
  tiles.querySelector(".gain").className = `gain ${gainClass(share)}`;
  setText(tiles.querySelector(".gain"), h ? `${formatGain(share)} ${gainClass(share) ? "than" : "as"} baseline` : "");
  const rate = alertRate(m);
  if (rate) {
    setText(tiles.querySelector(".loss dt"), "Alert rate");
    tile("loss", rate.rate, `Budget ${rate.budget}, ${rate.basis}; ${plural(m.alerts.all_alerts ?? 0, "alert")} in all`);
    setText(tiles.querySelector(".gain"), rate.ratio);
  }

  const series = m.served?.series;
  tile("scaled", series?.series && formatScaledError(series.scaled_error), series && describeSeriesErrors(series));
  tile("serving", formatServing(m), capitalize([m.provisional && "provisional", m.since && `since ${formatTime(m.since)}`].filter(Boolean).join(", ")));
  const fresh = freshness(m);
  tile("freshness", fresh && formatAge(fresh.at), fresh && capitalize(fresh.basis) + (m.knows && m.knows !== fresh.at ? `; events up to ${formatTime(m.knows)}` : ""));
  tile("trained", m.state && whole(m.examples ?? 0), describeBacklog(m));
  tile("requests", m.traffic && (m.traffic.seconds ? `${short(m.traffic.answered)}/s` : "–"), m.traffic && describeTraffic(m.traffic));
}

// showTaskMetrics shows a tile for each metric of the model's task. metrics may be undefined.
function showTaskMetrics(tiles, metrics) {
  tiles.hidden = !metrics;
  const create = () => element("div", {}, element("dt"), element("dd", {}, element("b"), element("small")));
  syncChildren(tiles, metrics?.values ?? [], (v) => v.name, create, (tile, v) => {
    setText(tile.querySelector("dt"), capitalize(v.title));
    setText(tile.querySelector("b"), v.value.toFixed(3));
    setText(tile.querySelector("small"), `${capitalize(metrics.baseline)} ${v.baseline.toFixed(3)}, on ${plural(v.rows, "row")}${v.high ? `; 95 % interval: ${(v.low ?? 0).toFixed(3)} to ${v.high.toFixed(3)}` : ""}`);
  });
}

const formatScaledError = (x) => `${(100 * x).toFixed(1)} %`;

function describeSeriesErrors(s) {
  const zeros = s.zero_series ? `; RMSE ${formatLoss(s.zero_rmse ?? 0)} on ${whole(s.zero_series)} with only zeros` : "";
  return `Baseline ${formatScaledError(s.baseline_scaled_error)}, mean of ${whole(s.series)} series${zeros}`;
}

// showSlices fills the table of the large slices. served may be undefined.
function showSlices(section, served) {
  const all = served?.slices ?? [];
  const loss = (x) => formatLoss(served.regression ? Math.sqrt(2 * x) : x);
  section.hidden = all.length === 0;
  syncRows(section.querySelector("table"), all, (s, i) => i, (cells, s) => {
    const name = !s.column ? "All rows" : s.value ? `${s.column} = ${s.value}` : `${s.column} is missing`;
    const positives = s.positives === undefined ? "–" : whole(s.positives);
    [name, whole(s.rows), positives, loss(s.loss), loss(s.baseline_loss), s.predicted_over_observed?.toFixed(2) ?? "–", capitalize(s.verdict ?? "")]
      .forEach((text, i) => setText(cells[i], text));
  });
}

// showWorstSeries fills the table of the series with the largest scaled errors.
function showWorstSeries(section, worst) {
  section.hidden = worst.length === 0;
  syncRows(section.querySelector("table"), worst, (s, i) => i, (cells, s) => {
    [s.key, whole(s.rows), formatScaledError(s.scaled_error), formatScaledError(s.baseline_scaled_error)].forEach((text, i) => setText(cells[i], text));
  });
}

// showLabelJoins fills the table of the pipes that add the labels to a model's rows.
function showLabelJoins(section, joins) {
  section.hidden = joins.length === 0;
  syncRows(section.querySelector("table"), joins, (j) => j.pipe, (cells, j) => {
    const leftOut = j.reasons?.join("; ") ?? "None";
    [`${j.pipe} (${j.state})`, j.labels, whole(j.written), whole(j.waiting), leftOut].forEach((text, i) => setText(cells[i], text));
  });
}

// showJoins fills the table of a model's joined tables and aggregates.
function showJoins(section, joins) {
  section.hidden = joins.length === 0;
  syncRows(section.querySelector("table"), joins, (j, i) => i, ([name, topic, clause, found], j) => {
    setText(name, j.name);
    setText(topic, j.topic);
    setText(child(clause, "code"), [j.aggregate, j.clause].filter(Boolean).join(" "));
    setText(found, j.events ? `${((100 * j.found) / j.events).toFixed(1)} % of ${whole(j.events)}` : "–");
  });
}

function describeBacklog(m) {
  if (!m.behind) return m.job_state === "running" ? "No backlog" : "";
  const trend = m.catches_up > 0 ? `, about ${whole(Math.max(1, m.catches_up))} s to catch up` : m.catches_up < 0 ? " and growing" : "";
  return `Backlog ${plural(m.behind, "row")}${trend}`;
}

function describeTraffic(t) {
  const latency = t.median_ms ? [`Median ${short(t.median_ms)} ms, p99 ${short(t.p99_ms)} ms`] : [];
  const errors = [["refused", "refused"], ["wrong", "malformed"], ["failed", "failed"]].filter(([k]) => t[k] > 0).map(([k, word]) => `${short(t[k])}/s ${word}`);
  return [...latency, `${whole(t.altogether)} answered in total`, ...errors].join("; ");
}

// showContenders fills the table of a model's job, rivals, imports and labelled versions.
function showContenders(details, contenders) {
  details.hidden = contenders.length === 0;
  syncRows(details.querySelector("table"), contenders, (c, i) => i, (cells, c) => {
    const q = c.recent ?? {};
    const name = c.name + (c.version ? `, version ${c.version}` : "") + (c.serves ? " (serving)" : "");
    const against = c.recent ? formatGain(gain(q.loss, q.baseline_loss)) : "–";
    const metrics = [q.accuracy, q.auc].map((x) => (x === undefined ? "–" : short(x)));
    [name, c.kind, whole(q.rows ?? 0), against, ...metrics].forEach((s, i) => setText(cells[i], s));
  });
}

// loadVersions fills the table of versions, unless it is already up to date with revision.
async function loadVersions(details, path, revision) {
  if (details.revision === revision || details.pending) return;
  details.pending = true;
  try {
    const versions = await getJSON(path);
    setText(details.querySelector(".note"), versions.length ? "" : "There are no versions yet. The first is created from the first snapshot.");
    const repeats = (v, i) => i > 0 && v.reason === versions[i - 1].reason;
    syncRows(details.querySelector("table"), versions.map((v, i) => ({ ...v, repeats: repeats(v, i) })), (v) => v.version, showVersion);
    details.revision = revision;
  } catch (err) {
    setText(details.querySelector(".note"), `The versions cannot be loaded: ${err.message}`);
  } finally {
    details.pending = false;
  }
}

// showVersion fills a row of the table of versions. The reason opens to the evidence.
function showVersion([number, decision, rows, created, reason], v) {
  number.parentElement.classList.toggle("serving", Boolean(v.serves));
  setText(number, String(v.version));
  setText(decision, v.decision + (v.serves ? ", serving" : ""));
  setText(rows, whole(v.examples));
  setText(created, formatTime(v.made));
  const evidence = child(reason, "details");
  setText(child(evidence, "summary"), v.repeats ? "The same" : capitalize(v.reason));
  child(evidence, "ul").className = "checks";
  syncChildren(evidence.lastChild, v.evidence, (check) => check.name, () => element("li"), (item, check) => {
    item.className = check.status;
    setText(item, `${check.name.replaceAll("_", " ")}, ${check.status}${check.detail ? ": " + check.detail : ""}`);
  });
}
