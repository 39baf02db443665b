// Keeps the whole state of the view in the address: #t=10.6-11.5&host=n1&kind=write&outcome=fail&q=text&s=faults&e=3470.
// `s` is the id of a section, `e` selects an event, `l` a log line, and `at` the row at a time in microseconds.
// Without `t`, the timeline shows its opening window.
let saving = 0;

function address() {
  const parts = new URLSearchParams(), row = explorer.selected;
  if (view.from !== opening[0] || view.to !== opening[1]) parts.set("t", [view.from, view.to].map((t) => Number((t / 1e6).toFixed(6))).join("-"));
  for (const id of FILTERS) if ($(id).value) parts.set(id, $(id).value);
  if (view.section) parts.set("s", view.section);
  if (row !== null) parts.set(isLog(row) ? "l" : "e", isLog(row) ? ~row : eventOf(row));
  return parts.size ? `#${parts}` : "";
}

// biome-ignore lint/correctness/noUnusedVariables: the scripts of the page are joined, and page.js calls this one
function saveAddress() {
  clearTimeout(saving);
  // Browsers limit how often a page may change its address.
  saving = setTimeout(() => { if (address() !== location.hash) history.replaceState(null, "", address() || "#"); }, 100);
}

// Shows the view of an address. One that is only the id of a section keeps the rest of the view.
function loadAddress(hash) {
  if (hash.length > 1 && !hash.includes("=")) { view.section = hash.slice(1); return redraw(); }
  const parts = new URLSearchParams(hash.slice(1)), [from, to] = (parts.get("t") || "").split("-").map(Number);
  if (to > from) look(from * 1e6, to * 1e6); else [view.from, view.to] = opening;
  for (const id of FILTERS) { $(id).value = parts.get(id) || ""; if ($(id).selectedIndex < 0) $(id).value = ""; }
  filter(); showRows(true);
  const event = parts.has("e") ? Number(parts.get("e")) : NaN, line = parts.has("l") ? ~Number(parts.get("l")) : NaN;
  const isSelected = (row) => row === line || (!isLog(row) && eventOf(row) === event) || (row >= 0 && texts.index[textIndex(row)] - 1 === event);
  select((parts.has("at") ? explorer.rows[rowAt(parts.get("at") - run.unit)] : explorer.all.find(isSelected)) ?? null);
  const isExploring = FILTERS.some((id) => $(id).value) || explorer.selected !== null;
  view.section = parts.get("s") ?? (isExploring ? "explorer" : parts.size ? "timeline" : "");
}

// Unfolds the section of the view. Unless it `stays`, the page scrolls there, and the keyboard's focus follows.
function reveal(stays) {
  const section = $(view.section);
  document.querySelector("[aria-current]")?.removeAttribute("aria-current");
  section?.setAttribute("aria-current", "location");
  for (let el = section; el; el = el.parentElement) if (el.tagName === "DETAILS") el.open = true;
  if (!section || stays) return;
  const control = section.querySelector(":scope > summary") ?? section;
  const target = { timeline: $("lanes"), explorer: $("rows") }[view.section] ?? control;
  if (target.tabIndex < 0) target.tabIndex = -1;
  target.focus({ preventScroll: true });
  section.scrollIntoView({ behavior: "instant" });
}

// biome-ignore lint/correctness/noUnusedVariables: the scripts of the page are joined, and page.js calls this one
function followAddress() {
  const go = (hash) => { loadAddress(hash); reveal(false); };
  loadAddress(location.hash);
  // After a reload, the browser restores the position.
  reveal(performance.getEntriesByType("navigation")[0]?.type === "reload");
  // `saveAddress` may have replaced the address before the event arrives.
  addEventListener("hashchange", (e) => go(new URL(e.newURL).hash));
  document.addEventListener("click", (e) => {
    const link = e.target.closest?.('a[href^="#"]');
    if (!link || e.ctrlKey || e.metaKey || e.shiftKey) return;
    e.preventDefault();
    history.replaceState(null, "", address() || "#");
    go(link.hash);
    history.pushState(null, "", address());
  });
}
