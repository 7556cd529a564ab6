"""`quorate evidence`: gather and check the evidence against replicas."""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path
from typing import NamedTuple

import click

from quorate.admin.connecting import NO_WAIT, connect
from quorate.cli.common.directory import ClusterCommand, directory_argument
from quorate.cli.common.options import json_option, replica_timeout_option
from quorate.cli.common.output import print_json, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.cli.common.proofs import chosen_anchor, trust_options
from quorate.config import ClusterConfiguration
from quorate.errors import ConfigurationError, InvalidProof
from quorate.exit_codes import ExitCode
from quorate.folders.folder import load_client
from quorate.monitor import suspects
from quorate.monitor.health import assess
from quorate.monitor.survey import ask_all
from quorate.proofs.evidence import INNOCENT_CAUSES, KIND, REMEDY, Evidence
from quorate.proofs.evidence import verify as verify_evidence
from quorate.proofs.files import read_file, write_file
from quorate.runtime.health.agreement import name_replicas
from quorate.text.wording import printable


@click.group()
def evidence() -> None:
    """Gather and check evidence: signed messages that contradict each other or the protocol.

    \b
    Example:  quorate evidence list shop
              quorate evidence export shop found

    Exit codes: 0 done; 1 a file proves nothing, or replicas do not answer; 2 an argument is wrong; 3 `list` has found
    something.
    """


class _Findings(NamedTuple):
    configuration: ClusterConfiguration
    gathered: suspects.Gathered
    observations: list[suspects.Observation]
    silent: list[int]

    @property
    def is_complete(self) -> bool:
        return not self.silent and not self.gathered.unproved

    def gaps(self) -> dict[str, list[int]]:
        return {"unreachable": self.silent, "unproved": self.gathered.unproved}

    def say_gaps(self) -> None:
        if self.silent:
            say(f"There may be more at {name_replicas(self.silent)}, from which no answer came.")
        if self.gathered.unproved:
            say(f"The evidence claimed by {name_replicas(self.gathered.unproved)} did not come, or is false.")


def _find(directory: Path, timeout: float) -> _Findings:
    own_key = load_client(directory, ask_passphrase)[0].public_key.hex()

    async def ask() -> _Findings:
        async with connect(directory, NO_WAIT) as client:
            answers = await ask_all(client, timeout)
            configuration = client.configuration
            gathered = await suspects.gather(client, directory, answers, timeout)
        replicas = assess(configuration, answers).replicas
        observations = [*suspects.refused(replicas), *suspects.outvoted(replicas, own_key)]
        return _Findings(configuration, gathered, observations, [one.id for one in replicas if not one.reachable])

    return asyncio.run(ask())


@evidence.command("list", cls=ClusterCommand)
@directory_argument
@replica_timeout_option
@json_option
@passphrase_option
def list_evidence(directory: Path, timeout: float, as_json: bool) -> None:
    """Fetch and verify the replicas' evidence. Unproven observations are listed separately.

    The replicas' folders in DIRECTORY are read too, so it also works when the cluster is down.

    \b
    Example:  quorate evidence list shop

    Exit codes: 0 nothing was found; 1 nothing was found, but a replica has not answered; 2 DIRECTORY is wrong; 3 there
    is evidence against a present member, or an observation that one faulty replica cannot have fabricated.
    """
    found = _find(directory, timeout)
    proofs, present = found.gathered.evidence, found.configuration
    if as_json:
        described = [_as_object(one) | {"is_member": suspects.is_member(one, present)} for one in proofs]
        observations = [one._asdict() for one in found.observations]
        print_json({"evidence": described, "observations": observations, **found.gaps()})
    else:
        say("Evidence, which anybody can check:" + ("" if proofs else " none"))
        for one in proofs:
            _print(one, present)
        if any(suspects.is_member(one, present) for one in proofs):
            _print_advice()
        say("Observations, which are no proof:" + ("" if found.observations else " none"))
        for observation in found.observations:
            say(f"  {observation.text}")
        found.say_gaps()
    if any(suspects.is_member(one, present) for one in proofs) or any(
        one.is_corroborated for one in found.observations
    ):
        sys.exit(ExitCode.EVIDENCE_FOUND)
    sys.exit(0 if found.is_complete else 1)


@evidence.command(cls=ClusterCommand)
@directory_argument
@click.argument("folder", type=click.Path(path_type=Path, file_okay=False))
@replica_timeout_option
@json_option
@passphrase_option
def export(directory: Path, folder: Path, timeout: float, as_json: bool) -> None:
    """Write each piece of evidence to a file in FOLDER. Check the files with `quorate evidence verify`.

    The files have the replicas' addresses and settings, and no operations or results.

    \b
    Example:  quorate evidence export shop found

    Exit codes: 0 done, also if there is none; 1 a replica has not answered, so there may be more; 2 DIRECTORY or FOLDER
    is wrong.
    """
    found = _find(directory, timeout)
    files = {folder / f"{one.name}.json": one for one in found.gathered.evidence}
    try:
        for path, one in files.items():
            folder.mkdir(parents=True, exist_ok=True)
            write_file(path, one.to_bytes())
    except OSError as error:
        raise ConfigurationError(f"{folder} cannot be written: {error.strerror}; name another folder") from None
    if as_json:
        print_json({"files": list(map(str, files)), **found.gaps()})
    else:
        say("\n".join(map(str, files)) or "There is no evidence.")
        found.say_gaps()
    sys.exit(0 if found.is_complete else 1)


@evidence.command()
@click.argument("files", metavar="FILE...", nargs=-1, required=True, type=click.Path(path_type=Path))
@trust_options
@json_option
def verify(files: tuple[Path, ...], keys: Path | None, fingerprint: str | None, as_json: bool) -> None:
    """Verify evidence files offline, and show which key signed what.

    Use --keys or --fingerprint to say whose cluster it is.

    \b
    Example:  quorate evidence verify found/*.json --keys cluster.toml

    Exit codes: 0 all are valid; 1 one is damaged, or proves nothing; 2 a file or an option is wrong.
    """
    anchor, trusted = chosen_anchor(keys, fingerprint)
    rows: list[dict[str, object]] = []
    for file in files:
        try:
            one = verify_evidence(read_file(KIND, file), anchor)
        except InvalidProof as error:
            rows.append({"file": str(file), "valid": False, "reason": str(error)})
            if not as_json:
                say(f"{printable(str(file))} is not valid: {error}")
        else:
            rows.append({"file": str(file), "valid": True, **_as_object(one)})
            if not as_json:
                say(f"{printable(str(file))} is valid, by {trusted}")
                _print(one)
    if as_json:
        print_json({"files": rows})
    elif any(row["valid"] for row in rows):
        _print_advice()
    sys.exit(0 if all(row["valid"] for row in rows) else 1)


def _as_object(one: Evidence) -> dict[str, object]:
    return {
        "name": one.name,
        "key": one.key,
        "replica": one.charge.replica,
        "configuration": one.configuration.number,
        "offence": one.charge.offence,
        "signed": one.charge.text,
        "innocent_causes": INNOCENT_CAUSES,
        "remedy": REMEDY,
    }


def _print(one: Evidence, present: ClusterConfiguration | None = None) -> None:
    say(f"  key      {one.key}")
    say(f"    of     {suspects.describe_accused(one, present)}")
    say(f"    signed {one.charge.text}")


def _print_advice() -> None:
    say("  A signature shows the key, and not the intent. Innocent causes:")
    for cause in INNOCENT_CAUSES:
        say(f"    - {cause}")
    say(f"  What to do: {REMEDY}.")
