"""Vowpal Wabbit: logistic regression in one pass, from text or from its cache.

Speed is measured on a pass that writes no predictions. Quality is measured on a second, untimed pass that writes them. VW is
deterministic, so both passes train the same model.
"""

import os
import tempfile

import numpy as np
import vowpalwabbit

import peer


def options(model, bits):
    """Returns VW's training options. Rates that are set were tuned for the AUC over the last tenth of a million rows."""
    common = ["--loss_function", "logistic", "-b", str(bits), "--quiet", "--no_stdin"]
    if model == "default":
        return common
    if model == "ftrl":
        return [*common, "--ftrl", "--ftrl_alpha", "0.1", "--ftrl_beta", "1"]
    return [*common, "-l", "0.5", "--power_t", "0.4"]


def run(args):
    """Runs one pass of VW with these arguments. VW reads and learns inside its own loop."""
    vw = vowpalwabbit.Workspace(" ".join(args))
    vw.finish()


def main():
    p = peer.arguments(__doc__, "adaptive", "ftrl", "default")
    p.add_argument("--source", choices=["cache", "text"], default="cache")
    a = p.parse_args()
    os.chdir(a.rows)  # VW splits its command line at spaces, and the folder's path may contain some
    text, cache = "rows.vw", "rows.cache"
    how = options(a.model, a.bits)
    if a.source == "cache" and not os.path.exists(cache):
        # An untimed pass builds the cache, under a temporary name until it is complete.
        run([*how, "-d", text, "--cache_file", cache + ".part", "-k"])
        os.rename(cache + ".part", cache)
    source = ["-d", text, "--cache_file", cache] if a.source == "cache" else ["-d", text]
    clock = peer.Clock()
    run([*how, *source])
    took = clock.read()
    labels = np.load("labels.npy")
    with tempfile.TemporaryDirectory(dir=".") as folder:
        out = os.path.join(folder, "predictions")
        run([*how, *source, "-p", out])
        scores = np.loadtxt(out, dtype=np.float64, usecols=0)
    n = len(labels)
    if len(scores) != n:
        raise SystemExit(f"VW predicted {len(scores)} of {n} rows")
    tail = peer.last_tenth(n)
    # VW uses two threads: the learner and a parser.
    peer.say(n, took, peer.auc(scores[tail:], labels[tail:]), threads=2, version=vowpalwabbit.__version__)


if __name__ == "__main__":
    main()
