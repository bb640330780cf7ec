// biome-ignore-all lint/correctness/noUnusedVariables: the page's scripts share one scope.
// Builds elements and updates the page in place. Strings from nodes are always inserted as text,
// never as markup.

function filled(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}
const html = (tag, attributes, ...children) =>
  filled(document.createElement(tag), attributes, children);
const svg = (tag, attributes, ...children) =>
  filled(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

// Changes only what differs, so that the selection and the focus stay, and screen readers do not
// repeat themselves.
const show = (id, children) => reconcile(document.getElementById(id), children);

// An element with a data-key keeps its place in the selection when others come and go, and is never
// turned into one with another key. A selected command therefore cannot become a different one.
function reconcile(parent, children) {
  const keyOf = (node) => node.dataset?.key;
  const keys = new Set(children.map(keyOf));
  for (const old of [...parent.childNodes]) if (keyOf(old) && !keys.has(keyOf(old))) old.remove();
  children.forEach((child, at) => {
    const old = parent.childNodes[at] ?? null;
    if (old && keyOf(old) === keyOf(child)) patch(old, child);
    else parent.insertBefore(child, old);
  });
  while (parent.childNodes.length > children.length) parent.lastChild.remove();
}

function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (old.nodeName !== fresh.nodeName || !(old instanceof Element)) {
    old.replaceWith(fresh);
    return;
  }
  // The rows of a table change their order, so it stands still while text in it is selected.
  const selection = getSelection();
  if (old.nodeName === "TABLE" && !selection.isCollapsed && old.contains(selection.anchorNode)) return;
  for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) old.setAttribute(name, value);
  reconcile(old, [...fresh.childNodes]);
}

const SIGNS = { ok: "✓", warning: "▲", critical: "✕", election: "★", note: "•", trouble: "▲" };

const sign = (tone, text = "") => html("span", { class: `sign ${tone}` }, `${SIGNS[tone]} ${text}`);
const fact = (name, ...value) =>
  html("div", { "data-key": name }, html("dt", {}, name), html("dd", {}, ...value));
const row = (...children) => html("div", { class: "row" }, ...children);
const small = (text) => html("small", {}, text);
const code = (text) => html("code", {}, text);
const remark = (text) => html("p", {}, small(text));
const command = (text) => html("code", { class: "command", tabindex: 0, "data-key": text }, text);
const notice = (tone, text, ...advice) =>
  html("div", { class: `card notice ${tone}` }, sign(tone), html("b", {}, text),
    html("p", {}, ...advice));
const keyed = (name, element) => filled(element, { "data-key": name }, []);

function table(headings, rows) {
  const line = (tag, cells) => html("tr", {}, ...cells.map((cell) => html(tag, {}, cell)));
  return html("table", {}, line("th", headings), ...rows.map((cells) => line("td", cells)));
}

// Tab selects a command, so that it can be copied without a mouse.
addEventListener("focusin", ({ target }) => {
  if (target.matches(".command")) getSelection().selectAllChildren(target);
});
