"""All uses of PyTorch's private names, and the versions in which they are known to work."""

from __future__ import annotations

import contextlib
import warnings
from typing import Any

import torch
from torch._decomp import decomposition_table
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves, tree_map_only

from .._graphfile import refuse

__all__ = ["TorchDispatchMode", "tree_leaves", "tree_map_only"]

OLDEST = (2, 6)
NEWEST = (2, 16)

WEIGHT_NORM = torch._weight_norm
"""The function that both forms of weight normalization call."""


def check_version() -> None:
    """Refuses a PyTorch that is older than the supported ones, and warns of a newer one."""
    version = tuple(int(part) for part in str(torch.__version__).split(".")[:2])
    supported = "{}.{} to {}.{}".format(*OLDEST, *NEWEST)
    if version < OLDEST:
        raise refuse(f"PyTorch {torch.__version__} is too old", f"install one of the versions {supported}")
    if version > NEWEST:
        warnings.warn(
            f"PyTorch {torch.__version__} is newer than the tested versions, {supported}. If the export fails, use one of these.",
            stacklevel=3,
        )


def storage(t: Any) -> int:
    """Returns a number that a tensor shares with its views, and with no other living tensor."""
    return int(t.untyped_storage()._cdata)


def writes_argument(op: Any) -> bool:
    return bool(op._schema.is_mutable)


def without_write(op: Any) -> Any:
    """Returns the op that returns what an op such as add_ writes to its first argument, or None."""
    name = op.overloadpacket.__name__
    overloads = getattr(torch.ops.aten, name[:-1], None) if name.endswith("_") else None
    return getattr(overloads, op._overloadname, overloads)


def decomposition(op: Any) -> Any:
    """Returns a function that computes an op from simpler ones. It returns NotImplemented if PyTorch has none."""
    return op.impl_aten if op.namespace == "prims" else decomposition_table.get(op, op.decompose)


def original_views() -> contextlib.AbstractContextManager[Any]:
    """Makes the backward pass repeat a view's own op, and not one that depends on the layout of memory."""
    return torch.autograd._force_original_view_tracking(True)  # type: ignore[no-any-return]


def unwrapped(model: Any) -> Any:
    """Returns the module that torch.compile has wrapped, or the model itself."""
    return getattr(model, "_orig_mod", model)
