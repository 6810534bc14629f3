"""Code that all peers share: it loads the rows, measures quality and prints the result.

The rows are in files that `tidemill bench peers` writes: labels.npy [n] float32 of 0 and 1, numbers.npy [n, 13] float32, and
ids.npy [n, 26] int32, hashed to 2^bits by Tidemill's own hash function. clicks.parquet has the same rows with their raw
values. The subfolder `later` has the same files for the rows that follow.
"""

import argparse
import json
import os
import resource
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import numpy as np


def arguments(about, *models):
    """Returns a parser for the arguments that every peer accepts."""
    p = argparse.ArgumentParser(description=about)
    p.add_argument("--rows", required=True, help="folder with the rows")
    p.add_argument("--model", choices=models, default=models[0])
    p.add_argument("--batch", type=int, default=512)
    p.add_argument("--bits", type=int, default=22, help="ids lie below 2**bits")
    p.add_argument("--threads", type=int, default=os.cpu_count())
    p.add_argument("--source", choices=["prepared", "file"], default="prepared", help="with file, the whole way is timed")
    return p


def load(folder, in_memory=True):
    """Returns labels, numbers and ids as arrays, either in memory or memory-mapped."""
    names = ("labels", "numbers", "ids")
    return [np.load(os.path.join(folder, n + ".npy"), mmap_mode=None if in_memory else "r") for n in names]


def source(a: argparse.Namespace, arrays: Sequence[Any], rows: int) -> tuple[int, Callable[[], Iterator[Sequence[Any]]]]:
    """Returns the chunk size, which is a multiple of the batch, and a function that reads the first `rows` rows from --source."""
    if a.source == "file":
        import parquet_rows  # imported late, because it needs pyarrow

        size = max(1, parquet_rows.CHUNK_ROWS // a.batch) * a.batch
        next(parquet_rows.read(a.rows, a.bits, a.batch, a.batch))  # warm-up: load pyarrow's modules and threads
        return size, lambda: parquet_rows.prefetched(a.rows, a.bits, rows, size)
    size = max(1, 65536 // a.batch) * a.batch
    return size, lambda: ([t[lo : min(lo + size, rows)] for t in arrays] for lo in range(0, rows, size))


def auc(scores, labels):
    """Returns the AUC: the probability that a positive row scores above a negative one. Ties count half."""
    scores, labels = np.asarray(scores, np.float64), np.asarray(labels) > 0.5
    order = np.argsort(scores, kind="stable")
    ranked = scores[order]
    # Equal scores share the mean of their 1-based ranks.
    first = np.flatnonzero(np.r_[True, ranked[1:] != ranked[:-1]])
    sizes = np.diff(np.r_[first, len(ranked)])
    ranks = np.repeat(first + (sizes + 1) / 2, sizes)
    positives = int(labels.sum())
    negatives = len(labels) - positives
    if positives == 0 or negatives == 0:
        return None
    return float((ranks[labels[order]].sum() - positives * (positives + 1) / 2) / (positives * negatives))


def last_tenth(n):
    """Returns the index of the first row in the last tenth of n rows."""
    return n - n // 10


class Clock:
    """Measures the wall time and CPU time since its creation."""

    def __init__(self):
        self.wall, self.cpu = time.perf_counter(), time.process_time()

    def read(self):
        return time.perf_counter() - self.wall, time.process_time() - self.cpu


def peak_bytes() -> int:
    """Returns the peak resident memory of this process so far."""
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return peak if sys.platform == "darwin" else peak * 1024


def finish_pass(
    a: argparse.Namespace,
    clock: Clock,
    scores: np.ndarray,
    labels: np.ndarray,
    weights: Sequence[Any],
    predict: Callable[[np.ndarray, np.ndarray], Any],
    version: str,
) -> None:
    """Stops the clock of a pass that has predicted `scores`, and prints the result.

    A pass from the file first saves the weights. Its model then scores the later rows, by predict(numbers, ids).
    """
    n = len(scores)
    if a.source == "prepared":
        say(n, clock.read(), auc(scores[last_tenth(n) :], labels[last_tenth(n) : n]), threads=a.threads, version=version)
        return
    import parquet_rows  # imported late, because it needs pyarrow

    with tempfile.TemporaryFile(dir=a.rows) as out:
        for w in weights:
            np.save(out, np.asarray(w))
        took, peak = clock.read(), peak_bytes()
    later = os.path.join(a.rows, "later")
    rows = len(load(later)[0])
    y, x, ids = next(parquet_rows.read(later, a.bits, rows, rows))
    say(n, took, auc(predict(x, ids), y), max_rss_bytes=peak, threads=a.threads, version=version)


def say(rows, clock, quality, **more):
    """Prints the result as one line of JSON. clock is what Clock.read returned. `more` adds or replaces fields."""
    seconds, cpu = clock
    print(
        json.dumps(
            {
                "rows": rows,
                "seconds": seconds,
                "rows_per_second": rows / seconds,
                "cpu_seconds": cpu,
                "max_rss_bytes": peak_bytes(),
                "quality": quality,
                **more,
            }
        ),
        flush=True,
    )
