// A run: what a run file says, put in the order in which a viewer needs it.

import { findAnswers, findFalseRead } from "./answers.js";
import { withCode } from "./codes.js";
import { readDeeds } from "./deeds.js";
import { findSplit, keepLogs } from "./logs.js";
import { Numbering } from "./numbering.js";
import { colourReads } from "./reads.js";
import { findRounds } from "./rounds.js";
import { storyAmong } from "./stories.js";
import { Views } from "./views.js";
import { countVotes } from "./votes.js";

const VOTES = ["PRE-PREPARE", "PREPARE", "COMMIT"];
const READS = ["READ", "READ-REPLY"];
const SHOWN = new Set([...VOTES, ...READS, "REQUEST", "REPLY", "CHECKPOINT", "VIEW-CHANGE", "NEW-VIEW", "GARBAGE"]);

// A message that is refused for such a reason arrives, but the rules never hear of it.
export const isTurnedAway = ({ code }) => code === "not-authentic" || code === "wrong-sender";

export class Run {
  constructor([header, ...lines], numbering = new Numbering()) {
    if (header?.k !== "run" || header.v !== 1) throw new Error("This is no run file of version 1.");
    const events = lines.map(withCode);
    const { n, f, quorum, weak, answers = weak } = header;
    Object.assign(this, { header, events, n, f, quorum, weak, answers });
    const ofKind = (kind) => events.filter(({ k }) => k === kind);
    this.end = events.at(-1)?.t ?? 0;
    this.deeds = readDeeds(events);
    this.says = ofKind("say");
    this.progress = events.filter(({ before }) => before !== undefined);
    this.verdicts = ofKind("verdict");
    this.liars = new Set(this.deeds.filter(({ what, who }) => what === "lie" && who < n).map(({ who }) => who));
    this.isSafe = this.deeds.every(({ t }) => this.liarsAt(t).length <= f); // PBFT's guarantees hold for all of this run
    this.steps = this.readSteps(ofKind("step"));
    this.views = new Views(this);
    this.messages = this.readMessages(ofKind("msg"));
    this.markRefusedNewViews();
    this.nameRequests(numbering);
    this.flights = this.chooseFlights();
    this.tellStories();

    this.slots = new Map(); // by "view:number"
    this.viewChanges = new Map(); // by view
    this.checkpoints = new Map(); // by sequence number
    this.rounds = findRounds(this);
    this.accepted = findAnswers(this);
    this.falseRead = this.isSafe ? null : findFalseRead(this);
    countVotes(this);
    colourReads(this);
    this.split = findSplit(this);
    this.logs = keepLogs(this);

    this.start =
      (header.source === "sim" && this.flights.find(({ m }) => m === "REQUEST")?.t) || (this.flights[0]?.t ?? 0);
    const isOld = ({ m, v, n }) => VOTES.includes(m) && this.slots.get(`${v}:${n}`)?.isOld;
    this.flights = this.flights.filter((flight) => flight.t >= this.start && !isOld(flight));
    this.bendFlights();
    const nodes = new Set(this.flights.flatMap(({ from, to }) => [from, to]));
    this.clients = [...nodes].filter((node) => node >= n).sort((a, b) => a - b);
  }

  // --------------------------------------------------------------------------------------------------- messages

  // A run file notes that a message is not authentic when it arrives. Its receiver finds that out later, or never.
  readSteps(lines) {
    return lines
      .map((step) => (isTurnedAway(step) ? { ...step, t: this.readAt(step.by, step.t) } : step))
      .filter(({ t }) => t !== null && t <= this.end)
      .map((step) => ({ ...step, isHonest: this.isHonest(step.by, step.t) }))
      .sort((a, b) => a.t - b.t);
  }

  readMessages(lines) {
    const taken = lines.filter(({ at }) => at?.length).map(({ t, at }) => at[0] - t);
    const typical = taken.sort((a, b) => a - b)[taken.length >> 1] || 1000;
    const forged = new Map(
      this.events.filter(isTurnedAway).map(({ t, sender, by, type, code }) => [[t, sender, by, type].join(), code]),
    );
    const messages = lines.map((line, id) => {
      // Nobody knows when a client of a live cluster sends or gets something. It is drawn as if it took as long as others.
      const isGuessed = line.at === null;
      const t = isGuessed && line.m === "REQUEST" ? line.t - typical : line.t;
      const arrival = isGuessed ? t + typical : (line.at[0] ?? null);
      const flaw = forged.get([arrival, line.from, line.to, line.m].join());
      const isForged = flaw !== undefined;
      return { ...line, id, t, arrival, isGuessed, isForged, flaw, isHonest: this.isHonest(line.from, t), story: 0 };
    });
    return messages.sort((a, b) => a.t - b.t);
  }

  // A wrong NEW-VIEW and a correct one can look alike in a run file. The receiver's refusal tells them apart.
  markRefusedNewViews() {
    const lies = this.messages.filter(({ m, isHonest, arrival }) => m === "NEW-VIEW" && !isHonest && arrival !== null);
    for (const { e, t, by, sender, type, code } of this.steps) {
      if (e !== "refused" || type !== "NewView" || code === "past-view") continue;
      const readAt = ({ arrival }) => this.readAt(by, arrival) ?? -Infinity;
      const [meant] = lies
        .filter((each) => each.from === sender && each.to === by && each.arrival <= t && !each.isRefused)
        .sort((a, b) => readAt(b) - readAt(a));
      if (meant) Object.assign(meant, { isRefused: true, refusedAt: t });
    }
  }

  // When a node reads what arrives at this time: at once, or after its pause. Null: it is dead, or dies before that.
  readAt(node, arrival) {
    if (this.deedAt(node, "kill", arrival)) return null;
    const pause = this.deedAt(node, "pause", arrival);
    if (!pause) return arrival;
    const until = pause.until ?? Infinity;
    const dies = this.deeds.some(({ what, who, t }) => what === "kill" && who === node && t > arrival && t <= until);
    return dies || until === Infinity ? null : this.readAt(node, until);
  }

  // Whether a message has turned out to be in vain by now: it found its receiver dead, was not authentic, or was refused.
  isInVain({ to, arrival, isForged, refusedAt }, now = Infinity) {
    if (arrival === null || arrival > now) return false;
    if (this.deedAt(to, "kill", arrival) || refusedAt <= now) return true;
    const read = isForged ? this.readAt(to, arrival) : null;
    return read !== null && read <= now;
  }

  // The messages that are drawn. One that is sent again is drawn again only if it fares differently.
  chooseFlights() {
    const hasArrived = new Map();
    return this.messages.filter((message) => {
      const { m, from, to, as, v, n, d, r, opens, arrival } = message;
      if (!SHOWN.has(m) || opens || (m === "REQUEST" && from < this.n)) return false;
      // Reads have no names by which to know a repeated one. Those of a lying client are left out: it may send thousands.
      if (READS.includes(m)) return this.isHonest(Math.max(from, to), message.t);
      if (m === "REPLY" && !this.names.has(r[0])) return false;
      const key = [m, from, to, as, v, n, d, r, this.isInVain(message)].join("|");
      if (hasArrived.get(key) || (hasArrived.has(key) && arrival === null)) return false;
      hasArrived.set(key, arrival !== null);
      return true;
    });
  }

  // Votes that leave together for the same receiver would share one line. Each further one is bent more.
  bendFlights() {
    const counts = new Map();
    for (const flight of this.flights.filter(({ m }) => VOTES.includes(m))) {
      const key = [flight.t, flight.from, flight.to, flight.n].join();
      flight.bend = counts.get(key) ?? 0;
      counts.set(key, flight.bend + 1);
    }
  }

  // ------------------------------------------------------------------------------------------------------ names

  // Requests are called by their client's letter and a number: A1 is the first request of client A.
  nameRequests(numbering) {
    this.names = new Map();
    this.asked = new Map(); // when its client sent each request for the first time
    for (const { m, t, from, r, opens, isHonest } of this.messages) {
      if (m === "REPLY" && !isHonest) continue; // it may answer what nobody has asked
      for (const request of r && !opens ? r : []) {
        const [client, session] = request.split(".");
        if (m === "REQUEST" && from === Number(client) && !this.asked.has(request)) this.asked.set(request, t);
        if (this.names.has(request) || session === "0") continue;
        this.names.set(request, session ? letter(Number(client) - this.n) + numbering.of(client, request) : request);
      }
    }
  }

  // What the requests of a proposal are called together, for example "A1 B1".
  labelOf(requests, more = 0) {
    const known = requests.filter((request) => this.names.has(request)).map((request) => this.names.get(request));
    if (!known.length && requests.some((request) => this.isRecovery(request))) return "recovery";
    if (!known.length) return requests.length ? "new session" : "no request";
    return more || known.length > 4 ? `${known.length + more} requests` : known.join(" ");
  }

  // A replica that recovers sends a request under its own key, which is no client's.
  isRecovery(request) {
    const isOfClient = !(Number(request.split(".")[0]) >= this.n + this.header.clients?.length);
    return !isOfClient && this.deeds.some(({ what }) => what === "recover");
  }

  labelOfDigest(digest) {
    return this.labels.get(digest) ?? (digest === "null" ? "no request" : `digest ${digest}`);
  }

  // The first story about a number is what was executed in the end, or else what was heard first. Any other is a rival.
  tellStories() {
    this.decided = new Map();
    for (const { e, t, sequence_number: number, digest, isHonest } of this.steps)
      if (e === "executed" && isHonest && !this.decided.has(number)) this.decided.set(number, { t, digest });
    this.stories = new Map([...this.decided].map(([number, { digest }]) => [number, [digest]]));
    this.batches = new Map();
    this.labels = new Map();
    const votes = this.flights.filter(({ m }) => VOTES.includes(m)),
      checked = new Set(); // a liar's batch may not be that of its digest, but one that an honest backup voted for is
    for (const { m, n, d, r, more, isHonest } of votes) {
      if (m === "PREPARE" && isHonest && this.batches.has(d)) checked.add(d);
      if (m === "PRE-PREPARE" && r && !checked.has(d)) {
        this.batches.set(d, r);
        this.labels.set(d, this.labelOf(r, more));
      }
    }
    // Proposals get their colours before digests that a voter has made up.
    for (const { n, d } of votes.filter(({ m }) => m === "PRE-PREPARE")) this.storyOf(n, d);
    for (const flight of votes) flight.story = this.storyOf(flight.n, flight.d);
    for (const digests of this.stories.values()) this.tellApart(digests);
  }

  // Rival proposals may have the same requests, and differ in their time of day.
  tellApart(digests) {
    const taken = new Set();
    for (const digest of digests.filter((each) => this.labels.has(each))) {
      while (taken.has(this.labels.get(digest))) this.labels.set(digest, `${this.labels.get(digest)}′`);
      taken.add(this.labels.get(digest));
    }
  }

  storyOf(number, digest) {
    if (!this.stories.has(number)) this.stories.set(number, []);
    return storyAmong(this.stories.get(number), digest);
  }

  // ---------------------------------------------------------------------------------------- how it is at a time

  deedAt(node, what, now) {
    return this.deeds.find(
      (deed) => deed.what === what && deed.t <= now && !(deed.until <= now) && this.victimOf(deed) === node,
    );
  }

  // A cut has a victim only if one replica loses all its links to the others, in both directions.
  victimOf({ who, links }) {
    const isCutOff = (node) =>
      links.every((link) => link.includes(node)) &&
      links.filter((link) => Math.max(...link) < this.n).length === 2 * (this.n - 1);
    return who ?? links?.[0]?.find(isCutOff);
  }

  isHonest(node, now) {
    return !this.deedAt(node, "lie", now);
  }

  // Whether a replica or a client is dead, lies, is cut off, stands still or recovers: all of these that hold.
  troublesOf(node, now) {
    return ["kill", "lie", "cut", "pause", "recover"].filter((what) => this.deedAt(node, what, now));
  }

  // The replicas of a live cluster that run, and report nothing. Nobody knows whether they are faulty.
  unobservedAt(now) {
    return [...Array(this.n).keys()].filter((node) => this.deedAt(node, "unobserved", now));
  }

  // A replica of a live cluster that has stopped lying may have spoilt its own state, so it stays faulty until it dies.
  hasLied(node, now) {
    const own = this.deeds.filter(({ who, t }) => who === node && t <= now);
    const died = own.findLast(({ what }) => what === "kill" || what === "unobserved");
    const hasStopped = own.some(({ what, t, until }) => what === "lie" && until <= now && !(t <= died?.t));
    return this.header.source === "live" && (hasStopped || (!died && (this.header.lied?.includes(node) ?? false)));
  }

  faultyAt(now) {
    return [...Array(this.n).keys()].filter((node) => this.troublesOf(node, now).length || this.hasLied(node, now));
  }

  // A liar counts until it has recovered, since what it said before is believed for so long.
  liarsAt(now) {
    return [...this.liars].filter((node) => !this.isHonest(node, now) || this.deedAt(node, "recover", now)?.isOfLiar);
  }

  // How much time really passed between two moments with nothing drawn between them. Null: nobody knows.
  timeBetween(from, until) {
    if (!this.header.isInPhases) return until - from;
    const drawn = [...this.flights, ...this.events.filter(({ k, e }) => k === "do" || k === "over" || e === "view-change")];
    const last = drawn.reduce((most, { t, real, took }) => (t <= from ? Math.max(most, real + (took ?? 0)) : most), 0);
    const next = drawn.reduce((least, { t, real }) => (t >= until ? Math.min(least, real) : least), Infinity);
    return next > last && next < Infinity ? next - last : null;
  }

  roundAt(now) {
    return this.rounds.findLast(({ times }) => times.propose <= now) ?? null;
  }

  // The last things that a replica has executed until now, at most so many.
  logOf(replica, now, most = 5) {
    const log = this.logs[replica];
    const end = log.findLastIndex(({ t }) => t <= now) + 1;
    return log.slice(Math.max(0, end - most), end);
  }
}

export function letter(place) {
  return place >= 0 && place < 26 ? String.fromCharCode(65 + place) : `C${place}`;
}
