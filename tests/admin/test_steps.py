"""A change of several steps, against replicas whose answers a test chooses."""

import asyncio
import signal
from contextlib import nullcontext
from types import SimpleNamespace

import click
import pytest
from msgspec.structs import replace

from quorate.admin import changing, members, watching
from quorate.admin.members import wish_for
from quorate.admin.standing import ClusterStatus
from quorate.cli.common.terminal import Terminal
from quorate.client.changes import DesiredChange, next_step, preview
from quorate.config import Member
from quorate.errors import AwaitsApproval, ConfigurationError, PermissionDenied, RequestFailed, RequestTimeout
from quorate.folders.folder import load_member
from quorate.folders.member_folders import create_member
from quorate.messages.access import ChangeMembers, encode_access
from quorate.messages.members import encode_members
from support.answers import SILENT, answers_of, cut, parsed
from support.core.group import configuration_of, key_pair


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    """Seven replicas. `fault` edits their answers, `rows` are the open proposals, and `run` makes a change."""

    async def standing_of(client, seconds):
        answers = [one | {"state_format": 3} for one in answers_of(cluster.configuration.replica_count)]
        cluster.fault(answers)
        return ClusterStatus(cluster.configuration, parsed(answers))

    async def change_members(step):
        await asyncio.sleep(0)
        cluster.on_submit(step)
        return 1

    def begin(step):
        cluster.configuration = preview(cluster.configuration, step)

    def run(make_wish, words="words", yes=True):
        options = watching.Options(tmp_path, 0, 0, Terminal(is_confirmed=yes))
        asyncio.run(changing.Change(options, [words]).run(make_wish))

    cluster = SimpleNamespace(configuration=configuration_of(7), fault=lambda answers: None, run=run, rows=[])
    cluster.begin = cluster.on_submit = begin
    cluster.access = SimpleNamespace(change_members=change_members, proposals=lambda: asyncio.sleep(0, cluster))
    monkeypatch.setattr(changing, "connect", lambda folder, timeout, passphrase: nullcontext(cluster))
    monkeypatch.setattr(changing, "is_encrypted", lambda file: False)
    monkeypatch.setattr(changing, "standing_of", standing_of)
    monkeypatch.setattr(watching, "standing_of", standing_of)
    monkeypatch.setattr(watching, "load_requester", lambda *_: (None, None))
    monkeypatch.setattr(changing, "in_time", lambda asked, seconds: asked)
    monkeypatch.setattr(changing, "pin_version", lambda client: asyncio.sleep(0))
    monkeypatch.setattr(watching.Watcher, "greet", lambda *_: asyncio.sleep(0))
    monkeypatch.setattr(watching.Watcher, "await_newcomer", lambda *_: asyncio.sleep(0))
    return cluster


def removing(count):
    return lambda standing: DesiredChange(tuple(one.public_key for one in standing.configuration.replicas[-count:]))


def crash(answers):
    if len(answers) < 7:
        answers[1] = SILENT


def dead_link(answers):
    if len(answers) < 7:
        cut(answers, (0, 1))


@pytest.mark.parametrize(("fault", "count"), [(crash, 4), (dead_link, 5)])
def test_a_fault_between_two_steps_counts(cluster, fault, count):
    cluster.fault = fault
    with pytest.raises(ConfigurationError, match="first repair"):
        cluster.run(removing(count))
    assert cluster.configuration.replica_count == 5


def test_one_ctrl_c_ends_the_question_and_keeps_a_wish_that_is_half_done(cluster, monkeypatch):
    def press_ctrl_c(prompt):
        signal.raise_signal(signal.SIGINT)
        pytest.fail("it still asks")

    cluster.fault = crash
    with pytest.raises(ConfigurationError):
        cluster.run(removing(4))
    cluster.fault = lambda answers: None
    with monkeypatch.context() as terminal:
        terminal.setattr("sys.stdin", SimpleNamespace(isatty=lambda: True))
        terminal.setattr("click.termui.visible_prompt_func", press_ctrl_c)
        with pytest.raises(click.Abort):
            cluster.run(removing(4), yes=False)
    cluster.run(removing(4))
    assert cluster.configuration.replica_count == 3


def test_a_repeated_command_is_not_done_while_the_cluster_stands(cluster):
    def stop(answers):
        if len(answers) < 7:
            answers[:2] = SILENT, SILENT

    cluster.fault = stop
    for _ in range(2):
        with pytest.raises(RequestTimeout, match="continue waiting"):
            cluster.run(removing(2))


def test_a_setting_is_changed_once_if_a_single_replica_has_another_value(cluster):
    wanted = {"clock_skew_ms": cluster.configuration.settings.clock_skew_ms}
    cluster.run(lambda standing: wish_for(wanted, standing))
    assert cluster.configuration.number == 0
    cluster.fault = lambda answers: answers[3].update(settings={"clock_skew_ms": 1234})
    cluster.run(lambda standing: wish_for(wanted, standing))
    assert cluster.configuration.number == 1


def test_nothing_is_called_done_that_a_change_under_way_may_undo(cluster):
    def change(answers):
        for one in answers:
            one["change"] = {"since": 1, "membership": encode_members(step).hex(), "unready": [], "border": 256}

    present = cluster.configuration
    step, cluster.fault = set_skew(cluster, 9000), change
    with pytest.raises(RequestFailed, match="another change is under way"):
        cluster.run(lambda standing: wish_for({"clock_skew_ms": present.settings.clock_skew_ms}, standing))
    with pytest.raises(RequestFailed, match="another change is under way"):
        cluster.run(removing(1), "remove")


def test_another_command_leaves_a_wish_that_is_half_done_alone(cluster):
    cluster.fault = crash
    with pytest.raises(ConfigurationError):
        cluster.run(removing(4))
    cluster.fault = lambda answers: None
    cluster.run(lambda standing: wish_for({"clock_skew_ms": 6000}, standing), "other words")
    cluster.run(removing(4))
    assert cluster.configuration.replica_count == 3


def set_skew(cluster, value):
    present = cluster.configuration
    keys = [one.public_key for one in present.replicas]
    return next_step(present, present.settings, DesiredChange(settings={"clock_skew_ms": value}), keys)


def test_a_command_that_still_waits_undoes_no_later_change(cluster):
    def overtake(answers):
        if cluster.configuration.number == 1:
            cluster.configuration = preview(cluster.configuration, set_skew(cluster, 7000))

    cluster.fault = overtake
    cluster.run(lambda standing: wish_for({"clock_skew_ms": 9000}, standing))
    assert cluster.configuration.settings.clock_skew_ms == 7000


def test_a_cancelled_change_is_not_done_after_any_number_of_others(cluster, tmp_path):
    cancelled, watcher = set_skew(cluster, 9000), watching.Watcher(watching.Options(tmp_path, 0, 0))
    for value in (6000, 7000):
        cluster.configuration = preview(cluster.configuration, set_skew(cluster, value))
        with pytest.raises(RequestFailed, match="cancelled"):
            asyncio.run(watcher.until_begun(cluster, cancelled, 1))


def test_a_wish_that_was_fulfilled_before_other_changes_is_not_called_done(cluster):
    def stop(answers):
        if len(answers) < 7:
            answers[:2] = SILENT, SILENT

    cluster.fault = stop
    with pytest.raises(RequestTimeout):
        cluster.run(removing(2))
    cluster.fault = lambda answers: None
    cluster.configuration = preview(cluster.configuration, set_skew(cluster, 7000))
    with pytest.raises(RequestFailed, match="repeat the command"):
        cluster.run(removing(2))
    cluster.run(removing(2))
    assert cluster.configuration.replica_count == 3


NEW = Member("127.0.0.1", 9, key_pair(99).public_key.hex(), "new")
WISHES = {
    "remove": removing(1),
    "remove in steps": removing(3),
    "add": lambda standing: DesiredChange((), (NEW,)),
    "replace": lambda standing: DesiredChange((standing.working[-1],), (NEW,)),
}
FATES = {  # the answer to the first run, what became of its step, and whether the second run has the same wish
    ("lost", "nothing"): True,
    ("lost", "made"): True,
    ("lost", "overtaken"): False,
    ("accepted", "made"): True,
    ("accepted", "nothing"): False,  # cancelled
    ("accepted", "overtaken"): False,
    ("proposed", "open"): True,
    ("proposed", "nothing"): False,  # withdrawn, expired, or approved and cancelled
    ("proposed", "overtaken"): False,
    ("refused", "nothing"): False,
}


@pytest.mark.parametrize("name", WISHES)
@pytest.mark.parametrize(("answer", "fate"), FATES)
def test_a_command_goes_on_only_with_its_own_change(cluster, name, answer, fate):
    def answer_only(step):
        submitted.append(step)
        if answer != "accepted":
            error = {"lost": RequestTimeout, "proposed": AwaitsApproval, "refused": PermissionDenied}[answer](answer)
            error.proposal = 1
            raise error

    submitted, new_wishes, first, cluster.on_submit = [], [], cluster.configuration, answer_only
    with pytest.raises((RequestFailed, RequestTimeout, PermissionDenied)):
        cluster.run(WISHES[name])
    [step], cluster.on_submit = submitted, cluster.begin
    if fate == "made":
        cluster.begin(step)
    elif fate == "open":
        cluster.rows = [SimpleNamespace(number=1, operation=encode_access(ChangeMembers(encode_members(step))))]
    elif fate == "overtaken":  # by a change in which the same replica leaves
        cluster.run(lambda standing: DesiredChange((standing.working[0], standing.working[-1])), "other words")
    cluster.run(lambda standing: new_wishes.append(standing) or WISHES[name](standing))
    assert (not new_wishes) == FATES[answer, fate]
    growth = {"remove": -1, "remove in steps": -3, "add": 1, "replace": 0}[name]
    assert cluster.configuration.replica_count == first.replica_count + growth - 2 * (fate == "overtaken")


def remove(tmp_path, *names):
    asyncio.run(members.change_members(watching.Options(tmp_path, 0, 0), names))


def restore(cluster):
    cluster.configuration = cluster.configuration.anew("f" * 32, restored=True)


def forget_the_chain(cluster):
    cluster.begin(set_skew(cluster, 7000))
    cluster.configuration = replace(cluster.configuration, chain=cluster.configuration.chain[-1:])


MEANWHILE = {
    "nothing": lambda cluster: None,
    "a restore": restore,
    "a setting": lambda cluster: cluster.begin(set_skew(cluster, 7000)),
    "the ids shift": lambda cluster: cluster.run(lambda standing: DesiredChange((standing.working[0],))),
    "hundreds of changes": forget_the_chain,
}


@pytest.mark.parametrize("meanwhile", MEANWHILE)
@pytest.mark.parametrize("made", range(3))
def test_a_repeated_command_removes_nobody_whom_it_did_not_name_at_first(cluster, tmp_path, made, meanwhile):
    def interrupt(step):
        if made:
            cluster.begin(step)
        if step.number >= made:
            raise RequestTimeout("interrupted")

    cluster.on_submit = interrupt
    with pytest.raises(RequestTimeout):
        remove(tmp_path, "1", "2", "3")
    cluster.on_submit = cluster.begin
    MEANWHILE[meanwhile](cluster)
    before = cluster.configuration
    try:
        remove(tmp_path, "1", "2", "3")
    except RequestFailed:
        assert meanwhile != "nothing"
        assert cluster.configuration is before
    else:
        names = {one.name for one in cluster.configuration.replicas}
        assert names - {"replica-0"} == {"replica-4", "replica-5", "replica-6"}


def test_names_can_be_repeated_without_a_record(cluster, tmp_path):
    remove(tmp_path, "replica-1", "replica-2")
    remove(tmp_path, "replica-1", "replica-2", "replica-3")
    assert cluster.configuration.replica_count == 4
    with pytest.raises(ConfigurationError, match="there is no replica replica-9"):
        remove(tmp_path, "replica-9")


def test_the_library_refuses_the_numbers_that_the_commands_refuse(cluster, tmp_path):
    options = watching.Options(tmp_path, 0, 0)
    with pytest.raises(ConfigurationError, match="invalid count"):
        asyncio.run(members.change_members(options, count=-1))
    with pytest.raises(ConfigurationError, match="at most 64 replicas"):
        asyncio.run(members.change_members(options, count=64))
    assert not list(tmp_path.glob("replica-*"))
    with pytest.raises(ConfigurationError, match="HOST:PORT"):
        asyncio.run(members.move_member(options, "0", "127.0.0.1", 70_000))


def test_a_replica_that_has_left_is_not_replaced_again(cluster, tmp_path):
    def replace_by(name):
        options = watching.Options(tmp_path, 0, 0)
        asyncio.run(members.change_members(options, ["replica-1"], [load_member(tmp_path / name)]))

    for port, name in enumerate(("oslo", "riga"), 9):
        create_member(tmp_path / name, replace(NEW, name=name, port=port), None)
    replace_by("oslo")
    replace_by("oslo")
    with pytest.raises(ConfigurationError, match="there is no replica replica-1"):
        replace_by("riga")
    assert cluster.configuration.number == 1


def test_a_change_that_waits_for_diverged_replicas_says_so(cluster):
    def diverge(answers):
        for replica, answer in enumerate(answers):
            answer["batch_checksums"] = {"4": str(replica)}

    cluster.fault, cluster.on_submit = diverge, lambda step: None
    cluster.access.change_members = lambda step: asyncio.sleep(0, 1 << 30)
    with pytest.raises(RequestTimeout, match=r"have diverged at sequence number 4.*quorate repair"):
        cluster.run(removing(1))
