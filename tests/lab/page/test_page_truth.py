"""The lab page draws and says only what happened: in the tour, for every lie, and in random experiments."""

from __future__ import annotations

import json
from random import Random

import pytest
from msgspec.structs import replace

from quorate.lab.adversary.registry import CLIENT_STRATEGIES, REPLICA_STRATEGIES
from quorate.lab.page.experiment import Experiment, Injection, Stage, plan_of, record, run_experiment
from quorate.lab.page.lies import describe_lies
from quorate.lab.page.live_recorder import LiveRecorder
from quorate.lab.page.routes import routes_of
from quorate.lab.sim.plan import Takeover
from support.page.browsing import NARROW, WIDE, browsing, open_at, serving, text_of
from support.page.live_judge import LOOK_LIVE, LiveJudge
from support.page.live_script import SECOND, Script
from support.page.page_judge import LOOK, Judge
from support.samples import long_except

LIES = {lie["name"]: lie for lie in describe_lies()}
STAGED = list(LIES)
MOMENTS = 8
PLAY = """async (text) => {
  const { findEvidence } = await import("./evidence.js"), { showFindings } = await import("./findings.js");
  const { ordinary } = await (await (await import("./api.js")).ask("/about")).json();
  let evidence;
  const tell = (now) => {
    evidence ??= findEvidence(lab.run, { lies: lab.lies, ordinary: new Set(ordinary) });
    lab.narrate("");
    showFindings(lab.run, evidence, now, {});
  };
  lab.take((await import("./lines.js")).parseLines(text), { tell });
}"""
COVERED = """(crosses) => crosses.map((cross) => cross.getBoundingClientRect()).map((a) =>
  [...document.querySelectorAll(".token")].map((token) => token.getBoundingClientRect())
    .some((b) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom))"""


@pytest.fixture(scope="module")
def tab():
    with serving(routes_of({"kind": "sim"}, {})) as link, browsing() as (page, complaints):
        open_at(page, link, "/tour/9")
        yield page, link, complaints


@pytest.fixture
def page(tab):
    page, _, complaints = tab
    page.set_viewport_size(WIDE)
    yield page
    said, complaints[:] = complaints[:], []
    assert said == []


@pytest.fixture
def link(tab):
    return tab[1]


def judge_the_page(page, moments=MOMENTS):
    seen = json.loads(page.evaluate(LOOK, moments))
    judge = Judge(seen["lines"])
    for caption in seen["told"]:
        if caption.get("mark") != "trouble":
            judge.check_caption(caption["text"], caption["t"])
    judge.check_nothing_is_missing(seen)
    for sight in seen["sights"]:
        judge.check_sight(sight)
    return judge, seen


def run_file(experiment):
    lines = []
    run_experiment(experiment, lines.append)
    return b"".join(lines).decode()


def drawn_run_file(experiment):
    """Its liars draw when and how to lie, as in a recording of `quorate sim`."""
    lines = []
    record(Stage(replace(plan_of(experiment), eager_liars=False)), experiment.end, lines.append)
    return b"".join(lines).decode()


def play(page, link, experiment, moments=MOMENTS, file_of=run_file):
    if not page.url.endswith("/watch"):
        open_at(page, link, "/watch")
    page.evaluate(PLAY, file_of(experiment))
    judge, seen = judge_the_page(page, moments)
    for sight in seen["sights"]:
        past = [caption["text"] for caption in seen["told"] if caption["t"] <= sight["now"]]
        assert sight["caption"] in ["", *past], "a caption is shown before its time"
    return judge, seen


def random_experiment(seed):
    random = Random(seed)
    replicas, clients = random.choice((4, 4, 4, 4, 5, 7, 7, 10)), random.choice((1, 2, 2))
    deeds = []
    for _ in range(random.randint(1, 3)):
        at, what = random.randrange(15_000, 110_000), random.choice(("lie", "lie", "lie", "kill", "cut", "pause"))
        who = random.choice((0, 0, 1, random.randrange(replicas + (clients if what == "lie" else 0))))
        lies = CLIENT_STRATEGIES if who >= replicas else random.choice((REPLICA_STRATEGIES,) * 4 + (["collude"],))
        if what == "lie":
            deeds.append(Injection(at, what, who, how=random.choice(sorted(lies))))
        else:
            deeds.append(Injection(at, what, who, random.choice((None, at + random.randrange(200_000)))))
    variant = random.choice(("", "", "", "reads", "signed"))
    if deeds[0].who < replicas and random.random() < 0.25:
        deeds.append(Injection(deeds[0].at + random.randrange(1, 100_000), "recover", deeds[0].who))
    return Experiment(seed, replicas, clients, end=330_000, deeds=tuple(deeds), variant=variant)


@pytest.mark.parametrize("seed", long_except(range(200), (0,)))
def test_a_random_experiment_is_shown_truly(page, link, seed):
    page.set_viewport_size(NARROW if seed % 3 == 0 else WIDE)
    play(page, link, random_experiment(seed))


def test_nothing_is_called_certain_before_the_replicas_diverge(page, link):
    deeds = (Injection(26_789, "lie", 0, how="collude"), Injection(29_095, "lie", 3, how="collude"))
    judge, seen = play(page, link, Experiment(end=60_000, deeds=deeds))
    told = " ".join(caption["text"] for caption in seen["told"])
    assert "Safety is broken. Under sequence number" in told
    assert "No later view can change that." not in told
    assert judge.ticks


def lies(how, *liars, at=40_000):
    return tuple(Injection(at, "lie", liar, how=how) for liar in liars)


HARD = {
    "a false answer": (lies("wrong-replies", 1, 2), 266_000, "Client A accepts a false result of A16"),
    "a crash and silence": (
        (Injection(40_000, "kill", 2), *lies("mute", 3, at=50_000)),
        90_000,
        "Only replicas 0 and 1",
    ),
    "a silent primary": (lies("mute", 0), 230_000, "gave up waiting"),
    "three colluders": (lies("collude", 0, 1, 2), 60_000, "with the key of replica"),
    "a second NEW-VIEW": (
        (*lies("too-few-senders", 1, at=63_000), Injection(63_000, "pause", 0, 233_000)),
        225_000,
        "view 1 began with the liar",
    ),
    "a false checkpoint": (lies("lying-checkpoint", 2), 122_000, "Its CHECKPOINT for number 8"),
}


@pytest.mark.parametrize("name", HARD)
def test_the_panel_says_what_became_of_a_lie(page, link, name):
    deeds, end, words = HARD[name]
    play(page, link, Experiment(end=end, deeds=deeds), 2, drawn_run_file)
    assert words in text_of(page, "#findings")
    assert page.locator(".ballot rect.fooled").count() == (name == "a false answer")


SAID = {
    "a replica that is left behind": (
        Experiment(end=240_000, deeds=(Injection(63_000, "cut", 0),)),
        "Replica 0 wants view 1: a request has waited for too long. View 1 has begun, so far without it.",
    ),
    "a primary that gives up": (
        Experiment(end=200_000, deeds=(Injection(63_000, "cut", 0),)),
        "It gives up its own view",
    ),
    "a request that is ordered again": (
        Experiment(end=200_000, deeds=lies("duplicate-requests", 0, at=23_490)),
        "Request: B2 and A2 are sent",
    ),
    "a quorum that is not 2f + 1": (Experiment(replicas=5, end=60_000, variant="reads"), "It waits for a quorum"),
    "faults that overlap": (
        Experiment(end=130_000, deeds=(Injection(30_000, "kill", 2, 60_000), Injection(50_000, "kill", 2, 110_000))),
        "Replica 2 starts again",
    ),
    "forgeries for a replica that is away": (
        Experiment(
            end=110_000,
            deeds=(*lies("partial-macs", 2), Injection(30_000, "pause", 1, 90_000), Injection(30_000, "kill", 3)),
        ),
        "Replica 1 goes on",
    ),
}


@pytest.mark.parametrize("name", SAID)
def test_what_would_puzzle_a_reader_of_the_paper_is_explained(page, link, name):
    experiment, words = SAID[name]
    _, seen = play(page, link, experiment, 3)
    assert words in " ".join([text_of(page, "#findings"), *(caption["text"] for caption in seen["told"])])


@pytest.mark.parametrize("what", ["kill", "cut", "pause"])
def test_a_fault_that_is_over_before_the_first_request_is_not_told(page, link, what):
    _, seen = play(page, link, Experiment(seed=7, clients=2, end=60_000, deeds=(Injection(1_000, what, 2, 8_000),)), 2)
    assert not [caption for caption in seen["told"] if caption.get("mark") == what and "again" not in caption["text"]]


def test_a_large_number_is_shown_with_all_its_digits(page, link):
    _, seen = play(page, link, Experiment(clients=2, end=140_000, deeds=lies("wrong-numbers", 0, at=50_000)), 2)
    assert f"sequence number {2**63 - 1}" in " ".join(caption["text"] for caption in seen["told"])


def test_each_lie_of_one_liar_is_shown_with_its_own_evidence(page, link):
    header, *lines = map(json.loads, run_file(Experiment(end=90_000, deeds=lies("mute", 2))).splitlines())
    next(line for line in lines if line.get("what") == "lie")["how"].insert(0, "wrong-checkpoint")
    open_at(page, link, "/watch")
    page.evaluate(PLAY, "\n".join(map(json.dumps, [header, *lines])))
    _, seen = judge_the_page(page, 2)
    first, second = seen["sights"][-1]["liars"]
    assert LIES["wrong-checkpoint"]["does"] in first
    assert "It sent nothing" not in first
    assert "It sent nothing" in second


@pytest.mark.parametrize("size", [WIDE, NARROW], ids=("wide", "narrow"))
def test_a_ballot_stands_where_its_deciding_vote_arrives(page, link, size):
    page.set_viewport_size(size)
    deeds = (*lies("equivocate", 0), Injection(55_000, "kill", 0))
    play(page, link, Experiment(seed=5, clients=2, end=230_000, deeds=deeds), 3)
    page.evaluate("lab.goTo(lab.run.viewChanges.get(1).ballots[0].step.t + 1)")
    assert page.locator('.ballot[data-about*="view-change"] .tick').count() == 1


def test_a_view_change_alone_is_evidence_of_two_proposals(page, link):
    """A running cluster shows a view change without the proposals that caused it."""
    text = run_file(Experiment(seed=5, clients=2, end=230_000, deeds=lies("equivocate", 0)))
    kept = [line for line in text.splitlines() if json.loads(line).get("m") in (None, "VIEW-CHANGE", "NEW-VIEW")]
    open_at(page, link, "/watch")
    page.evaluate(PLAY, "\n".join(kept))
    page.evaluate("lab.goTo(lab.run.end)")
    assert "heard of two different proposals" in text_of(page, "#findings")


def test_a_new_view_that_backups_had_to_pass_on_is_evidence(page, link):
    deeds = (Injection(63_000, "kill", 0), *lies("withhold-new-view", 1))
    play(page, link, Experiment(seed=2, replicas=7, clients=2, end=222_000, deeds=deeds), 1)
    assert "only to replicas 5 and 6. Replica 2 got it from another backup" in text_of(page, "#findings")


def test_all_troubles_of_a_replica_are_named(page, link):
    play(page, link, Experiment(end=60_000, deeds=(*lies("wrong-replies", 3), Injection(45_000, "cut", 3))), 1)
    assert text_of(page, '.node[data-node="3"] .fault') == "lies, is cut off"


def test_a_new_link_takes_away_the_notice_about_the_old_one(page, link):
    page.evaluate("""async () => (await import("./notice.js")).notify("the lab does not answer any more")""")
    open_at(page, link, "/tour/2")


def test_a_recording_names_the_replicas_that_an_attacker_took_over(page, link):
    lines = []
    takeovers = tuple(Takeover(replica, ("phantom-vote",), 40_000, False) for replica in (2, 3))
    record(Stage(replace(plan_of(Experiment()), takeovers=takeovers)), 250_000, lines.append)
    open_at(page, link, "/watch")
    page.evaluate(PLAY, b"".join(lines).decode())
    judge_the_page(page, 3)
    assert "Replica 2 lied earlier" in text_of(page, "#findings")
    assert text_of(page, "#findings .liar") == "Replica 3 lies."


@pytest.mark.parametrize("liars", [((1, 30_000), (2, 30_000)), ((2, 23_670), (3, 24_308))])
def test_a_false_error_that_a_client_believes_is_a_false_result(page, link, liars):
    deeds = tuple(Injection(at, "lie", who, how="wrong-replies") for who, at in liars)
    judge, _ = play(page, link, Experiment(clients=2, end=430_000, deeds=deeds), 1, drawn_run_file)
    failures = {say["t"] for say in judge.says if say["text"].startswith("fails")}
    assert failures & set(page.evaluate("lab.run.accepted.filter(({ isFalse }) => isFalse).map(({ t }) => t)"))
    assert "accepts a false result" in text_of(page, "#findings")


def test_a_false_answer_to_a_read_gets_a_verdict(page, link):
    play(page, link, Experiment(end=570_000, deeds=lies("stale-answers", 1, 2, 3), variant="reads"), 1)
    assert "accepts a false answer to a read" in text_of(page, "#findings")
    assert "found no step" not in text_of(page, "#findings")
    page.evaluate("lab.goTo(lab.run.falseRead.t)")
    assert page.locator('[data-kind="READ"]').count() >= 4
    assert page.locator('[data-kind="READ-REPLY"].story-1').count() >= 3


def test_replicas_that_diverged_show_different_labels(page, link):
    play(page, link, Experiment(replicas=7, end=60_000, deeds=lies("collude", 0, 3, 5)), 1)
    assert {"4: A3 B3", "4: A3 B3\u2032"} <= set(page.locator("#logs .chip").all_inner_texts())


def test_no_label_covers_the_cross_of_a_refused_new_view(page, link):
    deeds, end, _ = HARD["a second NEW-VIEW"]
    play(page, link, Experiment(end=end, deeds=deeds), 1)
    page.evaluate("lab.goTo(221000)")
    assert page.locator("#figure .cross").evaluate_all(COVERED) == [False, False]


@pytest.mark.parametrize("name", long_except(STAGED, ("view-change-flood", "too-few-senders", "steal-sessions")))
def test_a_lie_is_shown_truly_and_with_its_own_evidence(page, link, name):
    if "/break/4-" not in page.url:
        open_at(page, link, "/break")
    page.evaluate("(chance) => { Math.random = () => chance; }", (STAGED.index(name) + 0.5) / len(STAGED))
    page.get_by_role("button", name="Surprise me").click()
    page.wait_for_url(lambda url: any(deed.endswith(f",{name}") for deed in url.split("/")))
    page.locator("#time").fill("1000")
    *_, liar = (deed["who"] for deed in LIES[name]["scene"]["deeds"] if deed["what"] == "lie")
    assert text_of(page, "#findings .liar") == ("Client B lies." if liar > 3 else f"Replica {liar} lies.")
    assert page.locator("#findings li button").count() == 0, text_of(page, "#findings")
    assert not [word for word in ("undefined", "NaN", "null") if word in text_of(page, "#findings")]
    judge_the_page(page)


@pytest.mark.parametrize(
    "fault", [Injection(63_000, "pause", 0, 233_000), Injection(63_000, "cut", 3, 200_000)], ids=("pause", "cut")
)
def test_no_sign_of_any_lie_is_found_in_an_honest_node(page, link, fault):
    find = """async (text) => {
      const { findEvidence } = await import("./evidence.js"), { Run } = await import("./run.js");
      const { parseLines } = await import("./lines.js");
      const { ordinary } = await (await (await import("./api.js")).ask("/about")).json();
      const [header, ...events] = parseLines(text);
      return [0, 1, 2, 3, 5].flatMap((who) => {
        const how = [...lab.lies.keys()].filter((name) => (lab.lies.get(name).group === "client") === who > 3);
        const run = new Run([header, { k: "do", t: 40000, what: "lie", who, how }, ...events]);
        const [{ findings }] = findEvidence(run, { lies: lab.lies, ordinary: new Set(ordinary) });
        return findings.map(({ text }) => `${who}: ${text}`);
      });
    }"""
    assert page.evaluate(find, run_file(Experiment(deeds=(fault,)))) == []


TOUR = {
    "1": "f + 1 = 2 equal replies",
    "2": "sequence number 3",
    "3": "in this view no request but “A2” can get number 3",
    "4": "keeps number 3 in every later view",
    "5": "gets a quorum",
    "5/2": "is not prepared",
    "6/3": "wait for all 3 votes stall",
    "6/4": "settle for 2 votes split",
    "6/5": "The other proposal has 2 votes",
    "6/6": "share only liars",
    "7": "is prepared at sequence number 4",
    "7/2": "the turn of replica 1",
    "7/3": "at number 4",
    "8": "Every 8 sequence numbers",
}


@pytest.mark.parametrize("size", long_except(("wide", "narrow"), ("wide",)))
def test_the_tour_is_shown_truly(page, link, size):
    page.set_viewport_size(WIDE if size == "wide" else NARROW)
    for step, words in TOUR.items():
        open_at(page, link, f"/tour/{step}")
        assert words in text_of(page, "#caption")
        _, seen = judge_the_page(page, 3)
        last = seen["sights"][-1]
        assert any(ballot["tick"] for ballot in last["ballots"]) or step in ("2", "6/3", "7"), step


PLAY_LIVE = """async (lines) => {
  const { inPhases } = await import("./phases.js"), { showFindings } = await import("./findings.js");
  const tell = (now) => {
    lab.narrate("");
    showFindings(lab.run, [], now, {});
  };
  lab.take(inPhases(lines), { tell });
}"""


@pytest.fixture
def script(page, link, cluster, monkeypatch):
    if not page.url.endswith("/watch"):
        open_at(page, link, "/watch")
    script = Script(cluster.path)
    monkeypatch.setattr("quorate.lab.page.live.now", lambda: script.now)
    script.wait(2)
    return script


def play_live(page, lines):
    """Judge all pictures of these lines. Returns the last one."""
    times = [line["t"] for line in lines[1:]]
    assert times == sorted(times)
    page.evaluate(PLAY_LIVE, lines)
    seen = json.loads(page.evaluate(LOOK_LIVE, 1))
    assert LiveJudge(seen).faults() == []
    return seen["sights"][-1]


FAULTS = {
    "cut": {"deaf_to": frozenset(range(3))},
    "pause": {"silence": "pause"},
    "kill": {"silence": "kill"},
    "lie": {"lies": ("mute",)},
}


@pytest.mark.parametrize("what", FAULTS)
def test_a_fault_ends_in_a_recording(page, script, tmp_path, what):
    recorder = LiveRecorder(tmp_path / "run.jsonl", script.live)
    for state, voters in ((FAULTS[what], range(3)), ({}, range(4))):
        script.states[3] = state
        script.request(voters)
        recorder.look()
    recorder.start()
    recorder.end()
    last = play_live(page, [json.loads(line) for line in (tmp_path / "run.jsonl").read_text().splitlines()])
    assert last["plates"][3] == ["backup", "has lied" if what == "lie" else ""]
    troubled = "lab.run.flights.filter(({ from, t }) => lab.run.troublesOf(from, t).length).length"
    assert page.evaluate(troubled) == 0 or what == "lie"


def leave_replica_3_behind(script):
    script.states[3] = {**FAULTS["cut"]}
    script.wait()
    script.leave_view(3, ())
    script.wait(5)
    del script.states[3]["deaf_to"]
    script.send(3, range(4), "VIEW-CHANGE", v=1, prepared=[], checkpoints=[])
    script.wait()


def test_a_replica_that_left_its_view_earlier_still_waits_and_replies_after_the_commits(page, script):
    leave_replica_3_behind(script)
    script.request(range(3), late=[3])
    last = play_live(page, script.episode())
    assert last["plates"][3] == ["wants view 1", ""]
    assert "Replica 3 wants view 1: a request has waited for too long." in text_of(page, "#findings")
    assert page.evaluate("[lab.run.flights.at(-1).from, lab.figure.headings.at(-1).text]") == [3, "Reply"]


def test_late_copies_do_not_put_the_proposal_behind_its_votes(page, script):
    script.request(range(3))
    script.now -= SECOND
    for by in (1, 2, 1, 2):
        script.send(by, [3], "PRE-PREPARE", r=["ab.7.1"], v=0, n=1, d="a1")
    script.wait()
    play_live(page, script.episode())
    first = page.evaluate("[...new Set(lab.run.flights.map(({ m }) => m))]")
    assert first == ["PRE-PREPARE", "PREPARE", "REPLY", "COMMIT"]


def test_a_vote_that_a_running_replica_has_not_heard_is_lost(script):
    script.request()
    script.send(3, [1, 2], "CHECKPOINT", n=1, d="cc")
    script.wait()
    assert [line["to"] for line in script.episode() if line.get("at") == []] == [0]


def test_a_view_begins_when_an_honest_replica_enters_it(script):
    script.states[1] = {"lies": ("too-few-senders",)}
    script.wait()
    script.send(1, range(4), "NEW-VIEW", v=1, d="aa", chosen=[], checkpoints=[])
    script.note(1, "step", e="entered-view", view=1)
    script.wait()
    assert [line for line in script.episode() if line["k"] == "msg"] == []
    script.send(1, range(4), "NEW-VIEW", v=1, d="bb", chosen=[], checkpoints=[])
    script.note(2, "step", e="entered-view", view=1)
    script.wait()
    assert {line["d"] for line in script.episode() if line["k"] == "msg"} == {"aa", "bb"}


def test_an_old_view_change_is_shown_with_what_held_then(page, script):
    script.request()
    script.states[0] = {"lies": ("mute",), "has_lied": True}
    script.wait()
    script.change_view()
    script.states[0] = {"has_lied": True, "view": 1}
    script.states[2] |= {"has_lied": True, "executed": 38}
    script.wait()
    lines = script.episode()
    assert (lines[0]["lied"], lines[0]["present"]["lied"]) == ([0], [0, 2])
    assert play_live(page, lines)["plates"][0] == ["backup", "has lied"]
    assert text_of(page, "#position").endswith("sequence number 1")
    assert "Replica 0 stops lying." in page.evaluate("lab.player.told.map(({ text }) => text).join(' ')")


def test_a_former_liar_is_shown_in_its_own_view_and_does_not_take_the_star_there(page, script):
    script.states[1] = {"lies": ("too-few-senders",), "has_lied": True, "view": 1}
    script.wait()
    script.states[1]["lies"] = ()
    script.wait()
    script.request([0, 2, 3])
    last = play_live(page, script.episode())
    assert (last["plates"][1], last["stars"]) == (["alone in view 1", "has lied"], [0])


@pytest.mark.parametrize(("session", "one", "other"), [(7, "A1", "B1"), (0, "new session", "new session\u2032")])
def test_a_view_change_begins_with_the_two_proposals_that_caused_it(page, script, session, one, other):
    script.states[0] = {"lies": ("equivocate",), "has_lied": True}
    script.wait()
    for backup, digest in ((1, "aa"), (2, "bb"), (3, "bb")):
        slot = {"v": 0, "n": 1, "d": digest}
        script.note(0, "msg", m="PRE-PREPARE", to=backup, r=[f"{digest}.{session}.1"], **slot)
        script.note(backup, "got", m="PRE-PREPARE", **slot)
        script.send(backup, range(4), "PREPARE", **slot)
    script.change_view()
    play_live(page, script.episode())
    assert f"replica 1 “{one}” and replicas 2 and 3 “{other}”" in page.evaluate("JSON.stringify(lab.player.told)")


def test_a_refused_new_view_stands_before_the_one_that_is_accepted(page, script):
    script.states[1] = {"lies": ("too-few-senders",), "has_lied": True}
    script.wait()
    for by in range(4):
        script.leave_view(by, range(4))
    script.send(1, range(4), "NEW-VIEW", v=1, chosen=[], checkpoints=[])
    script.note(2, "step", e="refused", type="NewView", sender=1, reason="without a quorum of VIEW-CHANGEs")
    script.begin_view()
    play_live(page, script.episode())
    fates = "lab.run.flights.filter(({ m, to }) => m === 'NEW-VIEW' && to === 2).map(({ isRefused }) => !!isRefused)"
    assert page.evaluate(fates) == [True, False]


def test_no_message_gets_through_the_band_of_a_short_cut(page, script):
    script.states[3] = FAULTS["cut"]
    script.wait()
    script.states[3] = {}
    script.now += SECOND // 2
    script.request()
    play_live(page, script.episode())


def test_the_present_has_no_backup_in_a_view_before_its_primary(script):
    def views():
        present = script.episode()[0]["present"]
        return present["view"], [change["view"] for change in present["views"]]

    assert views() == (0, [0, 0, 0, 0])
    for by in (1, 2, 3, 0):
        script.note(by, "step", e="entered-view", view=1)
        script.states[by] = {"view": 1}
    script.ask(2)
    assert views() == (0, [0, 0, 0, 0])
    script.wait()
    assert views() == (1, [1, 1, 1, 1])
    script.now += 60 * SECOND
    assert script.episode()[0]["present"] is None, "nobody has looked meanwhile"


@pytest.mark.parametrize(
    ("faults", "waits", "caption"),
    [
        (["kill"], False, "There is no new request to show."),
        (["cut"], True, "Your request waits"),
        *((["kill", what], True, "Without replicas 0 and 1 there is no quorum") for what in ("kill", "cut", "pause")),
        (["kill"] * 4, False, "No replica of this cluster runs."),
    ],
)
def test_a_picture_without_messages_says_why(page, script, faults, waits, caption):
    script.states[: len(faults)] = [FAULTS[what] for what in faults]
    script.wait(2)
    header = script.episode()[0]
    lines = [{**header, "waits": waits}, *header["present"]["troubles"], {"k": "end", "t": 0}]
    describe = """async (lines) =>
      (await import("./live.js")).describeIdle(new (await import("./run.js")).Run(lines))"""
    assert page.evaluate(describe, lines).startswith(caption)


def test_a_long_view_change_keeps_its_order_and_its_times(page, script):
    leave_replica_3_behind(script)
    for _ in range(18):
        script.send(3, range(4), "VIEW-CHANGE", v=1, prepared=[], checkpoints=[])
        script.wait()
    script.states[0] = FAULTS["kill"]
    script.wait(2)
    for by in (1, 2):
        script.leave_view(by, (1, 2, 3))
    script.send(1, (2, 3), "NEW-VIEW", v=1, chosen=[], checkpoints=[])
    for by in (1, 2, 3):
        script.note(by, "step", e="entered-view", view=1)
        script.states[by] = {"view": 1}
    script.wait()
    last = play_live(page, script.episode())
    assert last["plates"][0][1] == "is dead"
    fates = "lab.run.flights.filter((m) => m.from === 3 && m.to === 0).map((m) => [!m.arrival, lab.run.isInVain(m)])"
    assert page.evaluate(fates) == [[True, False], [False, False]], "lost in the cut, then received alive"
    pauses = page.evaluate("lab.player.pace.pauses.map((pause) => lab.run.timeBetween(...pause))")
    assert round(max(pauses) / SECOND) == 19


@pytest.mark.parametrize("who", [0, 2], ids=("primary", "backup"))
def test_a_replica_that_is_not_observed_is_not_called_faulty_and_its_votes_count(page, script, who):
    script.states[3], script.states[who] = FAULTS["kill"], {"silence": "unobserved"}
    script.wait(2)
    script.request(range(3))
    last = play_live(page, script.episode())
    assert last["plates"][who][1] == "runs unobserved"
    assert f"1 faulty, and replica {who} not observed." in text_of(page, "#meter")
    assert {each["by"] for each in last["ballots"] if each["tick"]} == {0, 1, 2} - {who}
    assert [each["status"] for each in last["ballots"] if each["kind"] == "reply"] in (["not known"], [""])


@pytest.mark.parametrize("reason", ["not authentic", "of another sender"])
def test_a_refused_vote_arrives_and_is_not_counted(page, script, reason):
    script.order(range(3), late=[3])
    vote = {"m": "PREPARE", "v": 0, "n": 1, "d": "a1"}
    script.send(3, (), **vote)
    script.note(1, "got", **vote, **{"as": 3, "from": 3, "refused": reason})
    script.wait()
    last = play_live(page, script.episode())
    assert 3 not in {voter for each in last["ballots"] if each["by"] == 1 for voter, _ in each["dots"]}
    page.evaluate(
        "lab.choose({ flight: lab.run.flights.find((m) => m.m === 'PREPARE' && m.from === 3 && m.to === 1) })"
    )
    card = text_of(page, "#card")
    page.keyboard.press("Escape")
    assert ("in vain" in card, "lost" in card) == (True, False)


@pytest.mark.parametrize("views", [(1, 1), (1, 2)], ids=("the same view", "a later view"))
@pytest.mark.parametrize("begins", [True, False])
def test_a_replica_joins_others_only_after_their_calls_have_arrived(page, script, views, begins):
    for by, view in zip((2, 3), views, strict=True):
        script.leave_view(by, (1, 2, 3), view)
    script.leave_view(1, range(4), reason="f + 1 others left the view")
    script.send(2, [0], "VIEW-CHANGE", v=1, prepared=[], checkpoints=[])
    script.leave_view(0, range(4), reason="f + 1 others left the view")
    if begins:
        script.enter_view(1, (0, 1, 2))
    script.wait()
    play_live(page, script.episode())
    assert page.evaluate("lab.player.told.filter(({ text }) => text.includes('f + 1 others')).length") == 2


@pytest.mark.parametrize("silence", ["pause", "unobserved"])
def test_a_message_whose_arrival_nobody_has_reported_is_not_drawn_as_arrived(page, script, silence):
    script.states[3] = {"silence": silence}
    script.wait()
    script.request(range(3))
    last = play_live(page, script.episode())
    assert page.evaluate("lab.run.flights.every(({ to, isUnreported }) => isUnreported === (to === 3))")
    assert page.locator(".flight.unreported").count() > 0
    assert [each for each in last["ballots"] if each["by"] == 3] == []


@pytest.mark.parametrize("second_sender", [1, 2], ids=("sent again", "passed on"))
def test_a_slow_backup_refuses_the_first_of_two_new_views_that_wait_for_it(page, script, second_sender):
    script.states[1] = {"lies": ("too-few-senders",), "has_lied": True}
    script.wait()
    for by in (1, 2, 3):
        script.leave_view(by, range(4))
    new_view = {"m": "NEW-VIEW", "v": 1, "chosen": [], "checkpoints": [], "as": 1}
    script.enter_view(1, (0, 1, 2))
    script.note(second_sender, "msg", to=3, **new_view)
    script.note(3, "got", **new_view)
    script.note(3, "step", e="refused", type="NewView", reason="without a quorum of VIEW-CHANGEs", sender=1)
    script.note(3, "got", **new_view)
    script.note(3, "step", e="entered-view", view=1)
    script.states[3] |= {"view": 1}
    script.wait()
    play_live(page, script.episode())
    drawn = page.evaluate("lab.run.flights.filter(({ m, to }) => m === 'NEW-VIEW' && to === 3)")
    assert [(each["from"], "isRefused" in each) for each in drawn] == [(1, True), (second_sender, False)]


def test_a_dead_replica_does_not_lie(page, script):
    for state in (FAULTS["lie"], FAULTS["kill"]):
        script.states[3] = state
        script.wait(2)
    script.request(range(3))
    play_live(page, script.episode())
    assert "Replica 3 lies" not in page.evaluate("lab.player.told.map(({ text }) => text).join(' ')")


def test_a_view_change_counts_only_where_it_has_arrived(page, link):
    deeds = (*lies("omit-f-backups", 0), Injection(30_000, "cut", 3))
    play(page, link, Experiment(end=320_000, deeds=deeds), 1)
    assert "its primary, replica 1, has got only" in text_of(page, "#findings")


def test_the_sequence_number_goes_on_during_a_long_view_change(page, script):
    script.request()
    script.leave_view(3, range(4))
    script.wait()
    script.request(range(3))
    script.request(range(3))
    for by in (1, 2):
        script.leave_view(by, range(4))
    script.begin_view()
    assert play_live(page, script.episode())["position"].endswith("sequence number 3")
    page.evaluate("lab.goTo(lab.run.start)")
    assert text_of(page, "#position").endswith("sequence number 1")


def test_votes_that_arrive_after_the_first_view_change_are_drawn_as_arrived(page, script):
    script.states[0] = {"lies": ("equivocate",), "has_lied": True}
    script.wait()
    for backup, digest in ((1, "aa"), (2, "bb"), (3, "bb")):
        slot = {"v": 0, "n": 1, "d": digest}
        script.note(0, "msg", m="PRE-PREPARE", to=backup, r=[f"{digest}.7.1"], **slot)
        script.note(backup, "got", m="PRE-PREPARE", **slot)
        script.send(backup, (0, 1, 3) if backup == 3 else range(4), "PREPARE", **slot)
    script.leave_view(1, range(4))
    script.note(2, "got", m="PREPARE", **slot, **{"as": 3})
    script.wait()
    play_live(page, script.episode())
    assert page.evaluate("lab.run.flights.filter((m) => m.isUnreported || m.arrival === null).length") == 0


def test_no_label_covers_the_cross_of_a_refused_proposal(page, script):
    proposal = {"m": "PRE-PREPARE", "v": 0, "n": 1, "d": "a1"}
    script.note(0, "msg", to=1, r=["ab.7.1"], **proposal, **{"as": 0})
    script.note(1, "got", **proposal, **{"as": 0, "from": 0, "refused": "not authentic"})
    script.request()
    play_live(page, script.episode())
    page.evaluate("lab.goTo(lab.run.rounds[0].times.prepare)")
    assert page.locator("#figure .cross").evaluate_all(COVERED) == [False]
    assert page.locator("#figure .token").count() == 3


def test_a_replica_that_starts_without_its_votes_is_faulty_throughout(page, script, tmp_path):
    recorder = LiveRecorder(tmp_path / "run.jsonl", script.live)
    script.request()
    script.states[3] = FAULTS["kill"]
    script.wait(2)
    script.states[3] = {"view": None}
    script.note(3, "step", e="recovering")
    script.request(range(3))
    recorder.end()
    play_live(page, [json.loads(line) for line in (tmp_path / "run.jsonl").read_text().splitlines()])
    assert page.evaluate("lab.run.faultyAt(lab.run.deeds.find(({ what }) => what === 'kill').until)") == [3]
    assert "disk" not in page.evaluate("JSON.stringify(lab.player.told)")


def test_past_lies_of_one_replica_are_named_in_one_line(page, script):
    script.leave_view(3, range(4))
    for how in (("wrong-replies",), ("mute",), ()):
        script.states[0] = {"lies": how, "has_lied": True}
        script.wait(2)
    script.change_view()
    page.evaluate(PLAY, "\n".join(map(json.dumps, script.episode())))
    page.evaluate("lab.goTo(lab.run.end)")
    assert text_of(page, "#findings").count("lied earlier") == 1
    assert "(“wrong-replies” and “mute”)" in text_of(page, "#findings")
