// Draws the plots below the hosts: latency, number of leaders with failover times, epoch, and log lines. The plots use
// the time window of the timeline.
const PLOTS = [["latency", 64], ["leaders", 44], ["epoch", 36], ["log lines", 36]]
  .filter(([name]) => name !== "log lines" || run.logs[0].length)
  .filter(([name]) => name !== "epoch" || run.lanes.some((lane) => lane.reigns.some((reign) => reign[4] !== null)));
const LEVELS = ["quiet", "hazard", "violation"];

// Intervals with a constant number of proven leaders, as [from, to, leaders, highest epoch].
const leadership = (() => {
  const reigns = run.lanes.flatMap((lane) => lane.reigns);
  const changes = reigns.flatMap((reign) => [[reign[0], reign, true], [reign[1], reign, false]]).sort((a, b) => a[0] - b[0]);
  const active = new Set(), intervals = [];
  changes.forEach(([at, reign, starts], i) => {
    if (starts) active.add(reign); else active.delete(reign);
    const to = i + 1 < changes.length ? changes[i + 1][0] : at;
    if (to > at) intervals.push([at, to, active.size, Math.max(...[...active].map((r) => Number(r[4])))]);
  });
  return intervals;
})();

function drawPlots(c, counts) {
  for (const plot of PLOTS) {
    const [name, height] = plot, y = plot.y;
    c.fillStyle = colors.line; c.fillRect(0, y, box.width, 1);
    label(c, name, y + 12, false);
    c.globalAlpha = 0.12;
    for (const f of run.faults) if (seen(f.from, f.to)) { c.fillStyle = colors[f.kind]; c.fillRect(clipX(f.from), y + 1, clipX(f.to) - clipX(f.from), height - 1); }
    c.globalAlpha = 1;
    ({ latency: drawLatency, leaders: drawLeaders, epoch: drawEpochs, "log lines": drawLogs })[name](c, y + 4, height - 7, counts);
  }
}

const clipX = (t) => Math.min(Math.max(X(t), box.left), box.width);

// The scale is logarithmic, from 10 µs to 10 s. With many operations, each pixel shows the slowest one.
function drawLatency(c, y, height, counts) {
  const Y = (us) => y + height * (1 - Math.min(1, Math.max(0, (Math.log10(us) - 1) / 6)));
  c.textAlign = "right";
  for (const [us, text] of [[1e3, "1 ms"], [1e6, "1 s"]]) {
    c.fillStyle = colors.line; c.fillRect(box.left, Math.round(Y(us)), box.width, 1);
    c.fillStyle = colors.quiet; if (us < 1e6 || box.left > 60) c.fillText(text, box.left - 4, Y(us));
  }
  c.textAlign = "left";
  if (!counts) return;
  const ops = table.ops;
  for (let k = 0; k < 3; k++) {
    c.fillStyle = colors[OUTCOMES[k]];
    if (counts.last - counts.first > TICKS) counts.slowest[k].forEach((us, x) => { if (counts.all[k][x]) c.fillRect(box.left + x, Math.round(Y(us)) - 1, 1, 2); });
    else for (let i = counts.first; i < counts.last; i++) if (Math.min(2, ops.code[i] & 3) === k) c.fillRect(Math.round(X(ops.start[i])), Math.round(Y(ops.length[i])) - 1, 2, 2);
  }
}

function drawLeaders(c, y, height) {
  for (const [from, to, leaders] of leadership) {
    if (!seen(from, to)) continue;
    const x0 = clipX(from), x1 = clipX(to), h = Math.min(leaders, 3) / 3 * height;
    c.fillStyle = colors[["ink", "ok", "hazard"][Math.min(2, leaders)]];
    if (leaders) c.fillRect(x0, y + height - h, Math.max(leaders > 1 ? 2 : 0, x1 - x0), h);
    else if (x1 - x0 > 52) fitted(c, took(to - from), x0, x1, y + height - 7);
  }
}

function drawEpochs(c, y, height) {
  const shown = leadership.filter(([from, to, leaders, epoch]) => leaders && epoch && seen(from, to));
  if (!shown.length) return;
  const low = shown.reduce((min, s) => Math.min(min, s[3]), Infinity), high = shown.reduce((max, s) => Math.max(max, s[3]), 0);
  label(c, low === high ? `${low}` : `${low} to ${high}`, y + 21, false);
  c.fillStyle = colors.ink;
  for (const [from, to, , epoch] of shown) c.fillRect(clipX(from), y + (height - 2) * (1 - (epoch - low) / Math.max(1, high - low)), Math.max(1, clipX(to) - clipX(from)), 2);
}

// Times of the log lines of each level, and of the lines about the election.
let logTimes = null;

// If the page omits lines, the bars use the counts of all lines, which have a lower resolution.
function drawLogs(c, y, height) {
  if (!texts) return;
  if (!logTimes) {
    logTimes = [[], [], [], []];
    texts.name.forEach((name, i) => {
      if (name !== explorer.log) return;
      logTimes[texts.code[i] & 3].push(texts.time[i]);
      if (texts.code[i] & 4) logTimes[3].push(texts.time[i]);
    });
  }
  const w = Math.max(1, Math.floor(box.width - box.left)), edge = (x) => x < w ? T(box.left + x) : view.to + 1;
  const exact = (times, x) => lower(times, edge(x + 1)) - lower(times, edge(x));
  const bin = (x) => Math.floor(edge(x) / run.end * run.logs[0].length);
  const coarse = (bins, x) => { let sum = 0; for (let i = bin(x); i < Math.max(bin(x) + 1, bin(x + 1)); i++) sum += bins[i] || 0; return sum; };
  const counts = [0, 1, 2].map((k) => new Uint32Array(w).map((_, x) => run.omitsLogs ? coarse(run.logs[k], x) : exact(logTimes[k], x)));
  bars(c, counts, 0, w, y + 5, height - 5, most(counts), LEVELS);
  c.fillStyle = colors.link;
  for (let x = 0; x < w; x++) if (exact(logTimes[3], x)) c.fillRect(box.left + x - 1, y, 3, 3);
}

function plotLines(name, t, lines) {
  const [from, to, leaders, epoch] = leadership.find((interval) => interval[0] <= t && t <= interval[1]) || [];
  if (name === "log lines") lines.push("log lines", "Warnings and errors are coloured. A dot marks lines about the election. Click to read them.");
  else if (from !== undefined) lines.push(leaders ? `${leaders} proven leader${leaders > 1 ? "s" : ""}${epoch ? `, highest epoch ${epoch}` : ""}` : `no proven leader for ${took(to - from)}`, `${time(from)} to ${time(to)}`);
}
