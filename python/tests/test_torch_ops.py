"""Compares the result and the gradients of each translated op with PyTorch's."""

from __future__ import annotations

import functools
import pathlib
from collections.abc import Callable
from typing import Any

import numpy as np
import pytest
from torch_worker import Worker, module, nn, torch

from tidemill.torch._lower_moves import LOWER

F = nn.functional
aten = torch.ops.aten
AT = torch.tensor([2, 0, 2])


def written(x: Any) -> Any:
    y = x.clone()
    row = y[:, 1]
    y[:, :, ::2] *= 3
    y[:, 0] = 0.5
    y[:, 2].copy_(x[:, 3])
    y[:, 3, 1].zero_()
    y[:, 3, 2].fill_(x[0, 0, 0] * 0)
    return y + row[:, None]  # the view has seen the writes


def assigned(x: Any) -> Any:
    y = x.clone()
    y[x > 0.5] = 2
    y[:, AT[:2]] = x[:, 2:]
    return y


def created(x: Any) -> Any:
    blank = [torch.empty(6), torch.empty_like(x), x.new_empty(6), torch.empty_strided([6], [1]), x.new_empty_strided([6], [1])]
    blank += [torch.empty_permuted([6], [0])]
    zeros = torch.zeros(len(x), 1, 1) + torch.zeros_like(x) + x.new_zeros(6) + sum(t.fill_(1) for t in blank)
    ones = torch.ones(len(x), 1, 1) + torch.ones_like(x) + x.new_ones(6) + torch.scalar_tensor(2)
    return x * (zeros + ones + torch.full((len(x), 4, 1), 2.0) + torch.full_like(x, 3) + x.new_full((6,), 4))


def whole(x: Any) -> Any:
    return (x * 9).long()


def applying(name: str, shift: float) -> Callable[[Any], Any]:
    return lambda x: getattr(torch, name)(x + shift) * x


# Each case gets a tensor of the shape [N, 4, 6], with values between 0.1 and 0.9.
CASES: dict[str, Callable[[Any], Any]] = {
    **{n: applying(n, -0.5) for n in ("abs", "acos", "asin", "atan", "ceil", "cos", "cosh", "erf", "erfc", "exp", "expm1")},
    **{n: applying(n, -0.5) for n in ("floor", "neg", "relu", "sigmoid", "sign", "sgn", "sin", "sinh", "tan", "tanh")},
    **{n: applying(n, 0) for n in ("digamma", "lgamma", "log", "log1p", "reciprocal", "round", "rsqrt", "sqrt")},
    **{n: functools.partial(lambda f, x: f(4 * x - 2), getattr(F, n)) for n in ("gelu", "silu", "elu", "softplus", "mish")},
    **{n: functools.partial(lambda f, x: f(4 * x - 2), getattr(F, n)) for n in ("leaky_relu", "hardtanh", "logsigmoid", "glu")},
    "arithmetic": lambda x: (1 - x) * x / (x + 1) - torch.add(x, x, alpha=2) + torch.sub(x, x**2, alpha=3),
    "pow": lambda x: x**1 + x**3 + 2**x + x**x,
    "two arguments": lambda x: torch.atan2(x, x.flip(1)) + torch.maximum(x, 1 - x) * torch.minimum(x, x.flip(2)) + x.xlogy(x + 1),
    "whole division": lambda x: x % 0.3 + x * (whole(x) // 2 + whole(x).div(-2, rounding_mode="trunc")),
    "clamp": lambda x: x.clamp(0.3, 0.6) + x.clamp(min=0.4) + x.clamp_min(0.5) * x.clamp_max(0.7),
    "threshold": lambda x: F.threshold(x, 0.4, 2),
    "comparisons": lambda x: x * ((x < 0.3) + 2 * (x <= 0.4) + 4 * (x >= x.flip(1)) + 8 * (whole(x) == 3) + (whole(x) != 2.5)),
    "logic": lambda x: x * (((x > 0.3) & ~(x > 0.7) | (x > 0.8)) ^ (x > 0.5) * (x < 0.6)),
    "logical": lambda x: x * torch.logical_or(torch.logical_and(whole(x), x > 0.5), torch.logical_not(whole(x) - 2)),
    "bits": lambda x: x * ((whole(x) & 6) + (whole(x) | 1) + (whole(x) ^ 5) + ~whole(x)),
    "not finite": lambda x: x * (x.detach() - 0.5).log().isnan() + x * (1 / (x.detach() - 0.5).relu()).isinf(),
    "where": lambda x: torch.where(x > 0.5, x, x**2).masked_fill(x < 0.2, 3),
    "products": lambda x: (x @ x.mT @ x) + x @ (torch.eye(6) + 1) + torch.einsum("nij,nik->njk", x, x)[:, :4],
    "products with sums": lambda x: (
        torch.baddbmm(x[..., :4], x, x.mT, beta=2, alpha=3) + F.linear(x, torch.ones(4, 6), AT[:1] * 1.0)
    ),
    "bilinear": lambda x: F.bilinear(x[:, 0], x[:, 1], torch.arange(72.0).view(2, 6, 6) / 72),
    "sums": lambda x: x.sum(1, keepdim=True) + x.mean((1, 2), keepdim=True) + x.cumsum(2) + x.logsumexp(1, keepdim=True),
    "prod": lambda x: x * x.detach().prod(2, keepdim=True),
    "extremes": lambda x: x.amax(1) + x.amin(1) + x.max(1).values * x.min(1).values + x.argmax(1) + x.argmin(1),
    "any": lambda x: x * (x > 0.8).any(1, keepdim=True) + x * (x > 0.2).all(2, keepdim=True),
    "variance": lambda x: x.var(2) + x.std(2, correction=0) + torch.var_mean(x, 2)[1],
    "softmax": lambda x: x.softmax(1) + x.log_softmax(-1),
    "order": lambda x: x.topk(2, 1).values * x.topk(2, 1, largest=False).indices + x.sort(2).values[:, :2],
    "norms": lambda x: F.layer_norm(x, [6]) + F.group_norm(x, 2) + F.normalize(x, dim=2) + F.rms_norm(x, [6]),
    "cosine": lambda x: F.cosine_similarity(x, x.flip(1), dim=2),
    "attention": lambda x: F.scaled_dot_product_attention(x, x, x, is_causal=True),
    "conv1d": lambda x: F.conv1d(x, torch.linspace(-1, 1, 24).view(2, 4, 3), torch.ones(2), stride=2, padding=1),
    "conv1d in groups": lambda x: F.conv1d(x, torch.linspace(-1, 1, 24).view(4, 2, 3), padding="same", dilation=2, groups=2),
    "conv2d": lambda x: F.conv2d(x[:, None], torch.linspace(-1, 1, 12).view(2, 1, 2, 3), padding=(1, 0), dilation=(2, 1)),
    "pools": lambda x: F.max_pool1d(x, 3, 2, 1) + F.avg_pool1d(x, 3, 2, 1, count_include_pad=False) + F.adaptive_max_pool1d(x, 3),
    "2d pools": lambda x: F.max_pool2d(x, 2) + F.avg_pool2d(x, (2, 2)) + F.adaptive_avg_pool1d(x, 4)[:, :2, :3],
    "shapes": lambda x: x.permute(0, 2, 1).reshape(-1, 1, 24).squeeze(1).t().t() + aten.alias(x).flatten(1) + torch.tensor(1.0),
    "copies": lambda x: x[:, :1].expand(-1, 4, -1) + x[:, :2].repeat(1, 2, 1) + x.double().float() + x.roll(1, 2) + x.tril(),
    "slices": lambda x: x[:, 1:3, ::2] * x[:, -1, None, :3],
    "splits": lambda x: torch.cat([*x.split(3, 1)[::-1], *x.split([1, 3], 1), torch.stack(x.unbind(1)[1:], 1)], 1),
    "unsafe splits": lambda x: x.unsafe_split(2, 1)[1] + x.unsafe_split_with_sizes([2, 2], 1)[0],
    "pad": lambda x: F.pad(x, (2, -1, 0, 1), value=3),
    "other paddings": lambda x: sum(F.pad(x, (2, 1), mode) for mode in ("reflect", "replicate", "circular")),
    "unfold": lambda x: x.unfold(1, 2, 1),
    "diagonal": lambda x: x.diagonal(1, 1, 2)[:, :3] + x.diagonal(-1, 1, 2),
    "arange": lambda x: x * torch.arange(1, 13, 2) + x[torch.arange(len(x)), 1:2],
    "index": lambda x: x[:, AT, AT - 1] + x[:, 0, AT] + x.index_select(1, AT)[..., 0] + aten._unsafe_index(x, [None, AT])[..., 1],
    "index by data": lambda x: x[torch.arange(len(x)), x[:, 0, :4].argmax(1) - 2],
    "fixed mask": lambda x: x[:, torch.ones(4, 6, dtype=torch.bool).triu(1)],
    "embedding": lambda x: x * F.embedding(whole(x[..., 0]), torch.arange(54.0).view(9, 6)),
    "gather": lambda x: x.gather(2, whole(x)[:, :3, :2] % 6),
    "scatter": lambda x: x.scatter(2, whole(x)[..., :1] % 6, 2.0) + x.scatter_add(1, whole(x) % 4, x),
    "classes": lambda x: x[..., None] * F.one_hot(torch.bucketize(x.detach(), torch.tensor([0.3, 0.6])), 3),
    "unsafe put": lambda x: (
        aten._unsafe_index_put(x, [None, AT], x[:, :3], True) + aten._index_put_impl(x, [None, AT[:2]], x[:, :2])
    ),
    "writes": written,
    "assignments": assigned,
    "new tensors": created,
}


def exported(case: Callable[[Any], Any], folder: pathlib.Path) -> tuple[Worker, Any]:
    """Returns the export of a model that applies a case between two weights, and some rows for it."""
    torch.manual_seed(1)
    x = torch.randn(9, 4, 6)
    out = nn.Linear(case(x.sigmoid()).numel() // len(x), 1)

    def forward(self: Any, x: Any) -> Any:
        return self.out(case(0.1 + 0.8 * (x * self.scale).sigmoid()).flatten(1))[:, 0]

    return Worker(module(forward, scale=nn.Parameter(torch.randn(4, 6)), out=out), folder, x, loss=nn.MSELoss()), x


@pytest.fixture(scope="module")
def translated() -> dict[str, set[str]]:
    """The ops that each case has translated."""
    return {}


def run_case(name: str, folder: pathlib.Path, patch: pytest.MonkeyPatch, translated: dict[str, set[str]]) -> tuple[Worker, Any]:
    def spy(op: str, translation: Any, *args: Any, **kwargs: Any) -> Any:
        translated.setdefault(name, set()).add(op)
        return translation(*args, **kwargs)

    with patch.context() as patched:
        for op, translation in LOWER.items():
            patched.setitem(LOWER, op, functools.partial(spy, op, translation))
        return exported(CASES[name], folder)


@pytest.mark.parametrize("name", CASES)
def test_an_op_computes_as_in_pytorch(
    name: str, tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch, translated: Any
) -> None:
    worker, x = run_case(name, tmp_path, monkeypatch, translated)
    label = torch.randn(len(x))
    want = worker.model(x)
    (got,) = worker.run([worker.manifest["prediction"]["tensor"]], {"x": x})
    np.testing.assert_allclose(got[:, 0], want.detach(), rtol=1e-4, atol=1e-5)
    worker.assert_gradients({"x": x, "label": label}, F.mse_loss(want, label))


def test_the_cases_use_every_translation(tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch, translated: Any) -> None:
    for name in CASES.keys() - translated.keys():
        run_case(name, tmp_path, monkeypatch, translated)
    assert sorted(LOWER.keys() - set().union(*translated.values())) == []
