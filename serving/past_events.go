package serving

import (
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// refusePastEvents returns an error for the first row that needs one of the lost values. sent holds the columns of the request, and
// place is the result of matchInputsToColumns.
//
// A null usually asks the replica for the value. In a request with all aggregates, the null of a past event is the value that it had.
func (v *version) refusePastEvents(lost []windowed.LostValue, sent arrow.RecordBatch, place []int) error {
	for _, x := range lost {
		at := sent.Schema().FieldIndices(x.Column)
		if len(at) > 0 && (sent.Column(at[0]).IsValid(x.Row) || (x.Nullable && v.suppliesAllAggregates(place))) {
			continue
		}
		advice := "use tidemill predict or tidemill explain, which read the topic; or send the windowed aggregates, which tidemill features computes"
		if x.Column == task.HistoryColumn {
			advice = "send the input " + task.HistoryColumn
		}
		return tidemill.Invalid("row %d "+errtext.PastEvent+", at %s, and the replica no longer has the value that %s had then",
			advice+"; or omit the time to ask about the present", x.Row, time.UnixMilli(x.Time).UTC().Format(time.RFC3339), Quote(x.Column))
	}
	return nil
}

// isTimeOfWindows reports whether a column holds the event time of the version's windows. The steps of a forecast are no events.
func (v *version) isTimeOfWindows(c *inputColumn) bool {
	plan := v.model.WindowPlan()
	return v.windows != nil && !plan.HasForecasts() && follow.CanFillTimes(c.elem) &&
		slices.ContainsFunc(plan.TimeFields(), func(f arrow.Field) bool { return f.Name == c.name })
}
