// Draws the rows of the hosts and the storage, the operations, and the overview of the run. If the time window
// contains too many operations, only the number of operations per pixel is drawn.
let table = null, texts = null;
const TICKS = 3000;
const OUTCOMES = ["ok", "fail", "info", "info"];

function drawLane(c, lane, i) {
  const y = lane.y;
  c.strokeStyle = colors.line; c.beginPath(); c.moveTo(0, y + 0.5); c.lineTo(box.width, y + 0.5); c.stroke();
  if (lane.low) return label(c, `${lane.name} ${lane.role}`, y + 13, false);
  label(c, lane.name, y + 18, true);
  if (lane.role !== lane.name) label(c, lane.role, y + 33, false);
  if (i === run.storage) return drawStores(c, y);
  for (const [from, to, state] of lane.states) {
    if (state === "paused" || !seen(from, to)) continue;
    const x0 = Math.max(X(from), box.left), x1 = Math.min(X(to), box.width);
    c.fillStyle = c.createPattern(patterns.down, "repeat");
    c.fillRect(x0, y + 7, Math.max(1, x1 - x0), 23);
  }
  for (const reign of lane.reigns) drawReign(c, reign, y);
  for (const [from, to, state] of lane.states) {
    if (state !== "paused" || !seen(from, to)) continue;
    const x0 = Math.max(X(from), box.left), x1 = Math.min(X(to), box.width);
    c.fillStyle = c.createPattern(patterns.paused, "repeat");
    c.fillRect(x0, y + 5, Math.max(1, x1 - x0), 27);
    c.strokeStyle = colors.stop; c.strokeRect(x0 + 0.5, y + 5.5, Math.max(1, x1 - x0 - 1), 26);
  }
  for (const reign of lane.reigns) nameReign(c, reign, y);
  for (const [t] of lane.exits) if (seen(t, t)) { c.fillStyle = colors.violation; c.fillText("✕", X(t) - 4, y + 18); }
  // Faults of the host's links, clock or disk are drawn as lines above the row of the host.
  for (const f of run.faults) {
    if (!f.lanes.includes(i) || !seen(f.from, f.to) || f.kind === "kill" || f.kind === "pause") continue;
    const x0 = Math.max(X(f.from), box.left), x1 = Math.min(X(f.to), box.width);
    c.fillStyle = colors[f.kind]; c.fillRect(x0, y + 1, Math.max(1, x1 - x0), 3);
  }
}

function drawReign(c, [from, definite, to, rank], y) {
  if (!seen(from, to)) return;
  const clip = (t) => Math.min(Math.max(X(t), box.left), box.width);
  const x0 = clip(from), xd = clip(definite), x1 = Math.max(clip(to), clip(from) + 1.5);
  c.fillStyle = colors.epochs[rank % EPOCHS];
  c.globalAlpha = 0.38; c.fillRect(x0, y + 7, x1 - x0, 23); c.globalAlpha = 1;
  if (definite >= view.from) c.fillRect(x0, y + 7, Math.max(1.5, xd - x0), 23);
}

// Draws the name of a reign in the bar of this reign. If possible, the name is drawn in the part of the bar that
// shows definite leadership.
function nameReign(c, [from, definite, to, rank, epoch, reign], y) {
  if (!seen(from, to)) return;
  const clip = (t) => Math.min(Math.max(X(t), box.left), box.width);
  const x0 = clip(from), xd = clip(definite), x1 = clip(to), fits = (text, x) => c.measureText(text).width + 7 <= x - x0;
  const names = epoch === null ? [`reign ${reign}`, reign] : [`epoch ${epoch}`, epoch];
  const text = names.find((t) => fits(t, xd)) || names.find((t) => fits(t, x1));
  if (!text) return;
  const proven = fits(text, xd);
  c.lineWidth = 3; c.lineJoin = "round"; c.strokeStyle = proven ? colors.epochs[rank % EPOCHS] : colors.card;
  c.strokeText(text, x0 + 4, y + 19); c.lineWidth = 1;
  c.fillStyle = proven ? colors["e-ink"] : colors.ink;
  c.fillText(text, x0 + 4, y + 19);
}

// Counts the operations for each outcome, host and column. A column stands for `pixel` microseconds. `longest` contains
// the longest duration for each outcome and column.
function countColumns(from, pixel, w) {
  const lanes = run.lanes.length, counts = new Uint32Array(3 * lanes * w), longest = new Float64Array(3 * w);
  const { start, length, lane, code } = table.ops;
  // The loop over columns avoids a multiplication and a rounding for each operation.
  for (let x = 0, i = lower(start, from); x < w; x++) {
    for (const end = lower(start, from + (x + 1) * pixel); i < end; i++) {
      const k = code[i] & 2 || code[i] & 1;
      counts[(k * lanes + lane[i]) * w + x]++;
      if (length[i] > longest[k * w + x]) longest[k * w + x] = length[i];
    }
  }
  return { counts, longest };
}

// While the user pans over many operations, the columns of the whole run are counted once and then reused.
const MANY_OPS = 50000, MAX_COLUMNS = 20000, panning = { pixel: 0, columns: null };

function visibleColumns(w, ops) {
  const pixel = (view.to - view.from) / w;
  if (Math.abs(pixel / panning.pixel - 1) > 1e-9) Object.assign(panning, { pixel, columns: null });
  else if (ops > MANY_OPS && run.end / pixel < MAX_COLUMNS) {
    const width = Math.ceil(run.end / panning.pixel) + w, left = Math.round(view.from / panning.pixel);
    panning.columns ??= countColumns(0, panning.pixel, width);
    const cut = (all) => {
      const part = new all.constructor(all.length / width * w);
      for (let row = 0; row < all.length / width; row++) part.set(all.subarray(row * width + left, row * width + left + w), row * w);
      return part;
    };
    return { counts: cut(panning.columns.counts), longest: cut(panning.columns.longest) };
  }
  return countColumns(view.from, pixel, w);
}

// For each outcome, `all` contains the number of operations in each pixel, and `by` contains these numbers for each
// host. `slowest` contains the longest duration.
function countOps(first, last) {
  const w = Math.max(1, Math.floor(box.width - box.left)), { counts, longest } = visibleColumns(w, last - first);
  const parts = (array) => [0, 1, 2].map((k) => array.subarray(k * array.length / 3, (k + 1) * array.length / 3));
  const by = parts(counts), slowest = parts(longest), all = parts(new Uint32Array(3 * w));
  by.forEach((part, k) => { for (let i = 0; i < part.length; i++) all[k][i % w] += part[i]; });
  return { w, all, by, slowest, first, last };
}

function bars(c, counts, offset, w, y, height, peak, names = OUTCOMES) {
  // Without a GPU, rectangles with whole pixels are several times faster than paths. Equal neighbours are merged.
  const below = new Uint8Array(w + 1), above = new Uint8Array(w + 1), sums = new Float64Array(w), drawn = new Float64Array(w);
  for (let x = 0; x < w; x++) sums[x] = counts[0][offset + x] + counts[1][offset + x] + counts[2][offset + x];
  for (let k = 0; k < 3; k++) {
    c.fillStyle = colors[names[k]];
    below.set(above);
    for (let x = 0; x < w; x++) {
      if (!counts[k][offset + x]) continue;
      drawn[x] += counts[k][offset + x];
      above[x] = Math.max(below[x] + 1, Math.round(Math.max(2, height * sums[x] / peak) * drawn[x] / sums[x]));
    }
    for (let from = 0, x = 1; x <= w; x++) {
      if (x < w && above[x] === above[from] && below[x] === below[from]) continue;
      if (above[from] > below[from]) c.fillRect(box.left + from, y + height - above[from], x - from, above[from] - below[from]);
      from = x;
    }
  }
}

const most = (counts) => { let peak = 1; for (let i = 0; i < counts[0].length; i++) peak = Math.max(peak, counts[0][i] + counts[1][i] + counts[2][i]); return peak; };

function drawOps(c) {
  const first = lower(table.ops.start, view.from), last = lower(table.ops.start, view.to);
  const counts = countOps(first, last), { w, all, by } = counts;
  if (last - first > TICKS) {
    const peak = most(by);
    for (const i of shownLanes()) bars(c, by, i * w, w, run.lanes[i].y + 35, 12, peak);
  } else {
    // An operation can start before the time window. The search therefore includes operations that started up to 30 s
    // earlier.
    const back = lower(table.ops.start, view.from - 30e6);
    for (let i = back; i < last; i++) {
      if (table.ops.start[i] + table.ops.length[i] < view.from) continue;
      const x0 = Math.max(box.left, X(table.ops.start[i])), x1 = X(table.ops.start[i] + table.ops.length[i]);
      const k = table.ops.code[i] & 3, write = table.ops.code[i] >> 2 === 1;
      c.fillStyle = colors[OUTCOMES[k]];
      c.fillRect(x0, run.lanes[table.ops.lane[i]].y + (write ? 42 : 36), Math.max(1.5, Math.min(x1, box.width) - x0), 4);
    }
  }
  label(c, "operations", box.density + 16, false);
  bars(c, all, 0, w, box.density, 40, most(all));
  return counts;
}

function drawStores(c, y) {
  if (!table) return;
  const { time, seq, rank } = table.stores;
  const first = lower(time, view.from), last = lower(time, view.to);
  c.fillStyle = colors.line; c.fillRect(box.left, y + 28, box.width - box.left, 1);
  const many = last - first > TICKS;
  const width = many ? 1 : 2;
  // A pixel can contain many writes. Each epoch is drawn only once per pixel, so that the writes of other epochs stay
  // visible.
  const painted = new Float64Array(64).fill(-1);
  for (let i = last - 1; i >= first; i--) {
    const x = many ? Math.floor(X(time[i])) : X(time[i]);
    if (many) { const key = seq[i] ? rank[i] % 63 : 63; if (painted[key] === x) continue; painted[key] = x; }
    if (seq[i]) { c.fillStyle = rank[i] ? colors.epochs[(rank[i] - 1) % EPOCHS] : colors.none; c.fillRect(x, y + 8, width, 20); }
    else { c.fillStyle = colors.fail; c.fillRect(x, y + 29, width, 12); }
  }
}

function drawOverview() {
  const height = 46, c = canvas("overview", height);
  const w = box.width - box.left, at = (t) => box.left + t / run.end * w;
  label(c, "whole run", 22, false);
  for (const f of run.faults) {
    c.fillStyle = colors[f.kind]; c.globalAlpha = 0.3;
    c.fillRect(at(f.from), 8, Math.max(1, at(f.to) - at(f.from)), height - 10);
    c.globalAlpha = 1;
  }
  const columns = run.density.map((bins) => Uint32Array.from({ length: w }, (_, x) => bins[Math.floor(x / w * bins.length)]));
  bars(c, columns, 0, columns[0].length, 12, height - 14, most(run.density));
  for (const a of byGravity) mark(c, a.severity, Math.min(Math.max(at(a.from), box.left + 4), box.width - 4), 5, 4.5);
  c.fillStyle = colors.ground; c.globalAlpha = 0.7;
  c.fillRect(box.left, 10, at(view.from) - box.left, height); c.fillRect(at(view.to), 10, box.width - at(view.to), height);
  c.globalAlpha = 1;
  c.strokeStyle = colors.quiet; c.lineWidth = 1.5;
  c.strokeRect(at(view.from) + 0.75, 10.75, Math.max(3, at(view.to) - at(view.from) - 1.5), height - 11.5);
}

function draw() {
  layout();
  const c = canvas("lanes", box.height);
  drawAxis(c); drawPhases(c); drawFaults(c);
  for (const i of shownLanes()) drawLane(c, run.lanes[i], i);
  drawPlots(c, table && drawOps(c));
  drawAnomalies(c);
  const selected = explorer.selected === null ? -1 : timeOf(explorer.selected);
  if (seen(selected, selected)) { c.fillStyle = colors.link; c.fillRect(X(selected) - 1, 16, 2, box.height); }
  drawOverview();
  const span = view.to - view.from;
  $("window").textContent = span >= run.end * 0.9999 ? "whole run" : `${seconds(view.from, span, 80)} – ${seconds(view.to, span, 80)}`;
}
