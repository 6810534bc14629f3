"""Trains and saves the models that the page imports."""

import lightgbm
import pandas as pd


def fit(x, y, file):
    fitted = lightgbm.LGBMClassifier(n_estimators=20, num_leaves=4, min_child_samples=200, n_jobs=1, verbose=-1).fit(x, y)
    fitted.booster_.save_model(file)
    return fitted


users = pd.read_csv("users.csv")
fit(users[["hour"]], users["churned"], "churn.txt")
rows, columns = pd.read_csv("payments.csv"), ["amount"]
model = fit(rows[columns], rows["fraud"], "model.txt")
