// The explorer: a table of operations, events and log lines in the time window. Only the visible rows have elements.
// A row is a number: the index of an operation, or the complement (~) of an index in `texts`.
const MAX_SCROLL = 8e6;
const FILTERS = ["host", "kind", "outcome", "q"];
const OP_OUTCOMES = ["ok", "fail", "info", "pending"], EVENT_TYPES = ["ok", "fail", "info", "invoke"], LOG_LEVELS = ["info", "warning", "error"];
const explorer = { all: null, rows: null, first: 0, last: 0, selected: null, textOfOp: null, log: run.names.indexOf("log") };

const timeOf = (row) => row >= 0 ? table.ops.start[row] : texts.time[~row];
const laneOf = (row) => row >= 0 ? table.ops.lane[row] : texts.lane[~row] - 1;
const textIndex = (row) => row >= 0 ? explorer.textOfOp[row] : ~row;
const isLog = (row) => row < 0 && texts.name[~row] === explorer.log;
const kindOf = (row) => row >= 0 ? run.operations[table.ops.code[row] >> 2] : run.names[texts.name[~row]];
const outcomeOf = (row) => row >= 0 ? OP_OUTCOMES[table.ops.code[row] & 3] : (isLog(row) ? LOG_LEVELS : EVENT_TYPES)[texts.code[~row] & 3];
const textOf = (row) => { const i = textIndex(row); return i < 0 ? "" : texts.text.slice(texts.offset[i], texts.offset[i + 1] - 2); };
const eventOf = (row) => row >= 0 ? table.ops.index[row] : texts.index[~row] - 1;

// Merges the operations and the other rows in the order of time.
function startExplorer() {
  const ops = table.ops, all = new Int32Array(run.ops + run.texts);
  explorer.textOfOp = new Int32Array(run.ops).fill(-1);
  let n = 0, op = 0;
  for (let i = 0; i < run.texts; i++) {
    if (texts.distance[i]) {
      const invocation = texts.index[i] - texts.distance[i], at = lower(ops.index, invocation);
      if (ops.index[at] === invocation) explorer.textOfOp[at] = i;
      continue;
    }
    while (op < run.ops && (ops.start[op] < texts.time[i] || (ops.start[op] === texts.time[i] && ops.index[op] < texts.index[i]))) all[n++] = op++;
    all[n++] = ~i;
  }
  while (op < run.ops) all[n++] = op++;
  explorer.all = all.subarray(0, n);
  const used = new Set(ops.code);
  const kinds = new Set([...run.names, ...[...used].map((code) => run.operations[code >> 2])]);
  const options = { host: run.lanes.map((lane) => lane.name), kind: [...kinds].sort(), outcome: ["ok", "fail", "info", "pending", "invoke", ...(explorer.log < 0 ? [] : ["warning", "error", "about the election"])] };
  for (const [id, values] of Object.entries(options)) $(id).append(...values.map((value) => new Option(value)));
  for (const id of FILTERS) $(id).addEventListener("input", () => { filter(); showRows(true); saveAddress(); });
  $("rows").addEventListener("scroll", () => showRows(false));
  $("rows").addEventListener("click", (e) => { const el = e.target.closest("[data-row]"); if (el) choose(Number(el.dataset.row)); });
  $("rows").addEventListener("keydown", moveSelection);
  $("explorer").addEventListener("toggle", () => showRows(false));
  $("explorer").hidden = false;
  filter();
}

// Returns a function that tests whether a row contains a word. A word like `epoch=7` does not match `epoch=70`.
function matcher(word) {
  const found = new Uint8Array(run.texts), escaped = word.replace(/[^\w\s]/g, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`);
  const pattern = new RegExp(/^\w+=./.test(word) ? `\\b${escaped}(?!\\w)` : escaped, "gi");
  for (let i = 0; pattern.test(texts.text); pattern.lastIndex = texts.offset[i + 1]) {
    while (texts.offset[i + 1] < pattern.lastIndex) i++;
    found[i] = 1;
  }
  const has = (names) => names.map((name) => name.includes(word.toLowerCase()));
  const hosts = has(run.lanes.map((lane) => lane.name)), operations = has(run.operations), names = has(run.names);
  return (row) => found[textIndex(row)] === 1 || hosts[laneOf(row)] || (row >= 0 ? operations[table.ops.code[row] >> 2] : names[texts.name[~row]]);
}

function filter() {
  const [host, kind, outcome, q] = FILTERS.map((id) => $(id).value), lane = run.lanes.findIndex((each) => each.name === host);
  const tests = q.split(/\s+/).filter(Boolean).map(matcher);
  if (host) tests.unshift((row) => laneOf(row) === lane);
  if (kind) tests.unshift((row) => kindOf(row) === kind);
  if (outcome) tests.unshift(outcome === "about the election" ? (row) => isLog(row) && texts.code[~row] & 4 : (row) => outcomeOf(row) === outcome);
  explorer.rows = tests.reduce((rows, test) => {
    const kept = new Int32Array(rows.length);
    let n = 0;
    for (let i = 0; i < rows.length; i++) if (test(rows[i])) kept[n++] = rows[i];
    return kept.subarray(0, n);
  }, explorer.all);
}

// Returns the position of the first filtered row at or after the time `t`.
function rowAt(t) {
  let from = 0, to = explorer.rows.length;
  while (from < to) { const mid = (from + to) >> 1; if (timeOf(explorer.rows[mid]) < t) from = mid + 1; else to = mid; }
  return from;
}

const element = (tag, text, className) => Object.assign(document.createElement(tag), { textContent: text, className });
// The style sheet has the same heights.
const rowHeight = () => matchMedia("(max-width: 640px)").matches ? 40 : 24;
const pageRows = () => Math.max(1, Math.floor($("rows").clientHeight / rowHeight()));
// Browsers limit the height of an element, so one pixel of the scroll bar can stand for several rows.
const pixelsPerRow = () => Math.min(rowHeight(), MAX_SCROLL / Math.max(1, explorer.last - explorer.first));

function showRows(fromStart) {
  if (!explorer.rows) return;
  [explorer.first, explorer.last] = [rowAt(view.from), rowAt(view.to + 1)];
  const count = explorer.last - explorer.first, hidden = Math.max(0, count - pageRows());
  $("count").textContent = `${count} of ${explorer.all.length} rows`;
  $("spacer").style.height = `${Math.ceil(hidden * pixelsPerRow())}px`;
  if (fromStart) $("rows").scrollTop = 0;
  const top = explorer.first + Math.min(hidden, Math.round($("rows").scrollTop / pixelsPerRow()));
  $("visible").replaceChildren(...Array.from(explorer.rows.subarray(top, Math.min(top + pageRows(), explorer.last)), (row) => {
    const el = element("div", "", `row is-${outcomeOf(row)}${isLog(row) && texts.code[~row] & 4 ? " marked" : ""}`);
    el.append(...[(timeOf(row) / 1e6).toFixed(4), run.lanes[laneOf(row)]?.name ?? "", kindOf(row), outcomeOf(row), textOf(row)].map((text) => element("span", text, "")));
    el.dataset.row = row; el.setAttribute("role", "option"); el.setAttribute("aria-selected", row === explorer.selected);
    return el;
  }));
}

// Selects a row, and moves the timeline to it.
function choose(row) {
  const t = timeOf(row), half = (view.to - view.from) / 2;
  if (!seen(t, t)) look(t - half, t + half);
  select(row);
  view.section = "explorer";
}

// Selects a row, shows its details, and moves the table to it.
function select(row) {
  explorer.selected = row;
  $("pinned").hidden = row === null;
  if (row !== null) {
    $("explorer").open = true;
    const t = timeOf(row), lane = run.lanes[laneOf(row)];
    showRows(false);
    const at = explorer.rows.indexOf(row, rowAt(t)) - explorer.first, top = Math.round($("rows").scrollTop / pixelsPerRow());
    if (at >= 0 && (at < top || at >= top + pageRows())) $("rows").scrollTop = (at - (pageRows() >> 1)) * pixelsPerRow();
    const lines = [`${kindOf(row)} ${outcomeOf(row)}${lane ? ` on ${lane.name}` : ""} at ${(t / 1e6).toFixed(6)} s${isLog(row) ? "" : `, event #${eventOf(row)}`}`, textOf(row)];
    if (row >= 0) lines.push(`took ${took(table.ops.length[row])}${textIndex(row) >= 0 && outcomeOf(row) !== "pending" ? `, completed by event #${texts.index[textIndex(row)] - 1}` : ""}`);
    for (const each of run.lanes) for (const [from, definite, to, , epoch] of each.reigns) if (from <= t && t <= to) lines.push(`${each.name} ${t <= definite ? "led" : "possibly led"}${epoch === null ? "" : ` in epoch ${epoch}`}`);
    for (const f of run.faults) if (f.from <= t && t <= f.to) lines.push(`during fault ${f.n}: ${f.what}`);
    $("pinned").replaceChildren(...lines.filter(Boolean).slice(0, 20).map((text) => element("div", text, "")));
  }
  showRows(false); redraw();
}

function moveSelection(e) {
  const steps = { ArrowDown: 1, j: 1, ArrowUp: -1, k: -1, PageDown: pageRows(), PageUp: -pageRows(), End: Infinity, Home: -Infinity };
  if (e.key === "Escape") select(null);
  if (!(e.key in steps) || e.ctrlKey || e.metaKey || e.altKey || explorer.first === explorer.last) return;
  e.preventDefault();
  const at = explorer.selected === null ? -1 : explorer.rows.indexOf(explorer.selected, rowAt(timeOf(explorer.selected)));
  choose(explorer.rows[Math.max(explorer.first, Math.min(explorer.last - 1, (at < 0 ? explorer.first - 1 : at) + steps[e.key]))]);
}

// Selects the filtered row that is closest to a point of the timeline.
function selectAt(x, y) {
  if (!explorer.rows || x < box.left) return;
  const t = T(x), lane = y >= box.top && y < box.density ? laneAt(y) : -1;
  const wantsLog = PLOTS.findLast((plot) => plot.y <= y)?.[0] === "log lines", wantsFault = y >= box.faults && y < box.top;
  const fits = (row) => wantsLog ? isLog(row) : wantsFault ? kindOf(row) === "fault" || kindOf(row) === "heal" : lane < 0 || laneOf(row) === lane;
  const at = rowAt(t), after = explorer.rows.subarray(at, explorer.last).find(fits), before = explorer.rows.subarray(explorer.first, at).findLast(fits);
  const [closest] = [before, after].filter((row) => row !== undefined).sort((a, b) => Math.abs(timeOf(a) - t) - Math.abs(timeOf(b) - t));
  if (closest !== undefined) select(closest);
}
