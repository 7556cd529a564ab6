"""Follow the deployment guide on five new machines, while a client writes. It needs root.

Example:  make machines-check ARGS="systemd --until install --keep"

Exit codes: 0 all steps passed; 1 a step failed; 2 an option is wrong.
"""

import argparse
import subprocess
import sys
import time
from contextlib import suppress

from tools.machines import kubernetes, systemd, workload
from tools.machines.control import ADMIN, ALL, LOG, TOP, Failure, eventually, machines, on

ENGINES = {"systemd": systemd.STEPS, "kubernetes": kubernetes.STEPS}


def follow(engine: str, until: str | None) -> None:
    print(f"{engine}: booting five machines", flush=True)
    machines("up")
    for step in ENGINES[engine]:
        print(f"{engine}: {step.__name__} ... ", end="", flush=True)
        began = time.monotonic()
        step()
        eventually(ADMIN, "quorate status shop")
        print(f"{workload.check()} ({time.monotonic() - began:.0f} s)", flush=True)
        if step.__name__ == until:
            return


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("engine", nargs="?", choices=ENGINES, help="the default is both")
    parser.add_argument("--until", metavar="STEP", help="stop after this step")
    parser.add_argument("--keep", action="store_true", help="leave the machines running, also after a failure")
    options = parser.parse_args()
    engines = [options.engine] if options.engine else list(ENGINES)
    for engine in engines:
        if options.until and options.until not in (names := [step.__name__ for step in ENGINES[engine]]):
            parser.error(f"the steps of {engine} are {', '.join(names)}")
    TOP.mkdir(parents=True, exist_ok=True)
    LOG.write_text("")
    try:
        for engine in engines:
            follow(engine, options.until)
    except (Failure, subprocess.CalledProcessError) as failure:
        for n in ALL:
            with suppress(Failure):
                on(n, "journalctl --lines 200")
        sys.exit(f"FAILED\n{failure}\n{LOG} has all commands, and the end of each journal")
    finally:
        if options.keep:
            print("The machines keep running: tools/machines/machines.sh enters and removes them.")
        else:
            machines("down")
    print(f"All steps passed. {LOG} has the commands and their output.")


if __name__ == "__main__":
    main()
