from __future__ import annotations

import json
import pickle
from pathlib import Path
from typing import Any

import numpy as np
import pytest

import tidemill
from tidemill.errors import InvalidError

pd = pytest.importorskip("pandas")

ROWS, ODD = 6000, 5000


def logins() -> Any:
    """Returns logins of users who each keep to one country, except in row ODD."""
    rng = np.random.default_rng(1)
    user = rng.integers(0, 20, ROWS)
    country = user % 4
    country[ODD] = (country[ODD] + 1) % 4
    names = np.array(["us", "de", "br", "jp"])
    return pd.DataFrame({"user": [f"u{u}" for u in user], "country": names[country], "size": rng.normal(100, 10, ROWS)})


def test_learn_scores_each_row_and_every_entrance_agrees(client: tidemill.Client, tmp_path: Path) -> None:
    rows = logins()
    model = client.learn(rows, anomalies=True, by="user", alerts="1 in 500")
    assert model.scores is not None
    scores = model.scores.to_pandas()
    assert list(scores) == ["prediction", "tail", "alert", "why"]
    assert len(scores) == ROWS
    assert scores.prediction.idxmax() == ODD
    reason = json.loads(scores.why[ODD])[0]
    assert (reason["column"], reason["value"], reason["reason"]) == ("country", rows.country[ODD], "unusual for key")
    assert model.alerts is not None
    assert (model.alerts.alerts, model.alerts.rows, model.alerts.budget) == (scores.alert.sum(), ROWS, 500)
    assert model.incidents[0]["key"] == f'user "{rows.user[ODD]}"'
    assert model.predict(rows, replay=True).to_pandas()[list(scores)].equals(scores)
    assert "alerts" in model.job.status().line()

    new = pd.DataFrame({"user": ["u1", "u1"], "country": ["de", "jp"], "size": [100.0, 100.0]})
    served = model.predict(new).to_pandas()
    assert list(served) == ["prediction", "tail", "alert", "why", "version"]
    assert served.alert.tolist() == [False, True]
    assert model.predict(new.iloc[1].to_dict()).to_pandas().why[0] == served.why[1]
    assert client.predict(model.model, new, explain=True).to_pandas().equals(served)
    assert list(model.predict(new.iloc[:0]).to_pandas()) == list(served)
    np.testing.assert_allclose(model.contributions(new).scores, served.prediction, rtol=1e-5)

    model.save(tmp_path / "odd.tidemill")
    with tidemill.load(tmp_path / "odd.tidemill") as exported:
        assert exported.predict(new).to_pandas().equals(served)
        replayed = exported.predict(new, replay=True).to_pandas()  # the second row is scored after the first is counted
        assert replayed[:1].equals(served[:1])
        assert replayed.alert.tolist() == [False, True]
    assert pickle.loads(pickle.dumps(model)).predict(new).to_pandas().equals(served)

    measured = model.evaluate(new.assign(bad=[0, 1]), label="bad")
    assert (measured.auc, measured.log_loss) == (1, None)
    assert [b["recall"] for b in measured.figures["budgets"] if b["budget"] == 500] == [1]


def test_a_job_spec_has_anomalies_in_place_of_a_label(client: tidemill.Client) -> None:
    client.produce("unlabelled", logins())
    spec = tidemill.JobSpec("unlabelled", tidemill.Stream("unlabelled"), anomalies={"by": ["user"]})
    spec.train = tidemill.Train(until_end=True)
    status = client.submit(spec).wait("finished", timeout=60)
    assert status.served is None
    assert status.alerts is not None
    assert ("country", "unusual for key") in [reason[:2] for reason in status.alerts.reasons]


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        ({}, "either label"),
        ({"label": "size", "anomalies": True}, "either label"),
        ({"label": "size", "by": "user"}, "without a label"),
        ({"anomalies": True, "by": "usr"}, "usr"),
        ({"anomalies": True, "alerts": "0.1%"}, "1 in 1000"),
    ],
)
def test_wrong_arguments_are_explained(client: tidemill.Client, arguments: dict[str, Any], says: str) -> None:
    with pytest.raises(InvalidError, match=says):
        client.learn(logins(), **arguments)
