package chart

import (
	"fmt"

	"github.com/tidemill/tidemill/internal/quality/attribution"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// maxBars is the greatest number of columns in the chart. Its table lists all columns.
const maxBars = 12

// ImportanceFigure charts the permutation importance of a model's columns. It returns nil if none was measured.
func ImportanceFigure(i *attribution.Importance, label history.Label) *Figure {
	if i == nil || len(i.Columns) == 0 {
		return nil
	}
	loss := i.LossName()
	if i.Loss == "rmse" {
		loss += " of " + label.Column
	}
	bars := &Bars{Write: func(k int) string { return Number(i.Columns[k].Importance) }}
	fig := &Figure{ID: "importance", Title: "Column importance", Bars: bars, Wide: true, Head: []string{"Column", "Importance", "Spread"}}
	for k, c := range i.Columns {
		fig.Rows = append(fig.Rows, []string{c.Name, Number(c.Importance), Number(c.Spread)})
		if k < maxBars {
			bars.Names, bars.Values, bars.Spread = append(bars.Names, c.Name), append(bars.Values, c.Importance), append(bars.Spread, c.Spread)
		}
	}
	fig.Says = fmt.Sprintf("Increase in the %s when a column's values are shuffled among %s rows.", loss, numtext.Count(i.Rows))
	if n := len(i.Columns); n > maxBars {
		fig.Says += fmt.Sprintf(" The chart shows the top %d of %d columns.", maxBars, n)
	}
	return fig
}
