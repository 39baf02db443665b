// Handles user input: moves and zooms the timeline, shows tooltips, and copies the command that repeats the run.
let frame = 0;
function redraw() { if (!frame) frame = requestAnimationFrame(() => { frame = 0; draw(); showRows(false); if (explorer.rows) saveAddress(); }); }

// Returns the nearest window inside the run, in whole microseconds.
function fitted(from, to) {
  const span = Math.min(Math.max(Math.round(to - from), 200), run.end);
  const start = Math.min(Math.max(0, Math.round(from + (to - from - span) / 2)), run.end - span);
  return [start, start + span];
}

function look(from, to) {
  [view.from, view.to] = fitted(from, to);
  $("tip").hidden = true;
  redraw();
}
const zoom = (factor, at = (view.from + view.to) / 2) => look(at - (at - view.from) * factor, at + (view.to - at) * factor);
const pan = (share) => { const d = (view.to - view.from) * share; look(view.from + d, view.to + d); };

// Moves the time window to the next or previous anomaly. Anomalies with the same window count as one.
function jump(direction) {
  const isSame = (a, b) => Math.abs(a[0] - b[0]) + Math.abs(a[1] - b[1]) < 2;
  const all = run.anomalies.map((anomaly) => fitted(...anomaly.window)).sort((a, b) => a[0] - b[0] || a[1] - b[1]);
  const windows = all.filter((each, i) => i === 0 || !isSame(each, all[i - 1]));
  const at = windows.findIndex((each) => isSame(each, [view.from, view.to]));
  const nearest = direction > 0 ? windows.find((each) => each[1] > view.from) : windows.findLast((each) => each[0] < view.to);
  const target = at < 0 ? nearest : windows[at + direction];
  if (target) look(...target);
}

const actions = { left: () => pan(-0.3), right: () => pan(0.3), in: () => zoom(0.5), out: () => zoom(2), all: () => look(0, run.end), next: () => jump(1), previous: () => jump(-1) };
const keys = { ArrowLeft: "left", ArrowRight: "right", "+": "in", "=": "in", "-": "out", 0: "all", Home: "all", n: "next", p: "previous" };

function listen() {
  const stage = $("lanes");
  for (const button of document.querySelectorAll("[data-do]")) button.addEventListener("click", () => actions[button.dataset.do]());
  stage.addEventListener("keydown", (e) => {
    if (e.ctrlKey || e.metaKey || e.altKey || !keys[e.key]) return;
    e.preventDefault(); actions[keys[e.key]]();
  });
  // The mouse wheel zooms if the timeline has the focus or Ctrl is pressed. Without focus and Ctrl, the mouse wheel
  // scrolls the page.
  stage.addEventListener("wheel", (e) => {
    const sideways = Math.abs(e.deltaX) > Math.abs(e.deltaY);
    if (!sideways && !e.ctrlKey && !e.metaKey && document.activeElement !== stage) return;
    e.preventDefault();
    if (sideways) pan(e.deltaX / box.width); else zoom(Math.exp(Math.max(-80, Math.min(80, e.deltaY)) * 0.006), T(e.offsetX));
  }, { passive: false });
  touch(stage);
  brush($("overview"));
  document.addEventListener("click", (e) => {
    const copy = e.target.closest && e.target.closest("[data-copy]");
    if (copy) copyText(copy);
  });
  addEventListener("resize", redraw);
  const fold = $("fold"), nameFold = () => { fold.textContent = showsAllLanes ? `Show ${MAX_LANES} hosts` : `Show all ${run.lanes.length} hosts`; };
  fold.hidden = showsAllLanes; nameFold();
  fold.addEventListener("click", () => { showsAllLanes = !showsAllLanes; nameFold(); redraw(); });
  $("theme").addEventListener("click", switchTheme);
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => { readColors(); draw(); });
  const print = (on) => { if (on) document.documentElement.dataset.print = ""; else delete document.documentElement.dataset.print; readColors(); draw(); };
  addEventListener("beforeprint", () => { for (const el of document.querySelectorAll(".section, details.card")) el.open = true; print(true); });
  addEventListener("afterprint", () => print(false));
}

// The style sheet has one rule for the dark theme. The button changes the condition of this rule.
function switchTheme() {
  const rule = [...document.styleSheets[0].cssRules].find((each) => each.media);
  const isDark = !matchMedia(rule.media.mediaText).matches;
  rule.media.mediaText = isDark ? "screen" : "not all";
  document.documentElement.style.colorScheme = isDark ? "dark" : "light";
  readColors(); draw();
}

// Handles touch screens: one finger moves the timeline, two fingers zoom, and a tap shows the tooltip.
function touch(stage) {
  const pointers = new Map();
  let moved = 0;
  stage.addEventListener("pointerdown", (e) => { pointers.set(e.pointerId, e.offsetX); stage.setPointerCapture(e.pointerId); moved = 0; });
  stage.addEventListener("pointermove", (e) => {
    if (!pointers.has(e.pointerId)) { if (e.pointerType === "mouse") showTip(e.offsetX, e.offsetY); return; }
    const before = [...pointers.values()], x = e.offsetX, was = pointers.get(e.pointerId);
    pointers.set(e.pointerId, x);
    moved += Math.abs(x - was);
    if (pointers.size === 1) { if (moved > 3) { const d = T(was) - T(x); look(view.from + d, view.to + d); } return; }
    const after = [...pointers.values()];
    const spread = (v) => Math.max(12, Math.abs(v[0] - v[1]));
    zoom(spread(before) / spread(after), T((after[0] + after[1]) / 2));
  });
  const end = (e) => {
    const tap = pointers.size === 1 && moved <= 3 && e.type === "pointerup";
    pointers.delete(e.pointerId);
    if (tap) { selectAt(e.offsetX, e.offsetY); showTip(e.offsetX, e.offsetY); }
  };
  stage.addEventListener("pointerup", end);
  stage.addEventListener("pointercancel", end);
  stage.addEventListener("pointerleave", (e) => { if (e.pointerType === "mouse") $("tip").hidden = $("crosshair").hidden = true; });
}

function brush(overview) {
  const go = (e) => {
    const half = (view.to - view.from) / 2, at = (e.offsetX - box.left) / (box.width - box.left) * run.end;
    look(at - half, at + half);
  };
  overview.addEventListener("pointerdown", (e) => {
    if (view.to - view.from > run.end * 0.99) { const at = (e.offsetX - box.left) / (box.width - box.left) * run.end; look(at - run.end / 12, at + run.end / 12); }
    overview.setPointerCapture(e.pointerId); go(e);
  });
  overview.addEventListener("pointermove", (e) => { if (overview.hasPointerCapture(e.pointerId)) go(e); });
}

async function copyText(button) {
  const source = $(button.dataset.copy);
  try { await navigator.clipboard.writeText(source.textContent); button.textContent = "Copied"; }
  catch { getSelection().selectAllChildren(source); button.textContent = "Selected"; }
  setTimeout(() => { button.textContent = "Copy"; }, 1500);
}

// Loads the newer report of an active run, with the same view. It waits while the reader types or selects text.
const RELOAD_MILLIS = 5000;
function reloadIfIdle() {
  if (document.activeElement === $("q") || !getSelection().isCollapsed) return;
  history.replaceState(null, "", address() || "#");
  location.reload();
}

// Stores measurements for the browser tests, for example how long it took to draw the timeline.
function report(began) {
  const data = document.body.dataset;
  const pixels = (id) => { const el = $(id), p = new Uint32Array(el.getContext("2d").getImageData(0, 0, el.width, el.height).data.buffer); const ground = p[p.length - 1]; let n = 0; for (const v of p) if (v !== ground) n++; return n; };
  const drawing = performance.now();
  draw();
  data.draw = (performance.now() - drawing).toFixed(1);
  data.load = (drawing - began).toFixed(1);
  data.painted = `${pixels("lanes")} ${pixels("overview")}`;
  data.ops = table.ops.start.length;
  data.overflow = document.documentElement.scrollWidth - innerWidth;
  data.ready = "yes";
}

const began = performance.now();
for (const el of document.querySelectorAll(".controls, .stage, .hint, [data-copy], #theme")) el.hidden = false;
readColors();
draw();
document.body.dataset.first = performance.now().toFixed(1);
listen();
load().then(async (loaded) => {
  table = loaded;
  draw();
  texts = await loadTexts();
  startExplorer(); showRows(true); followAddress();
  report(began);
  if ("live" in document.body.dataset) setInterval(reloadIfIdle, RELOAD_MILLIS);
});
