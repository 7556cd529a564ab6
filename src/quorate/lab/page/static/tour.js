// The tour: nine stops. Each is an experiment, a part of it that is played, and at most two short sentences.

// A part of a round, from one phase up to another one, or up to the answer.
const phase =
  (round, from, until = "answer") =>
  (run) => {
    const { times, answered, end } = run.rounds[round];
    return [
      times[from] - 10,
      until === "answer" ? (answered ?? end) + 500 : times[until] + (until === "commit" ? 120 : -20),
    ];
  };
const one = { replicas: 4, seed: 1, clients: 1, deeds: [] };
const two = { replicas: 4, seed: 1, clients: 2, deeds: [] };

export const STOPS = [
  {
    title: "One of four lies to you",
    text: "Four computers, the replicas, keep the same list for you. One lies. So you trust an answer only if two replicas give it.",
    experiment: { ...one, seed: 8, deeds: [{ what: "lie", who: 3, at: 1000, how: "wrong-replies" }] },
    part: phase(1, "reply"),
  },
  {
    title: "A request gets a number",
    text: "All replicas must execute requests in the same order. So one of them leads: it gives your request, A2, the next number.",
    experiment: one,
    part: phase(1, "request", "prepare"),
  },
  {
    title: "Prepare: what did you hear?",
    text: "The leader may lie, so the replicas tell each other what it proposed. Each dot is a vote. Only one proposal can get three.",
    experiment: one,
    part: phase(1, "propose", "commit"),
  },
  {
    title: "Commit: now it is certain",
    text: "A replica that has three matching votes sends “commit”. After three commits, even a new leader cannot change the order. The replicas execute and answer.",
    experiment: one,
    part: phase(1, "prepare"),
  },
  {
    title: "The leader tells two stories",
    text: "The leader tells replica 1 “A4, then B4”, and the others “B4, then A4”. They compare. Only one story can get three votes.",
    experiment: { ...two, deeds: [{ what: "lie", who: 0, at: 60000, how: "equivocate" }] },
    part: phase(3, "request"),
  },
  {
    title: "The others choose the next leader",
    text: "The leader falls silent. The others wait, lose patience, and replica 1 takes over. Nothing that was certain is lost.",
    experiment: { ...one, deeds: [{ what: "lie", who: 0, at: 60000, how: "mute" }] },
    part: (run) =>
      phase(
        run.rounds.findIndex((slot) => slot.view > 0),
        "request",
      )(run),
  },
  {
    title: "Checkpoint: compare and forget",
    text: "After every eighth number the replicas compare fingerprints of their lists. When three fingerprints match, they can delete their old messages.",
    experiment: one,
    part: (run) => {
      const stable = run.steps.find((step) => step.e === "stable");
      return [stable.t - 3100, stable.t + 1100];
    },
  },
  {
    title: "Two liars: now you break it",
    text: "Four replicas survive one liar. Let a second one join, and two honest replicas will do different things.",
    experiment: { ...two, deeds: [{ what: "lie", who: 0, at: 60000, how: "collude" }] },
    part: (run) =>
      run.verdicts.length ? [run.rounds[3].times.request, run.verdicts[0].t + 1500] : phase(3, "request")(run),
    more: { text: "Let replica 3 lie, too", deed: { what: "lie", who: 3, at: 60000, how: "collude" } },
  },
  {
    title: "The Byzantine generals",
    text: "Can loyal generals agree although there are traitors among them? That was the question in 1982. Click on a general to change his side.",
    generals: true,
  },
];
