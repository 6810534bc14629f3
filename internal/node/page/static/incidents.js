"use strict";
// The newest incidents of a model without a label. Their texts come from rows, so they are only ever set as text.

// shownIncidents is the number of incidents that the table lists until the viewer asks for all.
const shownIncidents = 10;

// loadIncidents fetches a model's incidents, unless they are already up to date with revision.
async function loadIncidents(section, path, revision) {
  if (section.revision === revision || section.pending) return;
  section.pending = true;
  try {
    section.incidents = (await getJSON(path)) ?? [];
    section.revision = revision;
    showIncidents(section);
  } catch (err) {
    setText(section.querySelector(".note"), `The incidents cannot be loaded: ${err.message}`);
  } finally {
    section.pending = false;
  }
}

// showIncidents lists the incidents whose key contains the text of the filter.
function showIncidents(section) {
  const all = section.incidents ?? [];
  const wanted = section.querySelector("input").value.trim().toLowerCase();
  const found = all.filter((i) => (i.key ?? "").toLowerCase().includes(wanted));
  const shown = section.showsAll ? found : found.slice(0, shownIncidents);
  const count = wanted ? `${whole(found.length)} of the newest ${plural(all.length, "incident")} have such a key.` : `The newest ${plural(all.length, "incident")}.`;
  section.querySelector("button").hidden = found.length === shown.length;
  setText(section.querySelector(".note"), all.length ? count : "There are no incidents yet.");
  section.querySelector("table").hidden = shown.length === 0;
  syncRows(section.querySelector("table"), shown, (i) => i.first_alert, (cells, i) => {
    const start = i.start ? formatTime(Date.parse(i.start)) : `Row ${whole(i.first_alert)}`;
    [start, formatSpan(i), i.key ?? "–", whole(i.rows), whole(i.alerts), i.why].forEach((text, k) => setText(cells[k], text));
  });
}

function formatSpan(i) {
  if (!i.start || i.rows === 1) return "–";
  const seconds = (new Date(i.end) - new Date(i.start)) / 1000;
  return seconds < 120 ? `${whole(seconds)} s` : seconds < 7200 ? `${whole(seconds / 60)} min` : `${short(seconds / 3600)} h`;
}
