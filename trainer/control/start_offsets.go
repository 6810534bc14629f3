package control

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/eventtime"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/text/timetext"
)

// This file finds the offsets at which a job starts reading, and the offsets from which an imported model is evaluated.

// needsEventTime reports whether the spec has a setting that depends on event time, not counting windowed aggregates.
func needsEventTime(s *tidemill.Spec) bool {
	return s.Label.Delay.Time > 0 || s.Stream.FromEventTime != "" || s.Dedup.Column != ""
}

// findStartOffsets finds the offsets at which the job starts reading. A warm start that continues its snapshot's stream uses
// the snapshot's offsets instead.
func (j *placedJob) findStartOffsets(ctx context.Context) error {
	s := &j.doc.Spec.Stream
	j.offsets = len(s.Offsets) > 0
	cut, err := source.Begin(ctx, j.topic, j.info, s, j.doc.Place)
	if err != nil {
		return err
	}
	note := source.StartOffsetsNote(j.info, s, cut)
	if note != "" {
		note += ". To select rows by their event time, use stream.from_event_time"
	}
	if at, err := time.Parse(time.RFC3339, s.FromEventTime); err == nil && !j.offsets {
		clock := eventtime.NewReaderForJob(j.doc.Spec, j.info.Schema)
		first, err := eventtime.FirstOffsetsAt(ctx, j.topic, j.info, clock, at)
		if err != nil {
			return err
		}
		cut = cut.Max(first)
		note = fmt.Sprintf("stream.from_event_time uses column %q: %s. Older rows among them are skipped", clock.Column(), source.DescribeStartOffsets(j.info, cut))
	}
	s.Offsets = cut
	if j.origin == nil {
		j.addUserNote(note)
	}
	return nil
}

// importEvaluationStart returns the offsets from which an imported model is evaluated, and a note for the user that describes them.
// The argument from is Import.UnseenFrom, the time at which the model's training data ends.
func importEvaluationStart(ctx context.Context, from string, s tidemill.Spec, topic source.Topic, info source.Info) (tidemill.Cut, string, error) {
	if from == "" {
		return info.Next.Clone(), "", nil
	}
	cut, err := source.Begin(ctx, topic, info, &tidemill.StreamSpec{From: from}, func(string) tidemill.Place { return tidemill.Place{} })
	at, notTime := timetext.Parse(from)
	if err != nil || notTime != nil { // the start may also be "earliest" or "latest" instead of a time
		return cut, "", err
	}
	if s.Time.Column == "" {
		sample, err := sampleRowsAcrossTopic(ctx, topic, info, sampleRows)
		if err != nil {
			return nil, "", err
		}
		defer sample.Release()
		// Use the first time column by which the rows are sorted. If there is none, use the first time column.
		names := autospec.TimeColumns(info.Schema, []arrow.RecordBatch{sample})
		for _, name := range slices.Concat(names, names[:min(1, len(names))]) {
			s.Time.Column = name
			if rising, err := merged.Column(ctx, &s, topic, info); err != nil {
				return nil, "", err
			} else if rising != "" {
				break
			}
		}
	}
	clock := eventtime.NewReaderForJob(&s, info.Schema)
	if clock == nil {
		return cut, "the rows have no time column, so --unseen-from uses the time at which they were appended: " + source.DescribeStartOffsets(info, cut), nil
	}
	cut, strays, err := eventtime.Split(ctx, topic, info, clock, at)
	if err != nil {
		return nil, "", err
	}
	note := fmt.Sprintf("--unseen-from uses the event time in column %q: %s", clock.Column(), source.DescribeStartOffsets(info, cut))
	if strays > 0 {
		note += fmt.Sprintf(". %d of the selected rows are older", strays)
	}
	return cut, note, nil
}
