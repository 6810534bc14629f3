package pipe

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// textSampleRows is the number of rows sampled to check the length of the texts that windows keep.
const textSampleRows = 1 << 16

// checkSource validates the source topic and the columns computed from it, and sets the pipe's start and end offsets.
func (s *submission) checkSource(ctx context.Context, untilEnd bool) (err error) {
	r := &s.rec.Reads
	r.Identity = s.info.Identity
	if r.Schema, err = model.EncodeSchema(s.info.Schema); err != nil {
		return err
	}
	if _, err := s.doc.Columns(s.info.Schema); err != nil {
		return s.stmt.RemapErrorPositions(err)
	}
	if s.rec.Cut, err = source.Begin(ctx, s.from, s.info, &s.spec.Stream, s.doc.Place); err != nil {
		return s.stmt.RemapErrorPositions(err)
	}
	if note := source.StartOffsetsNote(s.info, &s.spec.Stream, s.rec.Cut); note != "" {
		s.notes = append(s.notes, note)
	}
	s.rec.Cut = s.rec.Cut.Clone()
	r.Stream.Offsets = s.rec.Cut.Clone()
	if untilEnd || s.spec.Train.UntilEnd {
		r.End = s.info.Next.Clone()
	}
	if err := s.checkDedupOptions(); err != nil {
		return err
	}
	if !s.spec.Remembers() {
		return nil
	}
	plan, err := windowed.Compile(s.spec, s.info.Schema, s.doc.Place)
	if err != nil {
		return s.stmt.RemapErrorPositions(err)
	}
	if s.earlier == nil { // a pipe that continues has passed the first rows
		if err := merged.CheckTimeOrder(ctx, s.spec, s.from, s.info, s.rec.Cut); err != nil {
			return s.stmt.RemapErrorPositions(s.doc.ErrorAt("time.column", err))
		}
	}
	return s.checkTextLengths(ctx, plan, func(in *tidemill.InputError) error {
		at := slices.IndexFunc(s.spec.Columns, func(m tidemill.MemorySpec) bool { return strings.HasPrefix(in.What, fmt.Sprintf("column %q ", m.Name)) })
		return s.errorInStatement(fmt.Sprintf("columns[%d].by", at), in.What, in.Remedy)
	})
}

// checkTextLengths rejects a topic whose texts are too long for the windowed aggregates. locate adds the position in the statement
// to the error.
func (s *submission) checkTextLengths(ctx context.Context, plan *windowed.Plan, locate func(*tidemill.InputError) error) error {
	if !plan.KeepsText() {
		return nil
	}
	var bad error
	err := source.SampleRows(ctx, s.from, s.info, textSampleRows, func(_ int, rows arrow.RecordBatch) {
		if bad == nil {
			bad = plan.CheckTexts(rows)
		}
	})
	if in := (*tidemill.InputError)(nil); errors.As(bad, &in) {
		bad = locate(in)
	}
	return errors.Join(err, bad)
}
