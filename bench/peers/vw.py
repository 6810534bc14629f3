"""Vowpal Wabbit: logistic regression in one pass, from its text file or from its cache.

From the file, the timed pass saves the model, which then scores the later rows. From the cache, a second, untimed pass writes the
predictions. VW is deterministic, so both passes train the same model.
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
    a = peer.arguments(__doc__, "adaptive", "ftrl", "default").parse_args()
    os.chdir(a.rows)  # VW splits its command line at spaces, and the folder's path may contain some
    train, cache = [*options(a.model, a.bits), "-d", "rows.vw"], "rows.cache"
    n = len(np.load("labels.npy"))
    with tempfile.TemporaryDirectory(dir=".") as folder:
        model, out = (os.path.join(os.path.basename(folder), name) for name in ("model", "predictions"))
        if a.source == "file":
            train += ["-f", model, "--predict_only_model"]
            score = ["--quiet", "--no_stdin", "-t", "-i", model, "-d", "later/rows.vw"]
            labels, first = np.load("later/labels.npy"), 0
        else:
            if not os.path.exists(cache):
                # An untimed pass builds the cache, under a temporary name until it is complete.
                run([*train, "--cache_file", cache + ".part", "-k"])
                os.rename(cache + ".part", cache)
            train += ["--cache_file", cache]
            score, labels, first = train, np.load("labels.npy"), peer.last_tenth(n)
        clock = peer.Clock()
        run(train)
        took, peak = clock.read(), peer.peak_bytes()
        run([*score, "-p", out])
        scores = np.loadtxt(out, dtype=np.float64, usecols=0)
    if len(scores) != len(labels):
        raise SystemExit(f"VW predicted {len(scores)} of {len(labels)} rows")
    # VW uses two threads: the learner and a parser.
    peer.say(n, took, peer.auc(scores[first:], labels[first:]), max_rss_bytes=peak, threads=2, version=vowpalwabbit.__version__)


if __name__ == "__main__":
    main()
