"""Records the ops of a real forward and backward pass as nodes."""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping, Set
from dataclasses import dataclass
from typing import Any

import torch

from .._graphfile import refuse
from ._dropout import DRAW, mask_node
from ._ids import Tracker, computed_ids
from ._lower_moves import LOWER, RESHAPES
from ._nodes import Node, cast, const, positions, put, reshape
from ._place import place, refuse_here
from ._private import TorchDispatchMode, decomposition, storage, tree_leaves, tree_map_only, without_write, writes_argument

INDEX_ARGUMENT = {"index": 1, "index_put": 1, "embedding": 1, "index_select": 2, "gather": 2, "scatter": 2, "scatter_add": 2}


@dataclass(eq=False)
class Value:
    """The contents of a tensor. A view is derived from its parent again after a write to their common root."""

    node: Node
    parent: Value | None = None
    derive: Callable[[Node], Node] = lambda x: x  # gives the view's node from the parent's
    reshapes: bool = False  # whether the view has all of its parent's elements, in their order
    source: Node | None = None  # the parent's node from which `node` was derived

    def read(self) -> Node:
        if self.parent and self.parent.read() is not self.source:
            shape = self.node.shape
            self.source = self.parent.read()
            self.node = self.derive(self.source)
            self.node.shape = shape
        return self.node

    def write(self, node: Node) -> None:
        if self.parent:
            whole = self.parent.read()
            written = reshape(node, whole.shape) if self.reshapes else put(whole, self.derive(positions(whole.shape)), node)
            self.parent.write(written)
            self.source = self.parent.read()
        self.node = node


class Recorder(TorchDispatchMode):  # type: ignore[misc]
    """Runs each op, and notes the node of its result. A tensor that it has not seen is a constant."""

    def __init__(self, keys: Node, names: Mapping[Any, str], tables: Set[Any]) -> None:
        """`names` holds the model's parameters and buffers, and `tables` those of them that the job holds as tables."""
        super().__init__()
        self.keys = keys
        self.state = {storage(t): name for t, name in names.items()}
        self.tables = {storage(t) for t in tables}
        self.values: dict[Any, Value] = {}
        self.alive: dict[int, Any] = {}  # keeps storages from being reused
        self.tracker = Tracker()
        self.training = False
        self.dropouts: list[int] = []  # the batch's axis in each dropout call of this pass
        self.decomposing: list[Any] = []
        self.indexed: dict[str, Any] = {}  # the parameters and buffers that the model reads at positions that vary, by name
        self.places: dict[str, str] = {}  # where each op ran first, which is named if its backward op is refused

    def bind(self, t: Any, value: Value) -> None:
        value.node.shape = tuple(t.shape)
        self.values.setdefault(identity(t), value)
        self.alive[storage(t)] = t

    def value(self, t: Any) -> Value:
        if t.layout != torch.strided:
            raise refuse_here("the model computes with a sparse tensor", "convert it with to_dense")
        if identity(t) not in self.values:
            if storage(t) in self.tables:
                raise refuse_here(
                    f"the model reads {self.state[storage(t)]} other than by the ids of an input, but it is a table that grows",
                    "only look ids up in it, and give the other use a weight of its own",
                )
            if t.requires_grad and storage(t) not in self.alive:
                raise refuse_here(
                    "a trained tensor is no parameter of the model", "make it, or its module, an attribute of the model"
                )
            self.bind(t, Value(const(t.numpy(force=True), t.dtype)))
        return self.values[identity(t)]

    def node(self, t: Any) -> Node:
        return self.value(t).read()

    def varies(self, arguments: Any) -> bool:
        """Reports whether a tensor among the arguments depends on rows or on trained weights."""
        nodes = [self.node(t) for t in tree_leaves(arguments) if isinstance(t, torch.Tensor)]
        return any(node.fed or node.ids for node in nodes)

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        kwargs = kwargs or {}
        name = func.overloadpacket.__name__
        if name.startswith("_assert") or func.namespace == "profiler":
            return func(*args, **kwargs)
        if func is DRAW:
            return self.drop(args)
        if torch.Tag.nondeterministic_seeded in func.tags:
            raise refuse_here(f"{name} draws random numbers, which a job cannot repeat after a crash", "use nn.Dropout instead")
        if torch.Tag.inplace_view in func.tags and name[:-1] in LOWER:
            return self.translate(func, name[:-1], args, kwargs, is_view=True)
        if writes_argument(func) and without_write(func):
            return self.write_in_place(func, args, kwargs)
        if writes_argument(func):
            self.refuse_change(kwargs.get("out", args[0]))
            raise refuse_here(f"{name} writes to one of its arguments", "use its result, without the argument out")
        if func.namespace == "aten" and name in LOWER:
            return self.translate(func, name, args, kwargs, func.is_view)
        return self.decompose(func, name, args, kwargs)

    def translate(self, func: Any, name: str, args: Any, kwargs: Any, is_view: bool) -> Any:
        if name in ("index", "index_put", "_index_put_impl"):
            args = (args[0], self.without_fixed_masks(args[1]), *args[2:])
        if name in INDEX_ARGUMENT:
            self.check_indices(args[0], args[INDEX_ARGUMENT[name]])
        parent = self.value(args[0]) if is_view else None
        nodes, named = tree_map_only(torch.Tensor, self.node, (args, kwargs))
        out = func(*args, **kwargs)
        sources = [x for x in tree_leaves(nodes) if isinstance(x, Node)]

        def derive(i: int, first: Node) -> Any:
            return tree_leaves(LOWER[name](out, first, *nodes[1:], **named))[i]

        for i, (t, node) in enumerate(zip(tree_leaves(out), tree_leaves(LOWER[name](out, *nodes, **named)), strict=True)):
            if t is None:
                continue
            node.place = node.place or place()
            self.tracker.follow(name, args, sources, t, node)
            self.bind(t, Value(node, parent, functools.partial(derive, i), name in RESHAPES, nodes[0] if is_view else None))
        return out

    def check_indices(self, t: Any, indices: Any) -> None:
        """Refuses ids as the indices of a tensor, and notes a weight that is read at positions that vary."""
        name = self.state.get(storage(t))
        for node in (self.node(at) for at in tree_leaves(indices) if at is not None):
            if node.ids:
                raise computed_ids(node, name or "a tensor")
            if node.fed and name:
                self.indexed[name] = t

    def without_fixed_masks(self, indices: Any) -> list[Any]:
        """Replaces each mask that is the same for all batches by the indices that it selects."""
        found: list[Any] = []
        for at in indices:
            is_fixed_mask = at is not None and at.dtype == torch.bool and not self.varies(at)
            found += at.nonzero(as_tuple=True) if is_fixed_mask else [at]
        return found

    def refuse_change(self, t: Any) -> None:
        if name := self.state.get(storage(t)):
            raise refuse_here(f"the forward pass changes {name}", "remove that: only batch normalization may keep state")

    def write_in_place(self, func: Any, args: Any, kwargs: Any) -> Any:
        if self.state.get(storage(args[0]), "").endswith("num_batches_tracked"):
            return args[0]
        self.refuse_change(args[0])
        with self:
            result = without_write(func)(*args, **kwargs)
        self.value(args[0]).write(cast(self.node(result), args[0].dtype))
        return func(*args, **kwargs)

    def decompose(self, func: Any, name: str, args: Any, kwargs: Any) -> Any:
        reads_value = torch.Tag.data_dependent_output in func.tags
        if reads_value or torch.Tag.dynamic_output_shape in func.tags:
            if not self.varies(args):
                return func(*args, **kwargs)
            if reads_value:
                raise refuse_here("Python reads a value that depends on the data, in an if or item()", "use torch.where")
            raise refuse_here(f"the shape of the result of {name} depends on the data", "use torch.where with a mask")
        self.places.setdefault(name, place())
        out = NotImplemented
        if func not in self.decomposing:
            self.decomposing.append(func)
            with self:
                out = decomposition(func)(*args, **kwargs)
            self.decomposing.pop()
        if out is not NotImplemented:
            return out
        if not self.varies((args, kwargs)):
            return func(*args, **kwargs)
        name = (self.decomposing or [func])[0].overloadpacket.__name__
        where = place() or self.places.get(name.removesuffix("_backward"), "")
        raise refuse(f"{where}op {name} has no translation", "write that part of the model with other ops")

    def drop(self, args: Any) -> Any:
        if not self.training:
            raise refuse_here("dropout applies in evaluation too", "call F.dropout with training=self.training")
        mask = args[0]
        axis = next((d for d, size in enumerate(mask.shape) if size % self.keys.shape[0] == 0), None)
        if axis is None:
            raise refuse_here("dropout applies to a tensor that does not belong to the rows", "drop activations, not weights")
        self.value(mask).write(cast(mask_node(self.keys, len(self.dropouts), axis, args), mask.dtype))
        self.dropouts.append(axis)
        return DRAW(*args)


def identity(t: Any) -> Any:
    return storage(t), t.storage_offset(), tuple(t.shape), t.stride(), t.dtype
