"""The package loads its modules at the first use of their names."""

import subprocess
import sys

import pytest

import tidemill


def test_the_import_loads_no_large_package() -> None:
    code = "import sys, tidemill; print(*(m for m in ('grpc', 'nats', 'numpy', 'pyarrow') if m in sys.modules))"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split() == []


@pytest.mark.parametrize("first", ["errors.InvalidError", "local", "load", "Client", "snapshot.Snapshot"])
def test_every_name_resolves_whichever_is_used_first(first: str) -> None:
    code = f"import tidemill; tidemill.{first}; from tidemill import *; assert callable(local) and 'learn' in dir(tidemill)"
    subprocess.run([sys.executable, "-c", code], check=True)


def test_an_unknown_name_is_an_attribute_error() -> None:
    assert not hasattr(tidemill, "lern")
