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

// # Past events
//
// A replica cannot tell a late event from one that it has counted, because tiles keep no ids. So lateness decides. The topic's present
// ignores a few times that are far ahead of the others, so that a producer's wrong clock does not turn live rows into past ones.
//
// A past row is answered if every page of its window is in memory, and its own tile holds no row of its key that may be as new as it. For
// this, a replica keeps the newest time of each page that it fills. It then gets exactly the values of its time, so a row with a wrong
// clock rarely fails its batch.
//
// Rejected:
//   - Reading the topic for a request. One request could then read a whole window's rows, while live requests wait.

// refusePastEvents returns an error for the first row that needs one of the lost values. sent holds the columns of the request, and
// place is as in matchedInputs.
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
