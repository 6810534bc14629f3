"""Draws the masks of dropout from the examples' keys, as docs/format/graph.md defines it."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any

import numpy as np
import torch

from ._nodes import BOOL, Node, const, op, permute, reshape
from ._private import TorchDispatchMode

U64 = torch.uint64
MIX = ((30, 0xBF58476D1CE4E5B9), (27, 0x94D049BB133111EB))

DRAW = torch.ops.aten.bernoulli_.float
"""The op with which all kinds of dropout draw their mask."""


def mix(x: Any) -> Any:
    """The finaliser of SplitMix64, for an array."""
    for shift, factor in MIX:
        x = (x ^ (x >> np.uint64(shift))) * np.uint64(factor)
    return x ^ (x >> np.uint64(31))


def salts(call: int, units: int) -> Any:
    return mix(np.arange(units, dtype=np.uint64) + np.uint64((call + 1) << 32))


def threshold(mask: Any, kept: float = 0.5) -> int:
    """Returns the lowest hash of a kept unit, given the arguments of DRAW."""
    return min(math.ceil(float(np.float32(1 - kept)) * 2**24) << 40, 2**64 - 1)


def mask_node(keys: Node, call: int, axis: int, arguments: Sequence[Any]) -> Node:
    """Returns the mask of a call of DRAW. `axis` is the dimension that has the batch's rows."""
    shape = tuple(arguments[0].shape)
    n = keys.shape[0]
    units = math.prod(shape) // n
    ahead = math.prod(shape[:axis])
    x = op("BitwiseXor", reshape(keys, (n, 1)), const(salts(call, units), U64))
    for shift, factor in MIX:  # the last step of the finaliser does not change the upper 24 bits
        x = op("Mul", op("BitwiseXor", x, op("RightShift", x, const(shift, U64))), const(factor, U64))
    mask = op("GreaterEqual", x, const(threshold(*arguments), U64), to=BOOL, T=U64)
    if ahead > 1:
        mask = permute(reshape(mask, (n, ahead, units // ahead)), (1, 0, 2))
    return reshape(mask, shape)


class KeyedDropout(TorchDispatchMode):  # type: ignore[misc]
    """Makes PyTorch itself drop the units that a graph drops for some keys. It changes nothing else."""

    def __init__(self, keys: Any, axes: Sequence[int]) -> None:
        super().__init__()
        self.keys = keys
        self.calls = enumerate(axes)

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        if func is not DRAW:
            return func(*args, **(kwargs or {}))
        call, axis = next(self.calls, (0, 0))
        mask, n = args[0], len(self.keys)
        kept = mix(self.keys[:, None] ^ salts(call, mask.numel() // n)) >= np.uint64(threshold(*args))
        kept = kept.reshape(n, math.prod(mask.shape[:axis]), -1).swapaxes(0, 1)
        return mask.copy_(torch.from_numpy(kept.reshape(mask.shape)))
