// Numbers the requests of each client in the order in which they are first seen. The episodes of a live cluster share one
// numbering, so two requests never have the same name.

const KEPT = 100000;

export class Numbering {
  constructor() {
    this.numbers = new Map();
    this.counts = new Map();
  }

  of(client, request) {
    if (!this.numbers.has(request)) {
      this.counts.set(client, (this.counts.get(client) ?? 0) + 1);
      this.numbers.set(request, this.counts.get(client));
      if (this.numbers.size > KEPT) this.numbers.delete(this.numbers.keys().next().value);
    }
    return this.numbers.get(request);
  }
}
