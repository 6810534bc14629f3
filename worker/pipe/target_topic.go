package pipe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// checkCycle rejects a pipe whose output would flow back into its own input, directly or through other pipes.
func (s *submission) checkCycle(ctx context.Context) error {
	records, err := s.pipes.cfg.Records.List(ctx, wire.PipePrefix)
	if err != nil {
		return err
	}
	to := map[string][]string{}
	for _, e := range records {
		if r, err := decodeRecord(e.Value); err == nil && !tidemill.JobOver(r.State) {
			for _, topic := range r.Reads.topics() {
				to[topic] = append(to[topic], r.Fills.Topic)
			}
		}
	}
	seen := map[string]bool{}
	for next := []string{s.rec.Fills.Topic}; len(next) > 0; next = next[1:] {
		topic := next[0]
		if slices.Contains(s.rec.Reads.topics(), topic) {
			what := "the pipe would read the rows that it writes"
			if topic != s.rec.Fills.Topic {
				what = fmt.Sprintf("other pipes bring the rows of topic %s back to %s", s.rec.Fills.Topic, topic)
			}
			return s.stmt.ErrorAt(sql.AtInto, what, "fill another topic")
		}
		if !seen[topic] {
			seen[topic] = true
			next = append(next, to[topic]...)
		}
	}
	return nil
}

// prepareTarget creates the target topic, or checks that the existing one has the pipe's columns.
func (s *submission) prepareTarget(ctx context.Context, schema *arrow.Schema) error {
	f := &s.rec.Fills
	if err := source.CheckName("topic", f.Topic); err != nil {
		return s.stmt.ErrorAt(sql.AtInto, err.Error(), "")
	}
	if err := source.CheckPartitionCount(f.Topic, s.stmt.Partitions); err != nil {
		return s.stmt.ErrorAt(sql.AtPartitions, err.Error(), "")
	}
	if f.Key != "" {
		if _, err := produce.NewPartitioner(schema, 1, f.Key); err != nil {
			in := (*tidemill.InputError)(nil)
			if !errors.As(err, &in) {
				return err
			}
			return s.stmt.ErrorAt(sql.AtKey, in.What, strings.Replace(in.Remedy, "one of the input's columns", "a column of the SELECT list", 1))
		}
	}
	there, err := s.pipes.cfg.Source.Open(ctx, f.Topic)
	if errors.Is(err, tidemill.ErrNotFound) {
		n := cmp.Or(s.stmt.Partitions, s.info.Partitions)
		if err := ctx.Err(); err != nil {
			return err
		}
		// ignore cancellation, so that it is certain whether undo has a topic to delete
		cctx, stop := context.WithTimeout(context.WithoutCancel(ctx), undoWithin)
		there, err = s.pipes.cfg.Source.Create(cctx, f.Topic, n, schema)
		stop()
		s.createdTarget = err == nil
	}
	if err != nil {
		return err
	}
	defer there.Close()
	info, err := there.Info(ctx)
	if err != nil {
		return err
	}
	fields := info.Schema.Fields()
	for i, it := range s.rec.Select {
		if it.Change && !info.Schema.HasField(it.Name) {
			fields = append(fields, schema.Field(i))
		}
	}
	extended := arrow.NewSchema(fields, nil)
	if diff := describeSchemaDiff(extended, schema); diff != "" {
		return s.stmt.ErrorAt(sql.AtInto, fmt.Sprintf("topic %s has other columns: %s", f.Topic, diff), "fill another topic, or select what this one has")
	}
	if n := s.stmt.Partitions; n != 0 && n != info.Partitions {
		return s.stmt.ErrorAt(sql.AtPartitions, fmt.Sprintf("topic %s has %d partitions, not %d", f.Topic, info.Partitions, n), "leave it out, or fill another topic")
	}
	if len(fields) > info.Schema.NumFields() {
		if err := there.Evolve(ctx, extended); err != nil {
			return err
		}
	}
	f.Identity, f.Partitions = info.Identity, info.Partitions
	f.Schema, err = model.EncodeSchema(schema)
	if held := info.Next.Rows() - info.First.Rows(); held > 0 {
		s.notes = append(s.notes, fmt.Sprintf("topic %s has %d rows already; the pipe's rows are appended after them", f.Topic, held))
	}
	return err
}

// describeSchemaDiff describes the differences between a topic's columns and the columns to append. It returns "" if
// there are none.
func describeSchemaDiff(topic, schema *arrow.Schema) string {
	var all []string
	for _, f := range schema.Fields() {
		at := topic.FieldIndices(f.Name)
		switch {
		case len(at) == 0:
			all = append(all, fmt.Sprintf("it lacks %s (%s)", f.Name, rows.TypeName(f.Type)))
		case !arrow.TypeEqual(topic.Field(at[0]).Type, f.Type) && !rows.DifferInWidth(topic.Field(at[0]).Type, f.Type):
			all = append(all, fmt.Sprintf("%s is %s there and %s here", f.Name, rows.TypeName(topic.Field(at[0]).Type), rows.TypeName(f.Type)))
		}
	}
	for _, f := range topic.Fields() {
		if !schema.HasField(f.Name) && f.Name != lookup.DeletedAtColumn && f.Name != lookup.KeyHashColumn {
			all = append(all, fmt.Sprintf("it has %s (%s), which is not selected", f.Name, rows.TypeName(f.Type)))
		}
	}
	return strings.Join(all, "; ")
}
