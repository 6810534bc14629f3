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

// showIncidents lists the incidents whose key contains the text of the filter, or whose id is that text.
function showIncidents(section) {
  const all = section.incidents ?? [];
  const wanted = section.querySelector("input").value.trim().toLowerCase();
  const found = all.filter((i) => i.id === wanted || (i.key ?? "").toLowerCase().includes(wanted));
  const shown = section.showsAll ? found : found.slice(0, shownIncidents);
  const count = wanted ? `${whole(found.length)} of the newest ${plural(all.length, "incident")} have such a key.` : `The newest ${plural(all.length, "incident")}.`;
  section.querySelector(".all").hidden = found.length === shown.length;
  setText(section.querySelector(".note"), all.length ? count : "There are no incidents yet.");
  section.querySelector("table").hidden = shown.length === 0;
  syncRows(section.querySelector("table"), shown, (i) => i.first_alert, (cells, i) => {
    [formatSpan(i), i.key ?? "–", whole(i.rows), whole(i.alerts), i.why].forEach((text, k) => setText(cells[k + 1], text));
    if (!i.id) return setText(cells[0], formatStart(i));
    const button = child(cells[0], "button");
    setText(button, formatStart(i));
    button.onclick = () => {
      setQuery({ incident: i.id });
      showIncidents(section);
    };
  });
  const id = query("incident");
  const open = all.find((i) => i.id === id);
  if (open) openIncident(section.querySelector("dialog"), open);
  else if (id) setText(section.querySelector(".note"), `Incident ${id} is not among the newest ${plural(all.length, "incident")}.`);
}

// openIncident shows the messages and the lines of an incident.
function openIncident(dialog, i) {
  const set = (selector, text) => setText(dialog.querySelector(selector), text);
  const messages = i.messages ?? [];
  const lines = i.lines ?? [];
  const span = i.start && i.rows > 1 ? ` in ${formatSpan(i)}` : "";
  const usual = i.usual_rows ? ` The usual peak is ${plural(i.usual_rows, "row")} in ten minutes.` : "";
  set("h2", i.key ? `Incident ${i.id}: ${i.key}` : `Incident ${i.id}`);
  set(".facts", `${formatStart(i)}: ${plural(i.rows, "row")}${span}.${usual} Reasons: ${i.why}.`);
  dialog.querySelector(".messages").hidden = messages.length === 0;
  set(".messages pre", messages.map((m) => `${whole(m.rows)} × ${m.text}`).join("\n"));
  set(".lines h3", `Lines: ${whole(lines.length)} of ${whole(i.rows)}`);
  set(".lines pre", lines.join("\n"));
  if (!dialog.open && dialog.isConnected) dialog.showModal();
}

const formatStart = (i) => (i.start ? formatEventTime(Date.parse(i.start)) : `Row ${whole(i.first_alert)}`);

function formatSpan(i) {
  if (!i.start || i.rows === 1) return "–";
  const seconds = (new Date(i.end) - new Date(i.start)) / 1000;
  return seconds < 120 ? `${whole(seconds)} s` : seconds < 7200 ? `${whole(seconds / 60)} min` : `${short(seconds / 3600)} h`;
}
