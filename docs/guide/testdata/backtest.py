"""Writes a small job and a LightGBM model, for the first rows of the page's payments."""

from pathlib import Path

import lightgbm
import pandas as pd

import tidemill

frame = pd.read_csv("payments.csv", parse_dates=["ts"], nrows=10_000)
Path("job.yaml").write_text(Path("logistic.yaml").read_text())
lightgbm.LGBMClassifier(n_estimators=20, n_jobs=1, verbose=-1).fit(frame[["amount"]][:7000], frame["fraud"][:7000]).booster_.save_model("model.txt")
