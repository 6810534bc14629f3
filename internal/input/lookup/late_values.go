package lookup

import (
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// A column is filled in at a later time if it has at most mostDefaults values until that time is set, and nearly always others
// afterwards. That takes leastFilledRows rows of each kind.
const mostDefaults, leastFilledRows = 10, 30

// CheckFilledLater returns a *tidemill.InputError if an aggregate reads a column before the time at which that is filled in, as a sum
// of refunds by the time of their orders does. l is a result of Resolver.Resolve.
func CheckFilledLater(l *tidemill.Lookup, table Input) error {
	if l.Aggregate == nil || l.Time == "" {
		return nil
	}
	read := slices.Concat(expr.ReferencedColumns(l.Aggregate.Value), expr.ReferencedColumns(l.Aggregate.Where))
	for _, later := range timeColumns(table.Schema) {
		if later == l.Time || slices.Contains(l.Keys, later) || IsChangeColumn(later) || namesAttribute(later) {
			continue
		}
		for _, name := range read {
			f, ok := colname.Field(table.Schema, name)
			if !ok || (isTime(f) && !strings.EqualFold(name, later)) {
				continue
			}
			isFilled, err := table.isFilledAt(f.Name, later, l.Time)
			if err != nil {
				return err
			}
			if isFilled {
				return tidemill.Invalid("column %s of topic %s is filled in at %s, so by %s it would count before it was known",
					"compare "+later+" with the event's time; if the values are known earlier, join a copy of the table without "+later, f.Name, l.Topic, later, l.Time)
			}
		}
	}
	return nil
}

// isFilledAt reports whether a sample shows that the named column gets its value at the time later, which follows the time own.
func (in Input) isFilledAt(name, later, own string) (bool, error) {
	defaults, filled := map[string]bool{}, map[string]int{} // the values before and after the later time is set
	var unset, set int
	err := in.Sample(eventSample, func(rows arrow.RecordBatch) {
		owns, laters := feature.ColumnToUnixMillis(nil, column(rows, own)), feature.ColumnToUnixMillis(nil, column(rows, later))
		for i, value := range keyTexts(column(rows, name)) {
			switch {
			case owns[i] == feature.NoTime:
			case laters[i] == feature.NoTime:
				defaults[value] = true
				unset++
			case laters[i] > owns[i]:
				filled[value]++
				set++
			}
		}
	})
	unchanged := 0
	for value := range defaults {
		unchanged += filled[value]
	}
	return min(unset, set) >= leastFilledRows && len(defaults) <= mostDefaults && float64(set-unchanged) >= most*float64(set), err
}
