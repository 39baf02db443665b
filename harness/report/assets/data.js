// Loads the data of the page, which consists of JSON and compressed tables, and collects errors for the browser
// tests.
const errors = [];
const note = (text) => { errors.push(String(text)); document.body.dataset.errors = JSON.stringify(errors); };
addEventListener("error", (e) => note(e.message));
addEventListener("unhandledrejection", (e) => note(e.reason));
addEventListener("securitypolicyviolation", (e) => note(`policy: ${e.violatedDirective} ${e.blockedURI}`));
document.body.dataset.errors = "[]";

const $ = (id) => document.getElementById(id);
const run = JSON.parse($("data").textContent);
run.end = Math.max(run.end, 1);

// Returns the data of the element `id`, which is compressed by zlib and encoded in base64.
async function inflate(id) {
  // The tables follow the script, so that they do not delay the first picture.
  if (document.readyState === "loading") await new Promise((done) => addEventListener("DOMContentLoaded", done));
  const text = atob($(id).textContent);
  const packed = new Uint8Array(text.length);
  for (let i = 0; i < text.length; i++) packed[i] = text.charCodeAt(i);
  const stream = new Blob([packed]).stream().pipeThrough(new DecompressionStream("deflate"));
  return new Uint8Array(await new Response(stream).arrayBuffer());
}

// Returns a function that reads the columns of a table. Each column contains first the lowest byte of all rows, then
// the second byte of all rows, and so on.
function reader(bytes, rows) {
  let at = 0;
  return (width, delta, Type) => {
    const out = new Type(rows);
    for (let plane = 0, scale = 1; plane < width; plane++, scale *= 256) {
      for (let i = 0; i < rows; i++) out[i] += bytes[at + i] * scale;
      at += rows;
    }
    if (delta) for (let i = 1; i < rows; i++) out[i] += out[i - 1];
    return out;
  };
}

// Converts a column of times to microseconds.
const scaled = (column) => { if (run.unit !== 1) for (let i = 0; i < column.length; i++) column[i] *= run.unit; return column; };

async function load() {
  const ops = reader(await inflate("ops"), run.ops);
  const stores = reader(await inflate("stores"), run.stores);
  const table = {
    start: scaled(ops(4, true, Float64Array)), length: scaled(ops(4, false, Float64Array)),
    index: ops(4, true, Float64Array), lane: ops(2, false, Uint16Array), code: ops(1, false, Uint8Array),
  };
  const store = {
    time: scaled(stores(4, true, Float64Array)), seq: stores(4, false, Float64Array), rank: stores(4, false, Float64Array),
    token: stores(8, false, Float64Array), by: stores(2, false, Uint16Array),
  };
  return { ops: table, stores: store };
}

async function loadTexts() {
  const bytes = await inflate("texts"), column = reader(bytes, run.texts);
  const loaded = {
    time: scaled(column(4, true, Float64Array)), index: column(4, false, Float64Array), distance: column(4, false, Float64Array),
    lane: column(2, false, Uint16Array), name: column(1, false, Uint8Array), code: column(1, false, Uint8Array),
    text: new TextDecoder().decode(bytes.subarray(16 * run.texts)), offset: new Uint32Array(run.texts + 1),
  };
  for (let i = 0; i < run.texts; i++) loaded.offset[i + 1] = loaded.text.indexOf("\n", loaded.offset[i]) + 1;
  return loaded;
}

// Returns the index of the first row whose value is at least `value`. The column must be sorted.
function lower(column, value) {
  let from = 0, to = column.length;
  while (from < to) { const mid = (from + to) >> 1; if (column[mid] < value) from = mid + 1; else to = mid; }
  return from;
}
