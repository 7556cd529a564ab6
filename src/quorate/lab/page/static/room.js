// Gives each label of the figure a place of its own: none covers another, and none is cut by an edge.

const GAP = 2;
const pen = document.createElement("canvas").getContext("2d");
const widths = new Map();

export class Room {
  constructor(width, height) {
    Object.assign(this, { width, height, taken: [] });
  }

  // Keeps labels away from a mark that stands here in any case.
  block(x, y, size) {
    this.taken.push({ x: x - size / 2, y: y - size / 2, right: x + size / 2, bottom: y + size / 2 });
  }

  // The first free one of these places, each [left, top]. A label may move by `slack` to stay inside. Null: none is free.
  take(width, height, places, slack = 0) {
    for (const [wanted, y] of places) {
      const x = Math.max(1, Math.min(this.width - width - 1, wanted));
      const box = { x, y, right: x + width, bottom: y + height };
      if (Math.abs(x - wanted) > slack || box.right > this.width || y < 0 || box.bottom > this.height) continue;
      if (this.taken.some((other) => meet(box, other))) continue;
      this.taken.push(box);
      return box;
    }
    return null;
  }
}

function meet(a, b) {
  return a.x < b.right + GAP && b.x < a.right + GAP && a.y < b.bottom && b.y < a.bottom;
}

// How wide a bold text of this size is in the figure's font.
export function widthOf(text, size) {
  const key = `${size} ${text}`;
  if (!widths.has(key)) {
    if (widths.size > 5000) widths.clear();
    pen.font = `600 ${size}px system-ui, "DejaVu Sans", sans-serif`;
    widths.set(key, Math.ceil(pen.measureText(text).width));
  }
  return widths.get(key);
}
