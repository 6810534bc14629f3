package pipe

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// checkLabelJoin validates the label topic and the join, and adds a note on the disk space that waiting rows need.
func (s *submission) checkLabelJoin(ctx context.Context, l *sql.DelayedLabel) error {
	wrong := func(remedy, what string, args ...any) error {
		return s.stmt.ErrorAtDelayedLabel(l, fmt.Sprintf(what, args...), remedy)
	}
	located := func(err error) error {
		if in, ok := errors.AsType[*tidemill.InputError](err); ok {
			return wrong(in.Remedy, "%s", in.What)
		}
		return err
	}
	out := &Labels{Topic: l.Topic, Within: l.Within, Silence: s.stmt.Silence, Where: l.Query.Where, Function: string(l.Query.Function), Value: l.Query.Value}
	topic, err := s.pipes.cfg.Source.Open(ctx, l.Topic)
	if errors.Is(err, tidemill.ErrNotFound) && s.givenKafka != nil {
		if out.Kafka, err = s.kafkaSpecOfLabels(ctx, l); err != nil {
			return err
		}
		topic, err = source.OpenSpecTopic(ctx, s.pipes.cfg.Source, out.stream())
	}
	if errors.Is(err, tidemill.ErrNotFound) {
		return wrong("produce the labels into a topic first"+s.orCopyLabels(l), "%v", err)
	}
	if err != nil {
		return err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return err
	}
	out.Topic, out.Identity = info.Name, info.Identity
	out.After, out.Open, out.Negate, out.WritesUnknown = l.After, l.Open, l.Query.Negate, s.stmt.WritesUnknown
	if l.Query.HasDefault {
		out.Default = &l.Query.Default
	}
	if _, err := join.NewReader(&l.Query, info.Schema); err != nil {
		return located(err)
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
		if i < 2 {
			continue
		}
		in := []lookup.Input{tables.InputOf(ctx, topic, info), tables.InputOf(ctx, s.from, s.info)}[i%2]
		if ok, err := in.HoldsTimes(f); err != nil {
			return err
		} else if !ok {
			return wrong("name the column with the time"+s.orCopyLabels(l), "column %q of topic %s is not a timestamp", f.Name, c.topic)
		}
	}
	if types[0] != types[1] {
		return wrong("produce both as one type"+s.orCopyLabels(l), "%s.%s is %s and %s.%s is %s: no label would be found", l.Topic, out.Key, types[0], s.info.Name, out.RowKey, types[1])
	}
	if err := join.CheckSelfMatch(l.Window(s.info.Name), &l.Query, out.Key == out.RowKey && out.Time == out.RowTime); err != nil {
		return located(err)
	}
	s.rec.Reads.Labels = out
	if s.rec.Reads.End != nil {
		return nil
	}
	if err := s.checkRetention(ctx, l, topic); err != nil {
		return err
	}
	note, err := s.diskUsageNote(ctx, newLabelJoiner(s.rec, s.from, topic, s.pipes.log))
	if err != nil {
		return err
	}
	s.notes = append(s.notes, note)
	return nil
}

// maxRowsCheckedAtSubmit is the number of rows and labels up to which submit compares their keys. The pipe checks a longer history
// itself, before it writes a row.
const maxRowsCheckedAtSubmit = 2 << 20

// retainAndCheckLabels makes the label topic keep the labels that the pipe needs, if it has a label join. It refuses the pipe if these
// fail to name the rows.
func (s *submission) retainAndCheckLabels(ctx context.Context) error {
	if s.rec.Reads.Labels == nil {
		return nil
	}
	topic, err := source.OpenSpecTopic(ctx, s.pipes.cfg.Source, s.rec.Reads.Labels.stream())
	if err != nil {
		return err
	}
	defer topic.Close()
	j := newLabelJoiner(s.rec, s.from, topic, s.pipes.log)
	if err := j.retainLabelsForResume(ctx, s.rec.Cut); err != nil {
		return err
	}
	j.saveProgress(s.rec)
	if err := j.findFirstOffsets(ctx, s.rec.Cut); err != nil {
		return err
	}
	labels, err := topic.Info(ctx)
	unread := labels.Next.Rows() - j.next.Max(labels.First).Rows() + s.info.Next.Rows() - s.rec.Cut.Rows()
	if _, needsTables := j.keyed.(*tables.JoinedTopic); err != nil || needsTables || j.keys.Own || unread > maxRowsCheckedAtSubmit {
		return err
	}
	j.keys.Live = false
	if err := j.readLabels(ctx, labels); err != nil {
		return err
	}
	return j.checkKeys(ctx, s.info)
}

// kafkaSpecOfLabels describes a label topic that is in the same Kafka cluster as the pipe's source.
func (s *submission) kafkaSpecOfLabels(ctx context.Context, l *sql.DelayedLabel) (*tidemill.KafkaSpec, error) {
	job := tidemill.Spec{Stream: tidemill.StreamSpec{Topic: l.Topic, Kafka: new(*s.givenKafka)}, Time: tidemill.TimeSpec{Column: l.Time, Zone: s.spec.Time.Zone}}
	if l.Topic != s.spec.Stream.Topic {
		job.Stream.Kafka = source.KafkaSpecOfOtherTopic(s.givenKafka)
	}
	job.Stream.Kafka.Group = "" // the group's offsets are those of the source
	columns := slices.Concat([]string{l.Key, l.Time}, expr.ReferencedColumns(l.Query.Where), expr.ReferencedColumns(l.Query.Value))
	k, _, err := source.CompletePipeKafkaSpec(ctx, s.pipes.cfg.Source, &job, columns, false)
	if in, ok := errors.AsType[*tidemill.InputError](err); ok { // its remedy names settings that apply only to the source
		what := fmt.Sprintf("the labels in Kafka's topic %s cannot be read with the settings of topic %s: %s", l.Topic, s.spec.Stream.Topic, in.What)
		return nil, s.stmt.ErrorAtDelayedLabel(l, what, "produce a label in the same format first"+s.orCopyLabels(l))
	}
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, s.stmt.ErrorAtDelayedLabel(l, fmt.Sprintf("neither the cluster nor Kafka has the labels: %v", err), "produce the labels into a topic first")
	}
	s.notes = append(s.notes, fmt.Sprintf("the labels are read from topic %s in Kafka, because the cluster has no topic of that name", l.Topic))
	return k, err
}

// orCopyLabels returns the end of a remedy for a pipe whose labels may be in Kafka, and "" for any other pipe.
func (s *submission) orCopyLabels(l *sql.DelayedLabel) string {
	if s.givenKafka == nil {
		return ""
	}
	return fmt.Sprintf("; or copy the labels from Kafka with a pipe that has their own settings: INSERT INTO %[1]s WITH (stream.kafka = …) SELECT … FROM %[1]s", expr.QuoteIdentifier(l.Topic))
}
