"""Decides whether a connection's command is refused before it is queued, answered or sent to the cluster."""

from __future__ import annotations

from quorate.redis.gateway import replies
from quorate.redis.gateway.commands import AUTH_INSIDE_MULTI, BEFORE_AUTH, NOT_AUTHENTICATED, changes_user
from quorate.redis.gateway.forms import check_form
from quorate.redis.gateway.roster import Roster
from quorate.redis.gateway.scanner import Command
from quorate.redis.gateway.session import Session
from quorate.redis.gateway.tools.completion import NOT_INSIDE_MULTI, is_refused_inside_multi


def refuse(session: Session, roster: Roster, command: Command) -> bytes | None:
    """Return the error reply to an invalid or forbidden command, or None. An error also fails an open MULTI."""
    queue = session.queue
    is_shipped_now = queue is None and session.is_authenticated and not session.is_listening
    error = replies.error(command.refusal) if command.refusal else check_form(command, is_shipped_now)
    if error is None and not session.is_authenticated and command.name not in BEFORE_AUTH:
        error = roster.denial(session) or NOT_AUTHENTICATED
    if error is None and session.user.rules is not None:
        error = roster.refusal(session, command.arguments())
    if error is None and queue is not None:
        error = _refuse_inside_multi(roster, command)
    if error is None:
        return None
    if command.name == b"exec":
        session.end_transaction()
        return replies.error(
            b"EXECABORT Transaction discarded because of: " + error.removeprefix(b"-ERR ").removeprefix(b"-")
        )
    if queue is not None:
        queue.is_broken = True
    return error


def _refuse_inside_multi(roster: Roster, command: Command) -> bytes | None:
    if roster.users.are_several and changes_user(command):
        return AUTH_INSIDE_MULTI
    return NOT_INSIDE_MULTI if is_refused_inside_multi(command.arguments()) else None
