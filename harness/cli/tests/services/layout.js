// Returns the faults of the layout of a page: text that is too small, cut off or overlapping, and empty parts.
(() => {
  for (const details of document.querySelectorAll("details")) details.open = true;
  const faults = new Set(), boxes = [], walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  while (walker.nextNode()) {
    const node = walker.currentNode, parent = node.parentElement, text = node.data.trim().slice(0, 40);
    if (!text || !parent.checkVisibility() || parent.closest(".sr, option, title, #rows")) continue;
    const scale = parent.getScreenCTM?.().a ?? 1, range = document.createRange();
    if (parseFloat(getComputedStyle(parent).fontSize) * scale < 10.95) faults.add(`small: ${text}`);
    range.selectNodeContents(node);
    // A chart and the text of the plan scroll sideways.
    const scrolls = parent.closest(".scroll > svg, pre.scroll");
    for (const box of range.getClientRects()) {
      const frame = parent.closest(".scroll")?.getBoundingClientRect().right ?? innerWidth;
      if (!scrolls && box.width > 0 && box.right > frame + 1) faults.add(`cut: ${text}`);
      if (!parent.matches(".epoch-rim")) boxes.push({ box, text, node, scrolls });
    }
  }
  boxes.sort((a, b) => a.box.top - b.box.top);
  for (const [i, a] of boxes.entries()) {
    for (let j = i + 1; j < boxes.length && boxes[j].box.top < a.box.bottom - 5; j++) {
      const b = boxes[j], shared = Math.min(a.box.right, b.box.right) - Math.max(a.box.left, b.box.left);
      if (a.node !== b.node && a.scrolls === b.scrolls && shared > 2) faults.add(`overlap: ${a.text} | ${b.text}`);
    }
  }
  for (const part of document.querySelectorAll("section, tbody, ul, ol, dl, figure, details")) {
    const content = [...part.children].filter((child) => !child.matches("h2, summary"));
    const isEmpty = content.length === 0 && part.textContent.trim() === (part.firstElementChild?.textContent.trim() ?? "");
    if (part.parentElement.checkVisibility() && isEmpty) faults.add(`empty: ${part.outerHTML.slice(0, 80)}`);
  }
  for (const link of document.querySelectorAll('a[href^="#"]:not([href*="="])')) {
    if (!document.getElementById(link.getAttribute("href").slice(1))) faults.add(`dead: ${link.getAttribute("href")}`);
  }
  return [...faults];
})()
