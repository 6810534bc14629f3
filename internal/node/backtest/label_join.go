package backtest

import (
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/job/sql"
)

// A Join describes how a SQL job gets its labels. A row's label comes from the rows of another topic that have the same
// key and lie within a time interval.
type Join struct {
	rowset.LabelJoin
	Rows   string // name of the topic with the events
	Labels string // name of the topic with the labels

	within time.Duration
}

// JoinOfPipe returns the label join of a pipe that reads the topic events, or nil if it has none. times and former are those of the job.
func JoinOfPipe(pipe *sql.Pipe, events string, times tidemill.TimeSpec, former tidemill.Former) *Join {
	at := slices.IndexFunc(pipe.Items, func(it sql.PipeSelectItem) bool { return it.Later != nil })
	if at < 0 {
		return nil
	}
	l := pipe.Items[at].Later
	j := &Join{Rows: events, Labels: l.Topic, within: l.Within, LabelJoin: rowset.LabelJoin{
		Column: pipe.Items[at].Name, Key: l.Key, Time: l.Time, RowKey: l.RowKey, RowTime: l.RowTime,
		Window: l.Window(events), Query: l.Query, Silence: pipe.Silence, Slack: times.MaxOutOfOrder,
	}}
	j.Query.Former, j.Query.Zone = former, times.Zone
	return j
}

// joinsLike reports whether two joins give the same labels to rows that are in order.
func (j *Join) joinsLike(other Join) bool {
	other.Slack, other.Topic = j.Slack, j.Topic
	return *j == other
}
