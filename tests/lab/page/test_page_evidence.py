"""The lab page offers as evidence only what the liar has done, and does not take its own blindness for a fact."""

from __future__ import annotations

import re

import pytest

from quorate.lab.page.experiment import Experiment, Injection, run_experiment
from quorate.lab.page.lies import describe_lies
from quorate.lab.page.routes import routes_of
from support.page.browsing import browsing, open_at, serving
from support.samples import long_except

LIES = {lie["name"]: lie for lie in describe_lies()}
OF_REPLICAS = [name for name, lie in LIES.items() if lie["group"] != "client"]
FIND = """async ([text, accused]) => {
  const { findEvidence } = await import("./evidence.js"), { Run } = await import("./run.js");
  const { parseLines } = await import("./lines.js");
  const { ordinary } = await (await (await import("./api.js")).ask("/about")).json();
  const [header, ...events] = parseLines(text);
  const find = (...more) =>
    findEvidence(new Run([header, ...more, ...events]), { lies: lab.lies, ordinary: new Set(ordinary) })
      .flatMap(({ deed, findings }) => findings.map(({ text }) => [deed.who, text]));
  const all = (who) => [...lab.lies.keys()].filter((name) => (lab.lies.get(name).group === "client") === who > 3);
  return accused ? accused.flatMap((who) => find({ k: "do", t: 40000, what: "lie", who, how: all(who) })) : find();
}"""


@pytest.fixture(scope="module")
def find():
    """Gives who is accused in an experiment, and of what. Nodes in *accused* are said to tell all lies."""
    with serving(routes_of({"kind": "sim"}, {})) as link, browsing() as (page, complaints):
        open_at(page, link, "/tour/9")

        def findings(experiment, accused=None):
            lines = []
            run_experiment(experiment, lines.append)
            return page.evaluate(FIND, [b"".join(lines).decode(), accused])

        yield findings
        assert complaints == []


def test_backing_a_view_change_that_was_sent_again_is_evidence(find):
    deeds = (Injection(40_000, "lie", 3, how="inflate-timeouts"), Injection(60_000, "cut", 2, 300_000))
    [(_, text)] = find(Experiment(end=470_000, deeds=deeds))
    assert "joined the call for view 1" in text


def test_two_proposals_are_evidence_although_a_third_was_lost(find):
    deeds = (Injection(51_432, "cut", 1), Injection(52_213, "lie", 0, how="equivocate"))
    [(_, text), *_] = find(Experiment(clients=2, end=120_000, deeds=deeds))
    assert re.search(r"it told replica [23] “.*” and replica [23] “", text)


def test_a_count_that_is_compared_stays_true_when_the_others_catch_up(find):
    [(_, text)] = find(Experiment(clients=2, end=330_000, deeds=(Injection(44_239, "lie", 1, how="lying-status"),)))
    assert "STATUS messages before all honest replicas together had sent as many" in text


def test_a_checkpoint_that_is_stable_without_a_quorum_of_equal_ones_claims_none(find):
    deeds = tuple(Injection(64_000, "lie", who, how="lying-checkpoint") for who in (2, 3))
    texts = [text for _, text in find(Experiment(end=260_000, deeds=deeds))]
    assert any("Its CHECKPOINT for number 8" in text for text in texts)
    assert not any("quorum" in text for text in texts)


def test_a_time_that_lies_behind_is_evidence(find):
    [(_, text)] = find(Experiment(seed=4, end=90_000, deeds=(Injection(50_000, "lie", 0, how="wrong-time"),)))
    assert "60 s behind" in text


def test_silence_is_evidence_again_once_the_liar_has_caught_up(find):
    deeds = (Injection(30_000, "pause", 2, 50_000), Injection(90_000, "lie", 2, how="mute"))
    [(_, text)] = find(Experiment(end=120_000, deeds=deeds))
    assert "It sent nothing" in text


@pytest.mark.parametrize("what", ["kill", "cut"])
@pytest.mark.parametrize("name", long_except(OF_REPLICAS, ("withhold-new-view", "equivocate")))
def test_a_liar_that_is_away_before_it_can_act_leaves_no_evidence(find, name, what):
    """Each lie has its own scene, so all would be ready for it. Clients can be neither killed nor cut off."""
    scene = LIES[name]["scene"]
    deeds = [Injection(**deed) for deed in scene["deeds"]]
    *_, lie = (deed for deed in deeds if deed.what == "lie")
    # Among seven, the others get through view changes without the liar and a primary that is away.
    replicas = 7 if LIES[name]["group"] == "takes over" and not LIES[name]["needs_recovery"] else scene["replicas"]
    if name == "withhold-new-view":
        deeds = [lie, Injection(lie.at, "kill", 0)]
    away = Injection(lie.at - 3_000, what, lie.who)  # nothing of it is on its way any more when the lie begins
    end = lie.at + (480_000 if name == "withhold-new-view" else 220_000)
    experiment = Experiment(replicas=replicas, end=end, deeds=(away, *deeds), variant=scene["variant"])
    assert [text for who, text in find(experiment) if who == lie.who] == []


@pytest.mark.long
@pytest.mark.parametrize("name", LIES)
def test_a_liar_that_is_not_away_leaves_evidence_in_its_scene(find, name):
    scene = LIES[name]["scene"]
    deeds = tuple(Injection(**deed) for deed in scene["deeds"])
    *_, lie = (deed for deed in deeds if deed.what == "lie")
    # Most show at once. Others depend on chance, so the page too tries several seeds.
    tries = [(1, 60_000), (1, 220_000), *((seed, 800_000) for seed in range(1, 5))]
    runs = (
        Experiment(seed, scene["replicas"], end=lie.at + length, deeds=deeds, variant=scene["variant"])
        for seed, length in tries
    )
    assert any(who == lie.who for run in runs for who, _ in find(run))


INNOCENT = {
    "a primary without a quorum": (Injection(49_000, "pause", 2, 260_000), Injection(49_000, "pause", 3, 260_000)),
    "a backup that calls alone": (Injection(45_000, "cut", 2, 250_000),),
    "a restart": (Injection(70_000, "kill", 2, 150_000),),
    "a short pause of the primary": (Injection(60_000, "pause", 0, 100_000),),
    "a primary that comes back": (Injection(60_000, "cut", 0, 250_000),),
    "a dead next primary": (Injection(50_000, "kill", 1), Injection(60_000, "pause", 0, 300_000)),
    "a recovery": (Injection(30_000, "recover", 2),),
    "a backup that is far behind": (Injection(20_000, "kill", 3, 400_000),),
}


@pytest.mark.parametrize("name", long_except(INNOCENT, ("a primary without a quorum",)))
def test_what_faults_do_to_honest_nodes_is_no_evidence(find, name):
    end = 290_000 if name == "a primary without a quorum" else 600_000
    assert find(Experiment(end=end, deeds=INNOCENT[name]), [0, 1, 2, 3, 5]) == []


def test_no_hint_says_that_a_lie_cannot_show_otherwise():
    hints = {lie["occasion"] for lie in LIES.values()} - {""}
    assert [hint for hint in hints if not hint.startswith("Hint: ") or re.search(r"\b(only|needs)\b", hint)] == []
