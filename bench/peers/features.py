"""Times each feature of Tidemill through each interface, beside a peer and another program, and prints the CPU seconds as JSON.

A case runs on a small input, and on inputs with ten times its rows, columns and keys.
"""

import argparse
import dataclasses
import json
import os
import sys
import time
import warnings

from feature_cases import ALL, Case
from feature_inputs import Size
from feature_session import Session


def seconds_of(case: Case, size: Size, program: str, package: str) -> float:
    session = Session(program, package)
    try:
        case.run(session, size)
        return session.cpu
    finally:
        session.close()


def measure(case: Case, size: Size, dimension: str, a: argparse.Namespace) -> dict[str, object]:
    """Returns one run of a case. The peer and the other program run only on the small and the long input."""
    name = f"{case.feature}/via={case.interface}/tenfold={dimension}"
    print("measures", name, file=sys.stderr, flush=True)
    result: dict[str, object] = {"name": name, "rows": size.rows, "cpu": seconds_of(case, size, a.program, a.package)}
    if dimension not in ("none", "rows"):
        return result
    if a.against and (a.against_package or case.interface in ("cli", "http")):
        result["other_cpu"] = seconds_of(case, size, a.against, a.against_package)
    if case.peer:
        work = case.peer(size)
        before = time.process_time()
        work()
        result |= {"peer": case.peer_name, "peer_cpu": time.process_time() - before}
    return result


def main() -> None:
    p = argparse.ArgumentParser(description=__doc__)
    p.add_argument("folder")
    for flag in "--program", "--package", "--against", "--against-package", "--only":
        p.add_argument(flag, default="")
    for flag in "--seed", "--runs":
        p.add_argument(flag, type=int, default=1)
    p.add_argument("--scale", type=float, default=1)
    a = p.parse_args()
    known = dict.fromkeys(case.feature for case in ALL)
    only = a.only.split(",") if a.only else list(known)
    if unknown := [name for name in only if name not in known]:
        raise SystemExit(f"there is no feature {unknown[0]}; there are {', '.join(known)}")
    os.chdir(a.folder)
    warnings.simplefilter("ignore")
    results = []
    for case in ALL:
        if case.feature not in only or (not a.package and case.interface in ("grpc", "python")):
            continue
        small = dataclasses.replace(case.size, rows=round(a.scale * case.size.rows), seed=a.seed)
        for dimension in "none", "rows", *case.grows.split():
            size = small if dimension == "none" else dataclasses.replace(small, **{dimension: 10 * getattr(small, dimension)})
            results += [measure(case, size, dimension, a) for _ in range(a.runs)]
    print(json.dumps(results))


if __name__ == "__main__":
    main()
