"use strict";
// The page of one model. The URL has its name and all that the viewer has chosen, so that a link reproduces the view.

// typingPause is the time, in milliseconds, from the last keystroke to the request.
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
  const sections = [...page.querySelectorAll(".more > details")];
  for (const details of sections) {
    details.open = query("open").split(",").includes(details.classList[0]);
    details.addEventListener("toggle", () => {
      if (!details.isConnected) return;
      setQuery({ open: sections.filter((d) => d.open).map((d) => d.classList[0]).join() });
      render();
    });
  }
  const keepInURL = (input, name, reset) => {
    input.value = query(name);
    input.addEventListener("input", () => {
      clearTimeout(input.timer);
      input.timer = setTimeout(() => {
        if (!input.isConnected) return;
        setQuery({ [name]: input.value, ...reset });
        render();
      }, typingPause);
    });
  };
  keepInURL(page.querySelector(".series > .bar input"), "series", { chosen: "" }); // the best match is shown next
  keepInURL(page.querySelector(".curves > .bar input"), "threshold");
  page.querySelector(".series .panel").addEventListener("change", (e) => setQuery({ chosen: e.target.value }));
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
  showFigures(part(".figures-of-model"), m);
  showTiles(part(".facts-of-model"), m);
  syncChildren(part(".waits"), m.waits ?? [], (s, i) => i, () => element("li"), (li, s) => setText(li, `Gate: ${s}`));
  for (const name of ["slices", "worst-series", "label-joins", "joins", "contenders"]) showTable(part(`.${name}`), m.tables?.[name] ?? []);
  part(".try").hidden = !m.try;
  if (m.try) showForm(part(".try"), m);

  // The node refuses the remaining routes to a viewer who may not see jobs.
  for (const el of page.querySelectorAll(".admin")) el.hidden = Boolean(state.limits);
  if (!m.alerts?.all_incidents) part(".incidents").hidden = true;
  const ownTask = m.has_own_baseline;
  if (m.alerts || ownTask) part(".importance").hidden = true;
  if (ownTask) part(".curves").hidden = true; // they take the place of the curves, which need a label
  setText(part(".curves h2"), m.alerts ? "Reasons" : "Evaluation");
  const drift = problems.filter((a) => a.drift);
  part(".drift").hidden = drift.length === 0;
  if (state.limits || isOffline) return;
  const path = (route) => `page/${route}/${encodeURIComponent(m.name)}`;
  const epoch = [m.epoch, outages].join(); // a change loads the charts at once
  const revision = [m.key, m.version, outages].join();

  if (m.alerts?.all_incidents) loadIncidents(part(".incidents"), path("incidents"), [m.examples, outages].join());
  const buttons = [...page.querySelectorAll(".ranges button")];
  const range = buttons.some((b) => b.value === query("range")) ? query("range") : "all";
  for (const b of buttons) b.setAttribute("aria-pressed", b.value === range);
  const minute = Math.floor(Date.now() / 60000); // the range moves on, and rows may arrive that no job trains on
  const progress = [revision, m.examples, m.behind, minute].join();
  loadCharts(part(".history .panel"), path("charts"), { range, epoch }, progress);
  if (drift.length) loadCharts(part(".drift .panel"), path("drift"), { epoch }, [minute, ...drift.map((a) => a.what)].join());

  const rows = [progress, state.topics?.find((t) => t.topic === m.topic)?.rows].join();
  if (!ownTask) loadCharts(part(".curves .panel"), path("curves"), { epoch, threshold: query("threshold") }, rows);
  if (m.regression) {
    // A chart of a series includes its forecasts from the evaluation. The response is empty for a model without series.
    const evaluated = Boolean(part(".curves figure"));
    const series = part(".series .panel");
    loadCharts(series, path("series"), { find: query("series"), evaluated, epoch }, series.firstChild ? [revision, minute].join() : m.version);
  }
  if (part(".importance").open) loadCharts(part(".importance .panel"), path("matters"), { epoch }, rows);
  if (part(".decisions").open) loadVersions(part(".decisions"), path("versions"), revision);
  part(".settings").hidden = !m.job_state;
  if (part(".settings").open) loadSettings(part(".settings"), path("settings"), revision);
}

// loadSettings shows the job's file, unless it is already up to date with revision.
async function loadSettings(details, path, revision) {
  if (details.revision === revision || details.pending) return;
  details.pending = true;
  try {
    setText(details.querySelector("pre"), await getJSON(path));
    details.revision = revision;
  } catch (err) {
    setText(details.querySelector("pre"), `The settings cannot be loaded: ${err.message}`);
  } finally {
    details.pending = false;
  }
}

// showFigures shows a tile for each of a model's figures. The progressive loss gets one only until there is another, because the history has it.
function showFigures(tiles, m) {
  const none = { name: "none", title: "served loss", text: "–", basis: "no rows have been scored yet" };
  const figures = m.figures?.filter((f, i) => i === 0 || f.name !== "progressive_loss") ?? [none];
  const create = () => element("div", {}, element("dt"), element("dd", {}, element("b"), element("span"), element("small")));
  syncChildren(tiles, figures, (f) => f.name, create, (tile, f) => {
    tile.className = f === figures[0] ? "loss" : "";
    setText(tile.querySelector("dt"), capitalize(f.title));
    setText(tile.querySelector("b"), f.text);
    tile.querySelector("span").className = `gain ${verdictClass(f)}`;
    setText(tile.querySelector("span"), f.gain === undefined ? f.against ?? "" : `${f.against} ${f.verdict ? "than" : "as"} baseline`);
    const baseline = f.baseline_text && (f.gain === undefined ? f.baseline_text : `baseline ${f.baseline_text}`);
    const sentences = [baseline, f.basis, f === figures[0] && f.at && `measured ${formatTime(Date.parse(f.at))}`];
    setText(tile.querySelector("small"), sentences.filter(Boolean).map((s) => `${capitalize(s)}.`).join(" "));
  });
}

function showTiles(tiles, m) {
  const tile = (name, value, detail) => {
    const el = tiles.querySelector(`.${name}`);
    el.hidden = !value;
    if (!value) return;
    setText(el.querySelector("b"), value);
    setText(el.querySelector("small"), detail);
  };
  tile("serving", formatServing(m), capitalize([m.provisional && "provisional", m.since && `since ${formatTime(m.since)}`].filter(Boolean).join(", ")));
  const fresh = freshness(m);
  tile("freshness", fresh && formatAge(fresh.at), fresh && capitalize(fresh.basis) + (m.knows && m.knows !== fresh.at ? `; events up to ${formatEventTime(m.knows, m.zone)}` : ""));
  tile("trained", m.state && whole(m.examples ?? 0), describeBacklog(m));
  tile("requests", m.traffic && (m.traffic.seconds ? `${short(m.traffic.answered)}/s` : "–"), m.traffic && describeTraffic(m.traffic));
}

// showTable fills the table of a section with texts, and hides the section if there are none.
function showTable(section, rows) {
  section.hidden = rows.length === 0;
  syncRows(section.querySelector("table"), rows, (row, i) => i, (cells, row) => row.forEach((text, i) => setText(cells[i], text)));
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
