"""Trains LightGBM each night on all rows so far, while an online model corrects its score during the day.

python examples/nightly/run.py [NIGHTS]"""

import shutil
import sys
import tempfile
from pathlib import Path

import lightgbm
import numpy as np
import pandas as pd
from sklearn.metrics import log_loss

import tidemill

here = Path(__file__).parent
nights = int(sys.argv[1]) if len(sys.argv) > 1 else 5
rows = pd.read_csv(here.parent / "power" / "elec2.csv.gz")
x, y = rows.drop(columns="class"), rows["class"]
# The first third is history. The topic gets only later rows, because a score is too optimistic on its model's training rows.
edges = np.linspace(len(rows) // 3, len(rows), nights + 1).astype(int)

with tempfile.TemporaryDirectory() as folder, tidemill.local() as node:
    client, spec = node.client, Path(shutil.copy(here / "job.yaml", folder))
    savepoint, alone = "", []
    print("night    rows  LightGBM  corrected")
    for night, (begin, end) in enumerate(zip(edges, edges[1:]), 1):
        batch = lightgbm.LGBMClassifier(n_estimators=100, learning_rate=0.08, n_jobs=1, verbose=-1).fit(x[:begin], y[:begin])
        batch.booster_.save_model(spec.with_name("model.txt"))
        alone.extend(batch.predict_proba(x[begin:end])[:, 1])

        client.append("prices", rows[begin:end])
        job = client.submit(spec, start_from=savepoint)
        job.wait(examples=len(alone))

        savepoint = f"night{night}"
        job.savepoint(savepoint)
        status = job.cancel()
        print(f"{night:5} {status.progress.examples:7,} {log_loss(y[edges[0] : end], alone):9.4f} {status.progress.loss:10.4f}")
