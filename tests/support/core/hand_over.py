"""A primary that steps down."""

from __future__ import annotations

from quorate.core.state import Mode
from support.core.group import Group


def step_down(group: Group, number: int) -> None:
    group.replicas[number].step_down(group.now, group.wall)
    group.settle(number)
    group.run()


def is_in_view(group: Group, view: int) -> bool:
    cores = [group.core(number) for number in range(len(group.replicas)) if number not in group.stopped]
    return all((core.view, core.mode) == (view, Mode.NORMAL) for core in cores)
