"""Exports PyTorch models, and compares their files with PyTorch. These tests need no node."""

from __future__ import annotations

import copy
import functools
import pathlib
import re
from collections.abc import Callable
from typing import Any

import numpy as np
import pytest
import torch_models as models
from torch_models import ITEMS, LENGTH, TWO_LOSSES, USERS, VALUES, events, loss_of, tensors
from torch_worker import LOGITS, Worker, module, nn, torch

from tidemill import InvalidError
from tidemill.torch import _private
from tidemill.torch._lower_moves import LOWER
from tidemill.torch._training import is_initial, looks_random

F = nn.functional
ROWS = events(40)


@pytest.fixture(autouse=True)
def seed() -> None:
    torch.manual_seed(1)


MODELS: dict[str, Callable[[], Any]] = {
    "attention": models.attention,
    "GRU": models.recurrent,
    "LSTM": functools.partial(models.recurrent, nn.LSTM),
    "convolution": models.convolution,
    "own backward pass": models.own_backward,
    "batch normalization": models.normalized,
    "two labels": models.two_labels,
}


@pytest.mark.parametrize("name", MODELS)
def test_gradients_are_those_of_pytorch(name: str, tmp_path: pathlib.Path) -> None:
    model = MODELS[name]()
    worker = Worker(model, tmp_path, tensors(ROWS), **(TWO_LOSSES if name == "two labels" else {}))
    rows = events(50, 2)
    labels = {
        "label": rows.clicked,
        "known": rows.clicked * 0 + 1,
        "label bought": rows.bought.fillna(0),
        "known bought": rows.clicked,
    }
    worker.assert_gradients(tensors(rows) | {key: torch.tensor(x.to_numpy()) for key, x in labels.items()}, loss_of(model, rows))
    assert set(worker.exported.features) == {"user", "item", "price", "history"}
    assert worker.manifest["made"].keys() == {"tidemill", "torch", "tensorflow"}


def test_an_export_changes_nothing_and_repeats(tmp_path: pathlib.Path) -> None:
    model = models.normalized(dropout=0.3)
    state, generator = copy.deepcopy(model.state_dict()), torch.get_rng_state()
    assert Worker(model, tmp_path, tensors(ROWS)).exported.hash == Worker(model, tmp_path, tensors(ROWS)).exported.hash
    assert model.training
    assert all(p.grad is None for p in model.parameters())
    assert all(torch.equal(t, state[name]) for name, t in model.state_dict().items())
    assert torch.equal(generator, torch.get_rng_state())


def test_dropout_follows_the_keys(tmp_path: pathlib.Path) -> None:
    """A weight's gradient shows which units of a single row were kept."""
    model = module(lambda self, x: F.dropout(x * self.w, 0.25, self.training).sum(1), w=nn.Parameter(torch.zeros(1000)))
    worker = Worker(model, tmp_path, torch.ones(2, 1000), loss=nn.L1Loss())

    def kept(key: int) -> Any:
        row = {"x": torch.ones(1, 1000), "label": -torch.ones(1), "keys": torch.tensor([key], dtype=torch.uint64)}
        return worker.run([worker.manifest["parameters"][0]["gradient"]], row)[0] * 0.75

    assert set(kept(7).round(5)) == {0, 1}
    assert 700 < kept(7).sum() < 800
    assert (kept(7) == kept(7)).all()
    assert 300 < (kept(7) != kept(8)).sum() < 450


def test_the_columns_of_a_matrix_are_features(tmp_path: pathlib.Path) -> None:
    def forward(self: Any, x: Any) -> Any:
        rows = self.rows(x[:, :2].long() + torch.tensor([0, USERS]))
        return self.out(rows.flatten(1))[:, 0] + x[:, 2] + self.bias[x[:, 1].long()]

    model = module(forward, rows=nn.Embedding(USERS + ITEMS, 3), out=nn.Linear(6, 1), bias=nn.Parameter(torch.zeros(ITEMS)))
    x = torch.stack([tensors(ROWS)[name] for name in ("user", "item", "price")], 1)
    worker = Worker(model, tmp_path, x, features={"x": ["user", "item", "price"]}, values=VALUES)
    assert [(one["feature"], one["table"]) for one in worker.inputs("rows")] == [
        ("user", "rows.0"),
        ("item", "rows.1"),
        ("item", "bias"),
    ]
    assert [table["rows"] for table in worker.manifest["tables"]] == [USERS - 1, ITEMS - 1, ITEMS - 1]
    assert worker.inputs("numbers")[0]["features"] == ["price"]


def test_a_matrix_of_ids_needs_names(tmp_path: pathlib.Path) -> None:
    model = module(lambda self, x: self.rows(x + torch.tensor([0, USERS])).sum((1, 2)), rows=nn.Embedding(USERS + ITEMS, 3))
    x = torch.stack([tensors(ROWS)["user"], tensors(ROWS)["item"]], 1)
    with pytest.raises(InvalidError, match=r"not one list of ids.*features="):
        Worker(model, tmp_path, x, embeddings="fresh")
    assert Worker(model, tmp_path, x, embeddings="fresh", features={"x": ["a", "b"]}).exported.features == ("a", "b")


def test_the_forms_of_an_example_give_one_file(tmp_path: pathlib.Path) -> None:
    model = models.convolution()
    given = tensors(ROWS)
    table = ROWS.assign(**{name: x.tolist() for name, x in given.items() if name != "price"}, text="a")
    forms = [given, tuple(given.values()), {name: x.numpy() for name, x in given.items()}, table]
    assert len({Worker(model, tmp_path, form).exported.hash for form in forms}) == 1
    assert "buyer" in Worker(model, tmp_path, given, features={"user": "buyer"}).exported.features
    assert Worker(model, tmp_path, {name: x[:1] for name, x in given.items()}).exported.tables == ("items", "users")


def test_ids_may_begin_at_one(tmp_path: pathlib.Path) -> None:
    model = module(lambda self, user: self.users(user - 1).sum(1), users=nn.Embedding(5, 2))
    worker = Worker(model, tmp_path, torch.tensor([1, 5, 3]), values={"user": range(6)})
    assert worker.exported.embedding_rows == 5
    assert worker.parts["rows.bin"].endswith(model.users.weight.detach().numpy().tobytes())


def test_lists_may_be_padded_in_front_with_another_id(tmp_path: pathlib.Path) -> None:
    model = module(lambda self, ids: self.items(ids)[:, -2:].sum((1, 2)) / (1 + (ids != 9).sum(1)), items=nn.Embedding(10, 2, 9))
    (rows,) = Worker(model, tmp_path, torch.tensor([[9, 9, 0], [9, 3, 4]]), values={"ids": range(10)}).inputs("rows")
    assert (rows["padding"], rows["pad_front"], rows["keep_last"]) == ("9", True, True)


def test_an_embedding_of_computed_numbers_is_a_dense_weight(tmp_path: pathlib.Path) -> None:
    model = module(lambda self, hour: self.parts(hour // 6).sum(1), parts=nn.Embedding(4, 2))
    worker = Worker(model, tmp_path, torch.arange(24))
    assert "parts.weight is read at computed positions, so it does not grow" in worker.notes
    (got,) = worker.run([worker.manifest["prediction"]["tensor"]], {"hour": torch.tensor([7, 23])})
    np.testing.assert_allclose(got[:, 0], model(torch.tensor([7, 23])).sigmoid().detach(), rtol=1e-6)
    with pytest.raises(pytest.importorskip("tensorflow").errors.InvalidArgumentError, match="is not in"):
        worker.run([worker.manifest["prediction"]["tensor"]], {"hour": torch.tensor([99])})


def pinball(out: Any, label: Any) -> Any:
    return torch.maximum(0.9 * (label - out), -0.1 * (label - out)).mean()


def focal(out: Any, label: Any) -> Any:
    missed = F.binary_cross_entropy_with_logits(out, label, reduction="none")
    return ((1 - (-missed).exp()) ** 2 * missed).mean()


def same(x: Any) -> Any:
    return x


def logistic(**variations: Any) -> dict[str, Any]:
    return {"loss": "logistic", "cross_entropy": variations}


# The loss, the width and the last function of the model, the label, the objective, and what is served of the model's output.
LOSSES: dict[str, tuple[Any, int, Callable[[Any], Any], str, Any, Callable[[Any], Any]]] = {
    "logits": (LOGITS, 1, same, "binary", None, torch.sigmoid),
    "function of logits": (F.binary_cross_entropy_with_logits, 1, same, "binary", None, torch.sigmoid),
    "probabilities": (nn.BCELoss(), 1, torch.sigmoid, "binary", None, same),
    "function of probabilities": (F.binary_cross_entropy, 1, torch.sigmoid, "binary", None, same),
    "weighted": (
        nn.BCEWithLogitsLoss(pos_weight=torch.tensor(3)),
        1,
        same,
        "binary",
        logistic(class_weights=[1, 3]),
        torch.sigmoid,
    ),
    "focal": (focal, 1, same, "binary", logistic(gamma=2), torch.sigmoid),
    "classes": (nn.CrossEntropyLoss(), 3, same, "multiclass", None, lambda x: x.softmax(1)),
    "function of classes": (F.cross_entropy, 3, same, "multiclass", None, lambda x: x.softmax(1)),
    "logarithms": (nn.NLLLoss(), 3, lambda x: x.log_softmax(1), "multiclass", None, torch.exp),
    "squared": (F.mse_loss, 1, same, "regression", None, same),
    "absolute": (nn.L1Loss(), 1, same, "regression", {"loss": "absolute"}, same),
    "huber": (nn.HuberLoss(delta=2), 1, same, "regression", {"loss": "huber", "huber_delta": 2}, same),
    "smooth": (nn.SmoothL1Loss(beta=0.5), 1, same, "regression", {"loss": "huber", "huber_delta": 0.5}, same),
    "poisson": (nn.PoissonNLLLoss(), 1, same, "regression", {"loss": "poisson"}, torch.exp),
    "quantile": (pinball, 1, same, "regression", {"loss": "quantile", "quantile": 0.9}, same),
    "unknown": (lambda out, y: ((out - y) ** 4).mean(), 1, same, "regression", None, same),
}


@pytest.mark.parametrize("name", LOSSES)
def test_a_loss_is_recognized(name: str, tmp_path: pathlib.Path) -> None:
    loss, width, last, label, objective, served = LOSSES[name]
    model = module(lambda self, x: last(self.out(x)), out=nn.Linear(3, width))
    x = torch.randn(11, 3)
    worker = Worker(model, tmp_path, x, loss=loss)
    assert (worker.manifest["label"]["type"], worker.manifest["prediction"].get("objective")) == (label, objective)
    np.testing.assert_allclose(
        worker.run([worker.manifest["prediction"]["tensor"]], {"x": x})[0], served(model(x)).detach(), atol=1e-6
    )
    labels = torch.arange(11) % max(2, width)
    worker.assert_gradients({"x": x, "label": labels}, loss(model(x), labels if width > 1 else labels[:, None].float()))
    assert not worker.manifest.get("compares_rows")
    assert ("own_loss" in worker.manifest) == (name == "unknown")


def test_a_penalty_and_class_weights_keep_the_formula(tmp_path: pathlib.Path) -> None:
    model = nn.Sequential(nn.utils.parametrizations.weight_norm(nn.Linear(3, 4)), nn.Linear(4, 1), nn.Flatten(0))
    x, labels = torch.randn(11, 3), torch.arange(11.0) % 2

    def penalized(out: Any, label: Any) -> Any:
        return LOGITS(out, label) + 0.1 * model[1].weight.square().sum()

    worker = Worker(model, tmp_path, {"x": x}, loss=penalized, forward=lambda model, batch: model(batch["x"]))
    assert worker.manifest["prediction"] | {"tensor": ""} == {"tensor": "", "kind": "probability", "width": 1}
    worker.assert_gradients({"x": x, "label": labels}, penalized(model(x), labels))
    worker = Worker(model, tmp_path, {"input": x}, class_weight={1: 4})
    assert worker.manifest["prediction"]["objective"] == logistic(class_weights=[1, 4])
    worker.assert_gradients({"input": x, "label": labels}, F.binary_cross_entropy_with_logits(model(x), labels, 1 + 3 * labels))


def test_a_loss_may_compare_rows(tmp_path: pathlib.Path) -> None:
    def pairwise(out: Any, label: Any) -> Any:
        return (F.softplus(out[None] - out[:, None]) * (label[:, None] > label[None])).mean()

    model = module(lambda self, x: self.out(x)[:, 0], out=nn.Linear(3, 1, bias=False))
    x, labels = torch.randn(11, 3), torch.arange(11.0) % 2
    worker = Worker(model, tmp_path, x, loss=pairwise, label="binary")
    assert worker.manifest["compares_rows"]
    assert worker.manifest["prediction"]["kind"] == "value"
    with pytest.raises(InvalidError, match="served as they are"):
        Worker(model, tmp_path, x, loss=pairwise, label="binary", prediction="probability")
    worker.assert_gradients({"x": x, "label": labels}, pairwise(model(x), labels))


def test_notes_name_what_the_job_does_otherwise(tmp_path: pathlib.Path) -> None:
    model = models.convolution()
    type(model).regularization_loss = lambda self: 0
    worker = Worker(model, tmp_path, tensors(ROWS), loss=nn.BCEWithLogitsLoss(reduction="sum"))
    for note in ("regularization_loss", "not the mean"):
        assert note in worker.notes


def test_a_large_model_gets_adam(tmp_path: pathlib.Path) -> None:
    for units, optimizer in ((100, None), (20_000, {"dense": {"kind": "adam", "lr": 0.001}})):
        model = nn.Sequential(nn.Linear(1, units), nn.Linear(units, 1))
        assert Worker(model, tmp_path, torch.randn(4, 1)).manifest.get("optimizer") == optimizer


def test_the_default_initialization_is_warned_of(tmp_path: pathlib.Path) -> None:
    model = models.convolution()
    model.users.reset_parameters()
    with pytest.warns(UserWarning, match="rows of users begin with a deviation of about 1") as caught:
        Worker(model, tmp_path, tensors(ROWS))
    assert caught[0].filename.endswith("torch_worker.py")
    nn.init.normal_(model.users.weight, std=0.03)
    assert "deviation" not in Worker(model, tmp_path, tensors(ROWS)).notes


def test_trained_vectors_are_not_lost(tmp_path: pathlib.Path) -> None:
    trained = models.convolution()
    models.train(trained, ROWS, torch.optim.SGD(trained.parameters(), 0.01))
    loaded = models.convolution()
    loaded.load_state_dict(trained.state_dict())
    for model in (trained, loaded):
        with pytest.raises(InvalidError, match=rf'trained or pretrained vectors.*range\({ITEMS}\).*embeddings="fresh"'):
            Worker(model, tmp_path, tensors(ROWS))
        assert Worker(model, tmp_path, tensors(ROWS), values=VALUES).exported.trained
        assert not Worker(model, tmp_path, tensors(ROWS), embeddings="fresh").exported.trained


def test_new_layers_are_not_taken_for_trained_ones() -> None:
    for inputs in range(1, 200):
        assert is_initial(nn.Linear(inputs, 2 + inputs % 40)), inputs
        assert looks_random(torch.randn(inputs, 1 + inputs % 17))
        assert looks_random(torch.rand(50 * inputs, 8))


def test_vectors_that_may_be_trained_are_not_lost(tmp_path: pathlib.Path) -> None:
    def summing(weight: Any, freeze: bool = False) -> Any:
        return module(lambda self, user: self.users(user).sum(1), users=nn.Embedding.from_pretrained(weight, freeze))

    user = torch.arange(9)
    with pytest.raises(InvalidError, match="cannot tell whether embedding 'users' is trained"):
        Worker(summing(torch.randn(500, 8)), tmp_path, user)
    with pytest.raises(InvalidError, match="trained or pretrained"):
        Worker(summing(torch.randn(500, 2) @ torch.randn(2, 8)), tmp_path, user, trained=False)
    frozen = models.convolution()
    frozen.users.requires_grad_(False)
    with pytest.raises(InvalidError, match="'users' is not trainable and has no values"):
        Worker(frozen, tmp_path, tensors(ROWS))
    assert Worker(frozen, tmp_path, tensors(ROWS), values=VALUES).manifest["tables"][1]["frozen"]


def changing(name: str, change: Callable[..., Any]) -> Callable[[Any, Any], Any]:
    """Returns a function that calls a model with one changed input."""
    return lambda model, batch: model(**batch | {name: change(model, **batch)})


def price(change: Callable[..., Any]) -> Callable[[Any, Any], Any]:
    return changing("price", lambda model, **batch: change(batch["price"], batch["item"], model))


def item(change: Callable[..., Any]) -> Callable[[Any, Any], Any]:
    return changing("item", lambda model, **batch: change(batch["item"], batch["price"]))


HERE = r"test_torch\.py:\d+: "
FAULTS = {
    "a branch": (price(lambda x, *_: x if x.max() < 100 else x / 100), HERE + "Python reads a value"),
    "a branch for large batches": (price(lambda x, *_: x if len(x) < 5000 else x / 2), "for 10007 rows, the graph's output"),
    "a branch for small batches": (price(lambda x, *_: x if len(x) > 10 else x / 2), "for 2 rows, the graph's output"),
    "an id as a number": (price(lambda x, item, _: x + item), HERE + "the model uses the ids of 'item' as numbers"),
    "a rule for one id": (price(lambda x, item, _: x + (item == 4700)), HERE + "the model uses the ids of 'item'"),
    "a hidden rule for one id": (price(lambda x, item, _: x + (item - 4700 == 0)), HERE + "the model uses the ids of 'item'"),
    "a rule for large ids": (price(lambda x, item, _: x * (item < 10**6)), HERE + "the model uses the ids of 'item'"),
    "a rule for a quotient": (price(lambda x, item, _: x * (item // 999).bool()), HERE + "the model uses the ids of 'item'"),
    "ids as indices": (price(lambda x, item, _: x + torch.ones(ITEMS)[item]), HERE + "a tensor is read with ids"),
    "hashed ids": (item(lambda ids, _: ids % 1000), HERE + "items.weight is read with ids that the model computes"),
    "chosen ids": (item(lambda ids, x: torch.where(x > 99, 1, ids)), HERE + "items.weight is read with ids"),
    "a whole table": (price(lambda x, _, model: x + model.items.weight.mean()), HERE + "the model reads items.weight"),
    "noise": (price(lambda x, *_: x + torch.randn_like(x)), HERE + "randn_like draws random numbers"),
    "dropout in evaluation": (price(lambda x, *_: F.dropout(x)), HERE + "dropout applies in evaluation"),
    "other rows": (price(lambda x, *_: x - x.mean()), "depends on the other rows of its batch"),
    "earlier rows": (price(lambda x, *_: x.cumsum(0)), "depends on the other rows of its batch"),
    "later rows": (price(lambda x, *_: x.flip(0).cumsum(0).flip(0)), "depends on the other rows of its batch"),
    "NumPy": (price(lambda x, *_: torch.from_numpy(np.tanh(x.numpy()))), HERE + "data leave PyTorch"),
    "a loop over rows": (price(lambda x, *_: torch.stack([p * 2 for p in x])), HERE + "the model's steps depend on the size"),
    "a mask": (price(lambda x, *_: x + x[x > 0].sum()), HERE + "the model selects with a mask"),
    "an unknown op": (price(lambda x, *_: torch.special.bessel_j0(x)), HERE + "op special_bessel_j0 has no translation"),
    "a write to a weight": (
        price(lambda x, _, m: x + m.top[0].bias.data.mul_(1)[0]),
        HERE + "the forward pass changes top.0.bias",
    ),
    "an error": (price(lambda x, *_: x.view(2, 3)), HERE + "the model fails on the example: RuntimeError"),
}


@pytest.mark.parametrize("name", FAULTS)
def test_what_a_graph_would_compute_otherwise_is_refused(name: str, tmp_path: pathlib.Path) -> None:
    forward, message = FAULTS[name]
    with pytest.raises(InvalidError, match=message):
        Worker(models.convolution(), tmp_path, tensors(ROWS), forward=forward)
    assert not list(tmp_path.iterdir())


def test_the_remedies_work(tmp_path: pathlib.Path) -> None:
    """Each change follows the advice for a fault. `rare` stands for a column that the job computes."""
    example = tensors(ROWS) | {"rare": torch.tensor(ROWS.item.to_numpy() == 107)}

    def forward(model: Any, batch: Any) -> Any:
        x = batch["price"]
        x = F.dropout(torch.where(x < 100, x, x / 100), training=model.training) + batch["rare"]
        return model(batch["user"], batch["item"], x, batch["history"])

    assert "rare" in Worker(models.convolution(), tmp_path, example, forward=forward).exported.features


def test_a_refusal_names_a_module_of_pytorch(tmp_path: pathlib.Path) -> None:
    model = nn.Sequential(nn.Linear(3, 3), nn.RReLU(), nn.Linear(3, 1))
    with pytest.raises(InvalidError, match=r"^in RReLU: rrelu_with_noise\w* draws random numbers"):
        Worker(model, tmp_path, torch.randn(4, 3))


def test_a_packed_sequence_is_refused(tmp_path: pathlib.Path) -> None:
    def summary(self: Any, rows: Any, history: Any) -> Any:
        lengths = (history != 0).sum(1).clamp(min=1)
        return self.layer(nn.utils.rnn.pack_padded_sequence(rows, lengths, True, False))[1][0]

    with pytest.raises(InvalidError, match=r"packed sequence.*with gather"):  # models.recurrent follows the advice
        Worker(models.with_ids(summary, 4, layer=nn.GRU(4, 4)), tmp_path, tensors(ROWS))


def test_a_weight_outside_the_model_is_refused(tmp_path: pathlib.Path) -> None:
    model = models.convolution()
    scale = nn.Parameter(torch.ones(()))
    with pytest.raises(InvalidError, match="no parameter of the model"):
        Worker(model, tmp_path, tensors(ROWS), loss=lambda out, label: LOGITS(out * scale, label))
    model.scale = scale
    worker = Worker(model, tmp_path, tensors(ROWS), loss=lambda out, label: LOGITS(out * scale, label))
    assert "scale" in [p["name"] for p in worker.manifest["parameters"]]


def test_a_wrong_tiny_gradient_is_noticed(tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> None:
    model = module(
        lambda self, x: self.out(x) + 1e-5 * (x @ self.w).tanh(), out=nn.Linear(3, 1), w=nn.Parameter(torch.ones(3, 1))
    )
    monkeypatch.setitem(LOWER, "tanh_backward", LOWER["sigmoid_backward"])
    with pytest.raises(InvalidError, match="gradient of w differs"):
        Worker(model, tmp_path, torch.randn(9, 3))


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"loss": None}, "has no loss"),
        ({"loss": {"a": LOGITS, "b": LOGITS}}, "does not match the model's outputs"),
        ({"loss": nn.CrossEntropyLoss(), "label": "multiclass"}, "does not fit an output of width 1"),
        ({"forward": lambda m, b: (m(**b), m(**b).mean())}, "output 'output_2' has the shape"),
        ({"values": {"price": [1]}}, "not looked up in an embedding.*looks up user, item, history"),
        ({"values": {"user": range(USERS + 1)}}, f"has {USERS} rows"),
        ({"values": {"item": [1, 2], "history": [2, 1]}}, "different lists"),
        ({"padding": {"user": "pre"}}, "no list of ids"),
        ({"optimizer": "adam"}, "optimizer is a str"),
        ({"example": tensors(ROWS) | {"user": ROWS.user}}, "input 'user' cannot be used"),
        ({"example": tensors(ROWS) | {"history": ROWS.history}}, "lists of one length"),
        ({"example": tensors(ROWS) | {"item": torch.ones(LENGTH)}}, "different numbers of rows"),
    ],
)
def test_bad_arguments_are_refused(options: dict[str, Any], message: str, tmp_path: pathlib.Path) -> None:
    with pytest.raises(InvalidError, match=message):
        Worker(models.convolution(), tmp_path, **{"example": tensors(ROWS)} | options)


def test_other_versions_of_pytorch(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(torch, "__version__", "2.5.1+cpu")
    with pytest.raises(InvalidError, match="too old"):
        _private.check_version()
    monkeypatch.setattr(torch, "__version__", "3.0.0")
    with pytest.warns(UserWarning, match="newer than the tested versions"):
        _private.check_version()


def test_only_one_file_uses_private_names() -> None:
    private = re.compile(r"torch[\w.]*\._[a-z]|\b(op|func)\._[a-z]")
    files = pathlib.Path(_private.__file__).parent.glob("*.py")
    assert [file.name for file in files if private.search(file.read_text())] == ["_private.py"]
