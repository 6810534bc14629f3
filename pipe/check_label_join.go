package pipe

import (
	"context"
	"errors"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/job/sql"
)

// checkLabelJoin validates the label topic and the join, and adds a note on the disk space that waiting rows need.
func (s *submission) checkLabelJoin(ctx context.Context, l *sql.DelayedLabel) error {
	wrong := func(remedy, what string, args ...any) error {
		return s.stmt.ErrorAtDelayedLabel(l, fmt.Sprintf(what, args...), remedy)
	}
	topic, err := s.pipes.cfg.Source.Open(ctx, l.Topic)
	if errors.Is(err, tidemill.ErrNotFound) {
		return wrong("produce the labels into a topic first", "%v", err)
	}
	if err != nil {
		return err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return err
	}
	out := &Labels{Topic: info.Name, Identity: info.Identity, Within: l.Within, Silence: s.stmt.Silence, Where: l.Query.Where, Function: string(l.Query.Function), Value: l.Query.Value}
	out.After, out.Open, out.Negate = l.After, l.Open, l.Query.Negate
	if note := l.SelfMatchWarning(s.info.Name); note != "" {
		s.notes = append(s.notes, note)
	}
	if l.Query.HasDefault {
		out.Default = &l.Query.Default
	}
	if _, err := join.NewReader(&l.Query, info.Schema); err != nil {
		if in := (*tidemill.InputError)(nil); errors.As(err, &in) {
			return wrong(in.Remedy, "%s", in.What)
		}
		return err
	}
	var types [4]expr.Type
	for i, c := range []struct {
		schema *arrow.Schema
		topic  string
		name   string
		to     *string
	}{{info.Schema, info.Name, l.Key, &out.Key}, {s.info.Schema, s.info.Name, l.RowKey, &out.RowKey}, {info.Schema, info.Name, l.Time, &out.Time}, {s.info.Schema, s.info.Name, l.RowTime, &out.RowTime}} {
		f, remedy := findColumn(c.schema, c.name)
		if remedy != "" {
			return wrong(remedy, "topic %s has no column %q", c.topic, c.name)
		}
		*c.to = f.Name
		types[i], _ = expr.TypeOf(f.Type)
		if i >= 2 && types[i] != expr.Timestamp {
			return wrong("name the column with the time", "column %q of topic %s is not a timestamp", f.Name, c.topic)
		}
	}
	if types[0] != types[1] {
		return wrong("produce both as one type", "%s.%s is %s and %s.%s is %s: no label would be found", l.Topic, out.Key, types[0], s.info.Name, out.RowKey, types[1])
	}
	s.rec.Reads.Labels = out
	if s.rec.Reads.End != nil {
		return nil
	}
	note, err := s.diskUsageNote(ctx, newLabelJoiner(s.rec, s.from, topic, s.pipes.log))
	if err != nil {
		return err
	}
	s.notes = append(s.notes, note)
	return nil
}
