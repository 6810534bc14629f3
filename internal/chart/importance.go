package chart

import (
	"fmt"

	"github.com/tidemill/tidemill/internal/attribution"
	"github.com/tidemill/tidemill/internal/history"
)

// mostColumns is how many bars a picture has; the table has all columns.
const mostColumns = 12

// Importance draws what each column is worth to a model.
func Importance(i *attribution.Importance, label history.Label) *Figure {
	if i == nil || len(i.Columns) == 0 {
		return nil
	}
	loss := "log loss"
	if i.Loss == "rmse" {
		loss = "error of " + label.Column
	}
	bars := &Bars{Write: func(k int) string { return Number(i.Columns[k].Importance) }}
	fig := &Figure{ID: "importance", Title: "Column importance", Bars: bars, Head: []string{"Column", "Importance", "Spread"}}
	for k, c := range i.Columns {
		fig.Rows = append(fig.Rows, []string{c.Name, Number(c.Importance), Number(c.Spread)})
		if k < mostColumns {
			bars.Names, bars.Values, bars.Spread = append(bars.Names, c.Name), append(bars.Values, c.Importance), append(bars.Spread, c.Spread)
		}
	}
	fig.Says = fmt.Sprintf("Increase in the %s (%s unshuffled) when a column's values are shuffled among %s rows.", loss, Number(i.Value), Count(i.Rows))
	if n := len(i.Columns); n > mostColumns {
		fig.Says += fmt.Sprintf(" The first %d of %d columns.", mostColumns, n)
	}
	return fig
}
