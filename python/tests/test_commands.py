from __future__ import annotations

import os
from pathlib import Path
from typing import Any, cast

import pytest

import tidemill
from tidemill.errors import InvalidError
from tidemill.job import Job


def test_oversized_files_are_refused_unread(client: tidemill.Client, tmp_path: Path) -> None:
    huge = tmp_path / "huge.yaml"
    huge.touch()
    os.truncate(huge, 64 << 30)  # a sparse file, which takes no disk space
    with pytest.raises(InvalidError, match="more than 2 MiB"):
        client.submit(huge)
    with pytest.raises(InvalidError, match="more than 2 MiB"):
        client.submit(Path("/dev/zero"))
    with pytest.raises(InvalidError, match="more than 512 MiB"):
        client.import_model("m", huge)


class Judged:
    """A fake node whose job has finished, and whose last version is judged a moment later."""

    def get(self, job: str) -> dict[str, Any]:
        return {"job": job, "state": "finished", "judging": True, "champion": 4}

    def watch(self, _: str) -> Judged:
        return self

    def __enter__(self) -> Judged:
        return self

    def __exit__(self, *_: object) -> None:
        pass

    def next(self, _: float) -> dict[str, Any]:
        return {"job": "m", "state": "finished", "champion": 10}


@pytest.mark.parametrize("champion", [0, 1])
def test_wait_returns_after_the_last_version_is_judged(champion: int) -> None:
    job = Job(cast("Any", Judged()), "m", lambda _: [], lambda *_: True)
    assert job.wait(champion=champion).champion == 10
