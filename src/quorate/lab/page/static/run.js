// A run: what a run file says, put in the order in which a viewer needs it.

const SHOWN = new Set([
  "REQUEST",
  "PRE-PREPARE",
  "PREPARE",
  "COMMIT",
  "REPLY",
  "CHECKPOINT",
  "VIEW-CHANGE",
  "NEW-VIEW",
  "GARBAGE",
]);
const VOTES = { "PRE-PREPARE": "prepare", PREPARE: "prepare", COMMIT: "commit" };
const PHASES = { REQUEST: "request", "PRE-PREPARE": "propose", PREPARE: "prepare", COMMIT: "commit", REPLY: "reply" };

export function parseLines(text) {
  return text
    .split("\n")
    .filter(Boolean)
    .map((line) => JSON.parse(line));
}

export class Run {
  constructor([header, ...events]) {
    if (header?.k !== "run" || header.v !== 1) throw new Error("This is no run file of version 1.");
    Object.assign(this, {
      header,
      n: header.n,
      f: header.f,
      quorum: header.quorum,
      weak: header.weak,
      answers: header.answers ?? header.weak,
      flights: [],
      steps: [],
      deeds: [],
      says: [],
      verdicts: [],
      refusals: [],
      views: [],
      checkpoints: new Set(),
      elections: new Map(),
      slots: new Map(),
      stories: new Map(),
      labels: new Map(),
      names: new Map(),
    });
    this.events = events;
    this.end = events.length ? events[events.length - 1].t : 0;
    this.typical = this.typicalFlight();
    this.nameRequests();
    this.sort();
    this.flights.sort((a, b) => a.t - b.t);
    this.chooseStories();
    this.countVotes();
    this.compareAnswers();
    this.keepLogs();
    this.flights = this.flights.filter((flight) => !this.isOldNews(flight));
    this.start = this.flights.find((flight) => flight.m === "REQUEST")?.t ?? this.flights[0]?.t ?? 0;
    this.flights = this.flights.filter((flight) => flight.t >= this.start);
    const nodes = new Set(this.flights.flatMap(({ from, to }) => [from, to]));
    this.clients = [...nodes].filter((node) => node >= this.n).sort((a, b) => a - b);
    this.milestones = this.steps.filter((step) => step.e === "entered-view" || step.e === "stable"); // they concern everybody
  }

  typicalFlight() {
    const taken = this.events.filter((event) => event.at?.length).map((event) => event.at[0] - event.t);
    return taken.sort((a, b) => a - b)[taken.length >> 1] || 1000;
  }

  // ------------------------------------------------------------------------------------------------ names

  // Requests are called by their client's letter and a number: A1 is the first request of client A.
  nameRequests() {
    const counts = new Map();
    for (const event of this.events) {
      for (const request of event.k === "msg" && event.r && !event.opens ? event.r : []) {
        const [client, session] = request.split(".");
        if (this.names.has(request) || session === "0") continue;
        counts.set(client, (counts.get(client) ?? 0) + 1);
        this.names.set(request, session ? letter(Number(client) - this.n) + counts.get(client) : request);
      }
    }
  }

  // What the requests of a proposal are called together, for example "A1 B1".
  labelOf(requests, more = 0) {
    if (!requests) return "?";
    const known = requests.filter((request) => this.names.has(request)).map((request) => this.names.get(request));
    if (!known.length) return requests.length ? "opening" : "nothing";
    return known.length + more > 3 ? `${known.length + more} requests` : known.join(" ");
  }

  // ------------------------------------------------------------------------------------------------- order

  sort() {
    const seen = new Set();
    for (const event of this.events) {
      if (event.k === "msg") this.addMessage(event, seen);
      else if (event.k === "step") this.addStep(event);
      else if (event.k === "do") this.deeds.push(event);
      else if (event.k === "say") this.says.push(event);
      else if (event.k === "verdict") this.verdicts.push(event);
    }
  }

  addMessage(event, seen) {
    const isRelay = event.m === "REQUEST" && event.from < this.n;
    if (!SHOWN.has(event.m) || event.opens || isRelay) return;
    if (event.m === "REPLY" && !this.names.has(event.r[0])) return;
    const key = [event.m, event.from, event.to, event.v, event.m === "REPLY" ? "" : event.n, event.d, event.r].join(
      "|",
    );
    if (seen.has(key)) return; // it is sent again
    seen.add(key);
    if (event.m === "CHECKPOINT") this.checkpoints.add(event.n);
    const flight = { ...event, id: this.flights.length, arrival: event.at?.[0] ?? null, story: 0 };
    if (event.at === null) {
      // Nobody knows when a client of a live cluster sends or gets something. It is drawn as if it had taken as long as others.
      flight.isGuessed = true;
      flight.t -= event.m === "REQUEST" ? this.typical : 0;
      flight.arrival = flight.t + this.typical;
    }
    if (event.m === "VIEW-CHANGE" && !this.elections.has(event.v)) this.elections.set(event.v, event.t);
    if (event.m === "PRE-PREPARE") this.labels.set(event.d, this.labelOf(event.r, event.more));
    if (event.n !== undefined && event.m !== "CHECKPOINT") {
      const slot = this.slotOf(event.v, event.n);
      slot.times[PHASES[event.m]] ??= event.t;
      slot.end = Math.max(slot.end, flight.arrival ?? event.t);
      if (event.m === "PRE-PREPARE" && event.r) slot.requests = event.r.length ? event.r : slot.requests;
      if (!this.stories.has(event.n)) this.stories.set(event.n, []);
      if (!this.stories.get(event.n).includes(event.d)) this.stories.get(event.n).push(event.d);
    }
    this.flights.push(flight);
  }

  addStep(event) {
    this.steps.push(event);
    if (event.e === "refused") this.refusals.push(event);
    if (event.e === "entered-view") this.views.push(event);
    if (event.e === "executed") {
      const slot = this.slotOf(null, event.sequence_number);
      slot.executed ??= event.digest;
      slot.executedAt ??= event.t;
    }
  }

  slotOf(view, number) {
    const key = view === null ? `${number}` : `${view}:${number}`;
    if (!this.slots.has(key)) {
      this.slots.set(key, { view, number, times: {}, end: 0, requests: [], votes: new Map(), steps: new Map() });
    }
    return this.slots.get(key);
  }

  // The first story about a number is what was decided in the end, or else what was heard first. Any other is a rival.
  chooseStories() {
    for (const [number, digests] of this.stories) {
      const decided = this.slots.get(`${number}`)?.executed;
      if (decided) digests.sort((a, b) => (b === decided) - (a === decided));
      const labels = new Set();
      for (const digest of digests) {
        const label = this.labels.get(digest);
        if (label && labels.has(label)) this.labels.set(digest, `${label}, later`); // the same requests at another time
        labels.add(label);
      }
    }
    for (const flight of this.flights) {
      if (flight.m in VOTES) flight.story = this.storyOf(flight.n, flight.d);
    }
    const slots = [...this.slots.values()].filter((slot) => slot.view !== null);
    // A request may be proposed again by the next leader: it was asked for before the first time, and done after the last.
    const proposed = slots
      .filter((slot) => slot.times.propose !== undefined)
      .sort((a, b) => a.times.propose - b.times.propose);
    const pairs = proposed.flatMap((slot) => slot.requests.map((request) => [request, slot]));
    const last = new Map(pairs),
      first = new Map(pairs.reverse());
    for (const flight of this.flights) {
      if (flight.m !== "REQUEST" && flight.m !== "REPLY") continue;
      const slot = (flight.m === "REQUEST" ? first : last).get(flight.r[0]);
      if (!slot) continue;
      if (flight.m === "REPLY") this.answer(slot, flight);
      const phase = PHASES[flight.m];
      if (phase === "request") slot.times.request = Math.min(slot.times.request ?? flight.t, flight.t);
      else slot.times.reply ??= flight.t;
      const isLate = flight.m === "REPLY" && slot.answers.get(flight.to).length > this.quorum;
      if (!isLate) slot.end = Math.max(slot.end, flight.arrival ?? flight.t);
    }
    this.rounds = slots
      .filter((slot) => slot.times.propose !== undefined && this.isOfClients(slot))
      .filter((slot) => !this.isOldNews({ m: "PRE-PREPARE", t: slot.times.propose, v: slot.view, n: slot.number }))
      .sort((a, b) => a.times.propose - b.times.propose);
  }

  // What a client was answered. Answers that differ from most others are a rival story.
  answer(slot, flight) {
    slot.answers ??= new Map();
    const answers = slot.answers.get(flight.to) ?? [];
    slot.answers.set(flight.to, [...answers, flight]);
  }

  compareAnswers() {
    for (const slot of this.slots.values()) {
      const { answers, votes } = slot;
      for (const [client, flights] of answers ?? []) {
        const count = (digest) => flights.filter((flight) => flight.d === digest).length;
        const most = flights.map((flight) => flight.d).sort((a, b) => count(b) - count(a))[0];
        const arrived = [];
        for (const flight of flights) {
          flight.story = flight.d === most ? 0 : 1;
          if (flight.arrival !== null)
            arrived.push({ t: flight.arrival, from: flight.from, digest: flight.d, story: flight.story });
        }
        votes.set(
          `reply ${client}`,
          arrived.sort((a, b) => a.t - b.t),
        );
        const enough = arrived.filter((vote) => vote.story === 0)[this.answers - 1];
        if (enough) slot.answered = Math.max(slot.answered ?? 0, enough.t);
      }
    }
  }

  // A new leader begins with all numbers since the last checkpoint. Most of them are done already.
  isOldNews({ m, t, v, n }) {
    return v > 0 && m in VOTES && this.slots.get(`${n}`)?.executedAt < t;
  }

  isOfClients({ requests }) {
    return !requests.length || requests.some((request) => this.names.has(request));
  }

  storyOf(number, digest) {
    return Math.max(0, this.stories.get(number)?.indexOf(digest) ?? 0);
  }

  // Who has heard whom: for each number and each replica the votes, in the order in which they came.
  countVotes() {
    for (const flight of this.flights) {
      const kind = VOTES[flight.m];
      if (!kind) continue;
      const slot = this.slotOf(flight.v, flight.n);
      const voter = flight.as ?? flight.from;
      if (voter === flight.from) this.hear(slot, kind, voter, voter, flight.t, flight.d);
      if (flight.arrival !== null) this.hear(slot, kind, flight.to, voter, flight.arrival, flight.d);
    }
    for (const step of this.steps) {
      if (step.e !== "prepared" && step.e !== "committed") continue;
      this.slotOf(step.view, step.sequence_number).steps.set(`${step.e} ${step.by}`, step.t);
    }
    for (const slot of this.slots.values()) {
      for (const votes of slot.votes.values()) votes.sort((a, b) => a.t - b.t);
    }
  }

  hear(slot, kind, by, from, t, digest) {
    const key = `${kind} ${by}`;
    if (!slot.votes.has(key)) slot.votes.set(key, []);
    const votes = slot.votes.get(key);
    if (votes.some((vote) => vote.from === from && vote.digest === digest)) return;
    votes.push({ t, from, digest, story: this.storyOf(slot.number, digest) });
  }

  // --------------------------------------------------------------------------------------- how it is at a time

  // The view that most replicas are in, and who leads it.
  viewAt(now) {
    const views = Array(this.n).fill(0);
    for (const { t, by, view } of this.views) if (t <= now) views[by] = Math.max(views[by], view);
    return views.sort((a, b) => b - a)[this.weak - 1];
  }

  leaderAt(now) {
    return this.viewAt(now) % this.n;
  }

  // Whether a replica or a client lies, is dead, cut off or stands still; null if all is well.
  troubleOf(node, now) {
    const mine = this.deeds.filter(
      (deed) =>
        deed.t <= now &&
        !(deed.until <= now) &&
        (deed.who === node || deed.links?.every((link) => link.includes(node))),
    );
    return ["kill", "lie", "cut", "pause"].map((what) => mine.find((deed) => deed.what === what)).find(Boolean) ?? null;
  }

  // What each replica has done, in order: when, under which number, and what it is called.
  keepLogs() {
    this.logs = Array.from({ length: this.n }, () => []);
    const done = this.logs.map(() => new Set()),
      known = new Map();
    const add = (replica, step, t) => {
      if (done[replica].has(step.sequence_number)) return;
      done[replica].add(step.sequence_number);
      if (!step.r?.length) return;
      const label = this.labelOf(step.r, step.more),
        story = this.storyOf(step.sequence_number, step.digest);
      this.logs[replica].push({ t, number: step.sequence_number, label, story });
    };
    for (const step of this.steps) {
      if (step.e === "executed") {
        if (!known.has(step.sequence_number)) known.set(step.sequence_number, step);
        add(step.by, step, step.t);
      } else if (step.e === "state-fetched") {
        for (const [number, other] of known) if (number <= step.sequence_number) add(step.by, other, step.t);
      }
    }
  }

  // The last things that a replica has done until now, at most so many.
  logOf(replica, now, most = 5) {
    const log = this.logs[replica];
    let low = 0,
      high = log.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (log[middle].t <= now) low = middle + 1;
      else high = middle;
    }
    return log.slice(Math.max(0, low - most), low);
  }
}

export function letter(place) {
  return place < 26 ? String.fromCharCode(65 + place) : `C${place}`;
}
