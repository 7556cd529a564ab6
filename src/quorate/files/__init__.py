"""The file service: a POSIX file system on a store. Programs use `quorate.files.client`."""

from typing import Final

from quorate.files.protocol.calls import is_refusal, why_unprovable
from quorate.services.registry import Description, Gateway, lazy

DESCRIPTION: Final = Description(
    service="quorate.files.engine.service:FileService",
    gateway=Gateway(protocol="NFS", command="quorate.cli.gateway_nfs:nfs", port=2049, name="nfs"),
    examples=lazy("quorate.files.tools:examples"),
    encode=lazy("quorate.files.text:encode"),
    show_operation=lazy("quorate.files.text:show_operation"),
    narrator=lazy("quorate.files.history:PathNarrator"),
    for_people=lazy("quorate.files.text:for_people"),
    for_programs=lazy("quorate.files.text:for_programs"),
    is_error=is_refusal,
    why_unprovable=why_unprovable,
    load=lazy("quorate.files.tools:load"),
    sample_operation=lazy("quorate.files.tools:sample_operation"),
    dialect=lazy("quorate.files.lab.dialect:FilesAsRegisters"),
    fixed_at_start=("request_bytes_max", "reply_bytes_max"),
    checks_prefixes=True,
    is_whole_name=lazy("quorate.files.engine.execution:is_whole_name"),
)
