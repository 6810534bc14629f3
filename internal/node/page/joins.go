package page

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// Join describes a table that a model joins, or an aggregate over another topic.
type Join struct {
	Name          string
	Topic         string
	AggregateText string // such as "SUM(amount) over 30d"; empty for a table
	OnClause      string
	JoinedEvents  int64 // number of events that were joined
	MatchedEvents int64 // number of joined events that had a matching row
}

// addJoins adds to the page the joins that feed each model for which wanted returns true. It adds none if the stream processors (pipes)
// that perform the joins cannot be listed.
func (p *Page) addJoins(ctx context.Context, st *State, rights ViewerRights, wanted func(model string) bool) {
	for i := range st.Models {
		m := &st.Models[i]
		if p.cfg.Pipes == nil || m.Pipe != nil || !wanted(m.Name) {
			continue
		}
		pipes, _ := p.pipes.get("", stateTTL, func() ([]wire.PipeStatus, error) {
			ctx, cancel := detachContext(ctx, time.Second)
			defer cancel()
			return p.cfg.Pipes(ctx)
		})
		m.joins = joinsBefore(m.Topic, slices.DeleteFunc(slices.Clone(pipes), func(s wire.PipeStatus) bool { return rights.isOutOfScope(s.Name) }))
	}
}

// joinsBefore returns the joins that a topic's rows have passed through, the earliest first. It follows the pipes (stream processors)
// upstream from the topic. If several pipes write to a topic, it uses the newest. It modifies pipes.
func joinsBefore(topic string, pipes []wire.PipeStatus) (joins []Join) {
	slices.SortFunc(pipes, func(a, b wire.PipeStatus) int { return b.Submitted.Compare(a.Submitted) })
	at := slices.IndexFunc(pipes, func(s wire.PipeStatus) bool { return s.Into == topic })
	if at < 0 {
		return nil
	}
	pipe := pipes[at]
	if pipe.Step.Kafka == nil {
		joins = joinsBefore(pipe.Topic, slices.Delete(pipes, at, at+1))
	}
	for i, l := range pipe.Step.Lookups {
		j := Join{Name: l.Name, Topic: l.Topic}
		if i < len(pipe.Joins) {
			j.JoinedEvents, j.MatchedEvents = pipe.Joins[i].Events(), pipe.Joins[i].Found
		}
		if l.Aggregate != nil {
			j.AggregateText = describeAggregate(&l)
			// Treat l as a table join, so that the ON clause below names the joined topic and not the aggregate's output column.
			l.Name, l.Aggregate = l.Topic, nil
		}
		j.OnClause = sql.FormatJoinCondition(&l, "")
		joins = append(joins, j)
	}
	return joins
}

// describeAggregate returns a short description of an aggregate, such as "SUM(amount) over 30d".
func describeAggregate(l *tidemill.Lookup) string {
	a := l.Aggregate
	text := strings.ToUpper(strings.Replace(a.Function, "mean", "avg", 1)) + "(" + cmp.Or(a.Value, "*") + ")"
	switch {
	case a.Negate:
		text = "NOT EXISTS"
	case a.Function == string(join.Since):
		text = "seconds since the last row"
	case a.Function == "":
		text = "EXISTS"
	}
	if l.Time != "" && a.Within > 0 {
		// Rounded, because a 30d window that excludes its boundary is stored as 30d minus 1 ms.
		text += " over " + windowed.Span(a.Within.Round(time.Second))
	}
	if a.Where != "" {
		text += " WHERE " + a.Where
	}
	return text
}
