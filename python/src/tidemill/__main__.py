"""`python -m tidemill` runs the command `tidemill`."""

import sys

from ._program import main

if __name__ == "__main__":
    sys.exit(main())
