// Makes and changes elements. Text always stays text.

export const $ = (id) => document.getElementById(id);

export function element(name, properties = {}, ...children) {
  const made = Object.assign(document.createElement(name), properties);
  made.append(...children);
  return made;
}

export function button(text, act, properties = {}) {
  return element("button", { type: "button", onclick: act, ...properties }, text);
}

// An element of a drawing.
export function shape(name, attributes = {}, ...children) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", name);
  set(made, attributes);
  made.append(...children);
  return made;
}

export function set(target, attributes) {
  for (const [key, value] of Object.entries(attributes))
    target.setAttribute(key, typeof value === "number" ? Math.round(value * 10) / 10 : value);
}

// Screen readers repeat a text whenever it is written, so an equal one is not written again.
export function put(target, text) {
  if (target.textContent !== text) target.textContent = text;
}

// Gives a part of the page new content. If the focus was in it, it goes to the control in the same place.
export function refill(parent, ...children) {
  const controls = () => [...parent.querySelectorAll("a, button, select, input")];
  const place = controls().indexOf(document.activeElement);
  parent.replaceChildren(...children);
  if (place >= 0) (controls()[place] ?? controls().pop() ?? parent).focus({ preventScroll: true });
}

// Refills only if what is shown has changed, which `about` tells.
export function refresh(parent, about, build) {
  const key = JSON.stringify(about);
  if (parent.dataset.key === key) return;
  parent.dataset.key = key;
  refill(parent, ...build());
}
