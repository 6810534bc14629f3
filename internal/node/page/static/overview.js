"use strict";
// The overview: one row for each model, then the pipes and the nodes. The filter and the order are kept in the URL.

// sortKeys maps each sortable column to the value that it sorts by. The first click sorts ascending, so values that should come first
// are negated. Rows without a value always come last.
const sortKeys = new Map(Object.entries({
  name: (row) => row.model.name,
  state: (row) => stateName(row.model),
  gain: (row) => row.headline?.gain,
  freshness: (row) => row.freshness && -row.freshness.at,
  requests: (row) => row.model.traffic && -row.model.traffic.answered,
  problems: (row) => -row.problems.reduce((sum, a) => sum + (a.minor ? 1 : 1000), 0),
}));

const compareNames = (a, b) => (a < b ? -1 : a > b ? 1 : 0);

// currentSort reads the URL's parameter "sort": a column, with a leading minus for the reverse order.
function currentSort() {
  const column = query("sort").replace(/^-/, "");
  return sortKeys.has(column) ? { column, reversed: query("sort").startsWith("-") } : { column: "name", reversed: false };
}

function sortRows(rows, { column, reversed }) {
  const key = sortKeys.get(column);
  rows.sort((a, b) => {
    const [x, y] = [key(a) ?? null, key(b) ?? null];
    const order = x === null || y === null ? (x === null) - (y === null) : compareNames(x, y) * (reversed ? -1 : 1);
    return order || compareNames(a.model.name, b.model.name);
  });
}

function showOverview(state) {
  const problemsOf = (m) => state.wrong.filter((a) => a.model === m.name).sort((a, b) => Boolean(a.minor) - Boolean(b.minor));
  const all = state.models.filter((m) => !m.pipe).map((m) => ({ model: m, problems: problemsOf(m), headline: headline(m), freshness: freshness(m) }));
  const [filter, show, sort] = [query("filter").trim().toLowerCase(), query("show"), currentSort()];
  const hasState = (row) => !show || (show === "problems" ? row.problems.length > 0 : row.model.job_state === show);
  const rows = all.filter((row) => row.model.name.toLowerCase().includes(filter) && hasState(row));
  sortRows(rows, sort);
  syncRows($("models"), rows, (row) => row.model.name, showModelRow);

  const count = rows.length < all.length ? `${whole(rows.length)} of ${plural(all.length, "model")}` : plural(all.length, "model");
  const training = all.filter((row) => row.model.job_state === "running").length;
  const troubled = all.filter((row) => row.problems.length).length;
  setText($("summary"), all.length ? [count, training && `${training} training`, troubled && `${troubled} with problems`].filter(Boolean).join(" · ") : "");
  for (const th of $("models").querySelectorAll("[data-sort]")) {
    const descending = sort.reversed !== ["requests", "problems"].includes(sort.column);
    if (th.dataset.sort === sort.column) th.setAttribute("aria-sort", descending ? "descending" : "ascending");
    else th.removeAttribute("aria-sort");
  }
  if ($("filter").value !== query("filter")) $("filter").value = query("filter");
  if ($("show").value !== show) $("show").value = show;
  if ($("sort").value !== sort.column) $("sort").value = sort.column;
  $("models").hidden = rows.length === 0;
  $("filters").hidden = all.length === 0;
  $("no-models").hidden = all.length > 0 || Boolean(state.limits) || state.wrong.some((a) => !a.model && !a.minor);
  $("no-match").hidden = all.length === 0 || rows.length > 0;
  $("limits").hidden = !state.limits;
  setText($("limits"), state.limits ? `Only the models that this node serves are listed: ${state.limits}.` : "");
  showPipes(state.models.filter((m) => m.pipe), problemsOf);
  showTopics(state.topics ?? [], state.models);
  showNodes(state.members);
}

function showTopics(topics, jobs) {
  $("topics").hidden = topics.length === 0;
  const names = (test) => jobs.filter(test).map((m) => m.name).join(", ") || "–";
  syncRows($("topics").querySelector("table"), topics, (t) => t.topic, (cells, t) => {
    const [writers, readers] = [names((m) => m.pipe?.into === t.topic), names((m) => m.reads?.includes(t.topic))];
    [t.topic, writers, readers, whole(t.partitions), whole(t.rows), formatBytes(t.bytes)].forEach((s, i) => setText(cells[i], s));
  });
}

function showModelRow([name, state, serving, loss, baseline, against, age, requests, problems], row) {
  const { model: m, headline: h } = row;
  const link = child(name, "a");
  if (!link.hasAttribute("href")) link.href = `?model=${encodeURIComponent(m.name)}`;
  setText(link, m.name);
  showState(child(state, "span"), m);
  setText(serving, formatServing(m) + (m.provisional ? " (provisional)" : ""));

  setText(child(loss, "small"), h && h.title !== "served log loss" ? h.title.replace(/^served /, "") : "");
  setText(child(loss, "span"), h?.text ?? "–");
  loss.title = h ? `${capitalize(h.title)}: ${h.basis}` : "";
  setText(baseline, h?.baseline_text ?? "–");
  const bar = child(against, "i");
  against.className = `against ${verdictClass(h)}`;
  bar.hidden = h?.gain === undefined;
  bar.style.setProperty("--gain", h?.gain ?? 0);
  setText(child(against, "span"), h?.against ?? "–");

  setText(age, row.freshness ? formatAge(row.freshness.at) : "–");
  age.title = row.freshness ? `Time ${row.freshness.basis}` : "";
  setText(requests, m.traffic?.seconds ? `${short(m.traffic.answered)}/s` : "–");
  requests.title = m.traffic ? `${whole(m.traffic.altogether)} answered since this node started` : "";

  const [first] = row.problems;
  const badge = child(problems, "span");
  problems.className = first ? "troubled" : "clear";
  problems.title = row.problems.map((a) => capitalize(a.what)).join("\n");
  badge.className = first ? `badge ${first.minor ? "warn" : "bad"}` : "";
  setText(badge, first ? first.title + (row.problems.length > 1 ? ` +${row.problems.length - 1}` : "") : "–");
}

function showPipes(pipes, problemsOf) {
  $("pipes").hidden = pipes.length === 0;
  showProblems($("pipes").querySelector(".problems"), pipes.flatMap(problemsOf), true);
  syncRows($("pipes").querySelector("table"), pipes, (m) => m.name, ([name, state, ...rest], m) => {
    setText(name, m.name);
    showState(child(state, "span"), m);
    [m.topic ?? "–", m.pipe.into, whole(m.examples ?? 0), whole(m.pipe.written), whole(m.behind)].forEach((s, i) => setText(rest[i], s));
  });
}

// maxTasks is the number of a node's tasks that are shown in its row. The cell's tooltip lists all.
const maxTasks = 2;

function showNodes(members) {
  $("nodes").hidden = members.length === 0;
  syncRows($("nodes").querySelector("table"), members, (m) => m.id, ([name, roles, work, backlog], m) => {
    setText(name, m.id + (m.here ? " (this node)" : "") + (m.leaving ? ", leaving" : ""));
    setText(roles, m.roles.join(", "));
    const more = m.does.length > maxTasks ? `; ${whole(m.does.length - maxTasks)} more` : "";
    setText(work, m.does.length ? capitalize(m.does.slice(0, maxTasks).join("; ")) + more : "No training");
    work.title = m.does.join("\n");
    setText(backlog, m.roles.includes("worker") ? whole(m.behind) : "–");
  });
}

// initOverview connects the filters and the sortable headings. render redraws the page.
function initOverview(render) {
  for (const name of ["filter", "show", "sort"]) {
    $(name).addEventListener("input", () => {
      setQuery({ [name]: $(name).value });
      render();
    });
  }
  for (const th of $("models").querySelectorAll("[data-sort]")) {
    th.firstChild.addEventListener("click", () => {
      const { column, reversed } = currentSort();
      setQuery({ sort: (column === th.dataset.sort && !reversed ? "-" : "") + th.dataset.sort });
      render();
    });
  }
}
