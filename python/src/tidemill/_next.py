"""Forecasts the next steps of each live series, by running `tidemill predict --next`."""

from __future__ import annotations

import tempfile
import warnings
from collections.abc import Sequence
from pathlib import Path

import pyarrow as pa

from . import _deadline
from ._node import Node
from ._program import failure, find_binary
from .columns import Rows, is_row
from .errors import InvalidError
from .evaluated import rows_file
from .predict import Predictions, output_flags


def next_steps(client: Node, model: str, steps: int, plan: Rows | None, named: Sequence[str]) -> Predictions:
    """`model` may name a version, as in `sales@7`. The program's notes become warnings."""
    if not client.addresses.serving:
        raise InvalidError(
            f"the node of {client.addresses.source} does not serve predictions (pass a serving node's address as serving=…)"
        )
    with tempfile.TemporaryDirectory(prefix="tidemill-next-") as folder:
        out = str(Path(folder) / "next.arrow")
        command = [str(find_binary()), "predict", model, "--json", f"--next={steps}", "--output", out, *output_flags(named)]
        source = None if plan is None else rows_file([plan] if is_row(plan) else plan, folder)
        if source is not None:
            command += ["--file", source]
        done = _deadline.run([*command, *client.flags(), "--serving", client.addresses.serving])
        temporary = source is not None and source.startswith(folder)
        said = (done.stderr.replace(str(source), "the plan") if temporary else done.stderr).splitlines()
        if done.returncode:
            raise failure(done.returncode, said, done.stdout)
        with pa.OSFile(out) as f:
            table = pa.ipc.open_file(f).read_all()
    for note in said:
        warnings.warn(note, stacklevel=2)

    # The columns are the key, the time, the prediction, the named outputs and the version. An output's name ends in an
    # underscore if the key has a column of that name.
    names = [name.rstrip("_") for name in table.column_names]
    at = len(names) - 1 - names[::-1].index("prediction")
    outputs = pa.table(table.columns[at + 1 : -1], names=names[at + 1 : -1])
    return Predictions(
        model.partition("@")[0],
        table.columns[-1][0].as_py(),
        table.columns[at].to_numpy(),
        outputs=outputs if outputs.num_columns else None,
        steps=table.select(range(at)),
    )
