// Shows the protocol's page, whose text is Markdown: headings, paragraphs, lists and tables. A rule's id is its address.

import { readRules } from "./api.js";

const article = document.querySelector("article");

function add(parent, name, text) {
  const element = document.createElement(name);
  if (text !== undefined) write(element, text);
  parent.append(element);
  return element;
}

// `code`, *words* and [links](to): links lead to files of the repository, so only their words are shown.
function write(element, text) {
  const plain = text.replace(/\[([^\]]+)\]\([^)]+\)/g, "$1");
  for (const [place, part] of plain.split(/`([^`]+)`/).entries()) {
    if (place % 2) element.append(Object.assign(document.createElement("code"), { textContent: part }));
    else element.append(part.replace(/\*+/g, ""));
  }
}

function addItem(text) {
  const list = article.querySelector(":scope > ul:last-child") ?? add(article, "ul");
  const item = add(list, "li", text);
  const [, rule] = text.match(/^\*\*([A-Z]+-\w+)\./) ?? [];
  if (rule) item.id = rule;
}

function show(text) {
  let table = null;
  for (const block of text.split(/\n(?=#|\||- )|\n\n+/)) {
    const line = block.replace(/\n/g, " ").trim();
    if (line.startsWith("|")) {
      const cells = line
        .slice(1, -1)
        .split(/ ?\| ?/)
        .map((cell) => cell.trim());
      if (/^-+$/.test(cells[0])) continue;
      const isHead = !table;
      table ??= add(add(article, "div"), "table");
      const row = add(table, "tr");
      for (const cell of cells) add(row, isHead ? "th" : "td", cell);
      continue;
    }
    table = null;
    const [, marks, title] = line.match(/^(#+) (.*)/) ?? [];
    if (marks) add(article, `h${marks.length}`, title);
    else if (line.startsWith("- ")) addItem(line.slice(2));
    else if (line) add(article, "p", line);
  }
}

const rules = await readRules();
if (rules) show(rules);
else add(article, "p", "The page with the rules is not installed. It is docs/internals/protocol.md in the repository.");
document.getElementById(location.hash.slice(1))?.scrollIntoView({ block: "center" });
document.getElementById(location.hash.slice(1))?.classList.add("meant");
document.body.dataset.ready = "yes";
