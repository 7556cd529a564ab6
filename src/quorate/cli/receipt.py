"""`quorate receipt`: check a receipt, without a cluster."""

from __future__ import annotations

from pathlib import Path

import click
import msgspec

from quorate.cli.common.directory import ClusterCommand, directory_argument
from quorate.cli.common.options import json_option
from quorate.cli.common.output import print_json, say
from quorate.cli.common.proofs import chosen_anchor, trust_options
from quorate.errors import InvalidProof
from quorate.proofs import verification
from quorate.proofs.files import read_file
from quorate.proofs.receipt import KIND
from quorate.proofs.trust import configuration_in, oldest_fingerprint


@click.group()
def receipt() -> None:
    """Check receipts: a quorum's signatures of an operation and its result.

    `quorate invoke` and `quorate objects call` write one with --receipt FILE.

    \b
    Example:  quorate receipt verify bid.json --keys cluster.toml

    Exit codes: 0 it is valid; 1 it is damaged, not vouched for by these keys, or its call failed; 2 a file or an option
    is wrong.
    """


@receipt.command()
@click.argument("file", type=click.Path(path_type=Path))
@trust_options
@click.option("--allow-failed", is_flag=True, help="Also accept the receipt of a call that failed.")
@json_option
def verify(file: Path, keys: Path | None, fingerprint: str | None, allow_failed: bool, as_json: bool) -> None:
    """Check the receipt in FILE. Shows the call, its result and what the proof assumes.

    It needs no cluster, no private key and none of the service's code. Use --keys or --fingerprint to say whose
    signatures you trust. The keys may be from before or after any change of members.

    \b
    Example:  quorate receipt verify bid.json --keys cluster.toml

    Exit codes: 0 it is valid; 1 it is damaged, not vouched for by these keys, or its call failed; 2 a file or an option
    is wrong.
    """
    anchor, trusted = chosen_anchor(keys, fingerprint)
    try:
        proved = verification.verify(read_file(KIND, file), anchor, allow_failed=allow_failed)
    except InvalidProof as error:
        if as_json:
            print_json({"valid": False, "reason": str(error)})
        raise InvalidProof(f"{file} is refused: {error}") from None
    if as_json:
        print_json({"valid": True, **msgspec.to_builtins(proved)})
        return
    say(f"{file} is valid, by {trusted}")
    say(f"  call       {proved.call}")
    say(f"  result     {proved.result}")
    say(f"  client     {proved.client}")
    say(f"  executed   {proved.time.isoformat()}, at sequence number {proved.sequence_number}")
    say(f"  cluster    {proved.cluster_id}, configuration {proved.configuration}")
    say(f"  signed by  {', '.join(key[:16] for key in proved.signers)}")
    say("What the proof assumes:")
    for assumption in proved.assumptions:
        say(f"  - {assumption}")


@receipt.command("fingerprint", cls=ClusterCommand)
@directory_argument
@json_option
def show_fingerprint(directory: Path, as_json: bool) -> None:
    """Print the cluster's fingerprint. Whoever has it can check receipts, also across changes of members.

    \b
    Example:  quorate receipt fingerprint shop

    Exit codes: 0 done; 2 DIRECTORY is wrong.
    """
    text = oldest_fingerprint(configuration_in(directory))
    if as_json:
        print_json({"fingerprint": text})
    else:
        say(text)
