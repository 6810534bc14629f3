"use strict";
// Polls /page/state, and shows the overview or, if the URL has ?model=NAME, that model's page.

const pollInterval = 1500; // milliseconds; five times as long while the tab is hidden
const answerWithin = 3000; // a node that takes longer counts as offline until it answers

let state = null; // the latest response
let stateTime = 0; // when it arrived
let overviewURL = "./"; // the overview with its last filter and order

function render() {
  if (!state) return;
  const name = query("model");
  const model = state.models.find((m) => m.name === name && !m.pipe);
  document.title = name ? `${name} – Tidemill` : "Tidemill";
  setText($("node"), [`Node ${state.node.id}`, state.node.version].filter(Boolean).join(" · "));
  showProblems($("cluster-problems"), state.wrong.filter((a) => !a.model), false);
  $("overview").hidden = Boolean(name);
  $("unknown").hidden = !name || Boolean(model);
  setText($("unknown").querySelector("b"), name);
  if (!model) {
    $("model").replaceChildren();
  } else {
    if ($("model").firstChild?.dataset.name !== name) $("model").replaceChildren(createModelPage(name, overviewURL, render));
    showModelPage($("model").firstChild, model, state);
  }
  if (!name) {
    overviewURL = `./${location.search}`;
    showOverview(state);
  }
}

let polls = 0;
let timer = 0;

let outages = 0; // the number of outages that have ended. After each, all parts of the page load again.

function setOffline(offline) {
  isOffline = offline;
  $("offline").hidden = !offline;
  document.body.classList.toggle("offline", offline);
}

function showOutage(err) {
  setOffline(true);
  setText($("offline"), state ? `This node has not answered since ${formatTime(stateTime)}. The data below is from that time.` : `The node's state cannot be loaded: ${err.message}`);
  render();
}

// poll fetches the state now and schedules the next fetch. A call cancels the schedule of any earlier call.
async function poll() {
  const id = ++polls;
  clearTimeout(timer);
  const overdue = setTimeout(() => id === polls && state && showOutage(), answerWithin);
  const result = await getJSON(`page/state?form=${encodeURIComponent(query("model"))}`).catch((err) => err);
  clearTimeout(overdue);
  if (id !== polls) return;
  timer = setTimeout(poll, document.hidden ? 5 * pollInterval : pollInterval);
  $("loading").hidden = true;
  if (result instanceof Error) return showOutage(result);
  if (isOffline) outages++;
  setOffline(false);
  [state, stateTime] = [result, Date.now()];
  $("sign-in").hidden = !state.sign_in;
  render();
}

// Links within the page switch the view without a reload, and add a history entry for the back button.
document.addEventListener("click", (e) => {
  const link = e.target.closest("a[href]:not([target])");
  if (!link || e.button !== 0 || e.ctrlKey || e.metaKey || e.shiftKey || e.altKey) return;
  e.preventDefault();
  if (link.href !== location.href) history.pushState(null, "", link.href);
  render();
  scrollTo(0, 0);
  $(query("model") ? "model-title" : "models-title")?.focus({ preventScroll: true });
  poll();
});

document.addEventListener("visibilitychange", () => document.hidden || poll());

addEventListener("popstate", () => {
  render();
  poll();
});

let resizeTimer = 0;
addEventListener("resize", () => {
  clearTimeout(resizeTimer);
  resizeTimer = setTimeout(render, 200);
});

initOverview(render);
poll();
