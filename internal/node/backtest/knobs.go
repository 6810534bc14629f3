package backtest

import (
	"fmt"
	"os"
)

var dumpTo, _ = os.Create(os.Getenv("K_DUMP"))

func dump(row int64, y float64, a *rowLosses) {
	if dumpTo != nil && a.quantiles != nil {
		fmt.Fprintln(dumpTo, row, y, a.forecast, a.quantiles[1], a.quantiles[2], a.baseline)
	}
}
