"""Compare generated programs with plain Python. Example: make like-python ARGS="--first 500 --count 1" """

import argparse
import gc
import sys
import time
import traceback
from collections import Counter
from hashlib import sha256
from multiprocessing import get_context

from objects.like_python.judge import Difference, complaints_about, judge
from objects.like_python.programs import Program

PROGRAMS_A_PROCESS = 500
"""Classes are cached for the life of a process."""


def judge_all(seeds):
    """The digests and counts of these programs, the failures by seed, and the processor time."""
    digests, counts, failures, start = b"", Counter(), {}, time.process_time()
    for seed in seeds:
        gc.freeze()  # or the collector goes through all of these classes again and again
        try:
            verdict = judge(seed)
        except Difference as difference:
            failures[seed] = str(difference)
        except Exception:  # noqa: BLE001 - the other seeds go on
            failures[seed] = f"{Program(seed)}\n\nseed {seed}:\n{traceback.format_exc()}"
        else:
            digests += verdict.digest
            counts += verdict.counts
    return digests, counts, failures, time.process_time() - start


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--count", type=int, default=20_000, help="the number of programs")
    parser.add_argument("--jobs", type=int, default=1, help="the number of processes")
    options = parser.parse_args()
    seeds = range(options.first, options.first + options.count)
    parts = [seeds[start : start + PROGRAMS_A_PROCESS] for start in range(0, len(seeds), PROGRAMS_A_PROCESS)]
    digest, counts, failed, done, seconds = sha256(), Counter(), [], 0, 0
    with get_context("fork").Pool(options.jobs, maxtasksperchild=1) as pool:
        for part, (digests, more, failures, spent) in zip(parts, pool.imap(judge_all, parts), strict=True):
            digest.update(digests)
            counts, done, seconds = counts + more, done + len(part), seconds + spent
            if failures and not failed:
                print(failures[min(failures)])
            failed += failures
            print(
                f"{done} of {len(seeds)} programs, {len(failed)} differ, {seconds / done * 1000:.0f} ms each",
                flush=True,
            )
    complaints = [*complaints_about(counts), *([f"these seeds differ: {failed}"] if failed else [])]
    print(f"calls: {dict(counts.most_common())}", *complaints, f"digest of all states: {digest.hexdigest()}", sep="\n")
    return bool(complaints)


if __name__ == "__main__":
    sys.exit(main())
