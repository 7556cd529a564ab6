"""Makes sure that the replicated state names the version of the classes."""

from __future__ import annotations

from contextlib import suppress

from quorate.client.aio import AsyncClient
from quorate.errors import PermissionDenied
from quorate.services.registry import has_versions


async def pin_version(client: AsyncClient) -> None:
    """Record the active version in the replicated state, as the first ordered call does.

    Until then each replica runs the classes that it first started with, so a joining replica might run newer ones.
    """
    if has_versions(client.configuration.service):
        from quorate.objects.declaration.builtin_methods import VERSION  # slow to import, and only classes need it
        from quorate.objects.proxy.opened import call_of_service, written

        client.format_check.waive()  # an upgrade may need a backup or a replacement first
        operation, _ = written((call_of_service(client, VERSION, ()),))
        with suppress(PermissionDenied):  # the upgrade itself reports the reason
            await client.invoke(operation)
