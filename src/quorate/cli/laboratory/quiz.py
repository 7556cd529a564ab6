"""`quorate generals quiz`: a Byzantine Generals exercise in which the user decides as a lieutenant."""

from __future__ import annotations

from typing import Final

import click

from quorate.cli.common.output import print_json, say
from quorate.generals.oral import OralRun
from quorate.generals.orders import Order
from quorate.generals.quiz import YOU, Answer, Question, answer, riddle
from quorate.generals.words import numbers

COUNTS: Final = ("no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine")


@click.command(short_help="You are a lieutenant, and one of the others lies.")
@click.option("--n", type=int, default=4, show_default=True, help="Number of generals.")
@click.option("--seed", type=int, default=0, show_default=True, help="Seed that selects the question.")
@click.option("--answer", "is_answered", is_flag=True, help="Show the order to obey, and who may be the traitor.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def quiz(n: int, seed: int, is_answered: bool, as_json: bool) -> None:
    """You are lieutenant 1, and one of the others is a traitor: what do you obey?

    \b
    Example:  quorate generals quiz --seed 7
              quorate generals quiz --seed 7 --answer
    """
    question = riddle(n, seed)
    if as_json:
        print_json(_document(question, answer(question) if is_answered else None))
    elif is_answered:
        _print_answer(answer(question))
    else:
        _print_question(question)


def _print_question(question: Question) -> None:
    say(f"You are lieutenant {YOU}. One of the other {COUNTS[question.n - 1]} is a traitor.")
    say(f"  0, your commander, says  {question.told}")
    for other, said in question.reports.items():
        say(f"  {f'{other} says that he said':<23}  {said}")
    say("What do you obey? Who is the traitor?       (--answer tells)")


def _print_answer(found: Answer) -> None:
    agreeing = found.votes.count(found.order)
    against = len(found.votes) - agreeing
    if agreeing > against:
        verdict = f"Obey {found.order}, {agreeing} to {against}."
    else:
        verdict = f"Obey {found.order}: {agreeing} to {against} is no majority, and without one the loyal retreat."
    if len(found.worlds) == 1:
        say(f"{verdict} Only one world looks like this to you:")
    else:
        say(f"{verdict} {COUNTS[len(found.worlds)].capitalize()} worlds look like this to you:")
    for world in found.worlds:
        say(f"  {min(world.problem.traitors)} is the traitor  {_story(world)}")
    if len(found.worlds) == 1:
        say("More than one lieutenant contradicts him, and only one general lies.")
    else:
        say("You cannot know which, and need not.")


def _story(world: OralRun) -> str:
    """Describe what the commander ordered in a run, and what the other lieutenants obey."""
    others = [each for each in world.problem.loyal_lieutenants if each != YOU]
    obeys = f"{numbers(others)} obey{'s' if len(others) == 1 else ''} {world.decisions[others[0]]}"
    if world.problem.is_commander_loyal:
        return f"the commander said {world.problem.order} to all; {obeys}"
    told: dict[Order, list[str]] = {}
    for lieutenant in world.problem.lieutenants:
        told.setdefault(str(world.heard((), lieutenant)), []).append("you" if lieutenant == YOU else str(lieutenant))
    order, hearers = min(told.items(), key=lambda each: len(each[1]))
    whom = f"{hearers[0]} alone" if len(hearers) == 1 else f"{', '.join(hearers[:-1])} and {hearers[-1]}"
    return f"he said {order} to {whom}; {obeys} all the same"


def _document(question: Question, found: Answer | None) -> dict[str, object]:
    document: dict[str, object] = {
        "you": YOU,
        "n": question.n,
        "commander_says": question.told,
        "others_say_he_said": {str(other): said for other, said in question.reports.items()},
    }
    if found is not None:
        document["obey"] = found.order
        document["may_be_the_traitor"] = [min(world.problem.traitors) for world in found.worlds]
    return document
