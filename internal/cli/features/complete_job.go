package features

import (
	"context"
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/internal/input/updates"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/tasks/forecast"
	"github.com/tidemill/tidemill/internal/text/errtext"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
)

// Features are inferred from the first rows of a file, within these limits.
const sampleRows, sampleBytes = 200_000, 64 << 20

// completeJob gives a job the columns and settings that a submit would infer from the rows. text is the job's YAML. It returns
// notes for the user.
func completeJob(ctx context.Context, doc *spec.Document, text []byte, l *sampleSource) (notes []string, err error) {
	if !doc.Open() && !mayGetSeries(doc) {
		return inferSettings(ctx, doc, l)
	}
	job, err := submitOffline(ctx, doc, text, l)
	switch {
	case forecast.AsksForMissingRows(err):
		return nil, err
	case errors.Is(err, tidemill.ErrInvalid) && !doc.Open():
	case errors.Is(err, tidemill.ErrInvalid): // rows that cannot be trained on, such as those without a label, still get the written columns
		notes = append(notes, "the table lacks any columns that a submit would infer, because these rows cannot be trained on: "+errtext.StripErrorKinds(err.Error()))
	case err != nil:
		return nil, err
	case len(windowed.Columns(job)) > len(windowed.Columns(doc.Spec)):
		doc.Change(func(s *tidemill.Spec) {
			s.Columns, s.Series, s.Label, s.Time, s.Updates = job.Columns, job.Series, job.Label, job.Time, job.Updates
			s.Architecture, s.Train.OrderBy = job.Architecture, job.Train.OrderBy
		})
		if !doc.Open() {
			return []string{"the rows are series, so the table also has their simple forecasts"}, nil
		}
		return []string{"the job lists no features, so the table also has the columns that a submit infers from these rows"}, nil
	}
	if job != nil && !doc.Open() {
		doc.Change(func(s *tidemill.Spec) { s.Series.Anchor = job.Series.Anchor })
	}
	more, err := inferSettings(ctx, doc, l)
	return append(notes, more...), err
}

// mayGetSeries reports whether a submit looks for series, or their anchor, in the rows of a job that lists its features.
func mayGetSeries(doc *spec.Document) bool {
	return doc.Spec.Label.Delay.Time > 0 && !doc.Spec.Series.Off
}

// submitOffline returns the spec that a submit would make of a job, if its topic held the rows.
func submitOffline(ctx context.Context, doc *spec.Document, text []byte, l *sampleSource) (*tidemill.Spec, error) {
	store, err := snapshot.OpenBucket(ctx, "mem://")
	if err != nil {
		return nil, err
	}
	defer store.Close()
	files, err := jobfile.ReadReferencedModelFiles(doc, doc.File)
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		if _, err := snapshot.WriteGraph(ctx, store, f.Data); err != nil {
			return nil, err
		}
	}
	topic := l.topic
	if topic == nil {
		stream := mem.New(mem.Config{})
		defer stream.Close()
		if topic, err = copyFirstRows(ctx, stream, l); err != nil {
			return nil, err
		}
	}
	offline, err := control.NewOffline(topic, store)
	if err != nil {
		return nil, err
	}
	job, _, err := offline.Complete(ctx, &jobs.Submission{YAML: text, File: doc.File, Files: doc.Spec.Files})
	return job, err
}

// copyFirstRows returns a new topic with the first rows of a file.
func copyFirstRows(ctx context.Context, stream source.Stream, l *sampleSource) (source.Topic, error) {
	topic, err := stream.Create(ctx, "sample", 1, l.Schema)
	if err != nil {
		return nil, err
	}
	size := 0
	readErr := l.sampler(ctx, false)(sampleRows, func(batch arrow.RecordBatch) {
		for _, part := range rows.Split(batch, rows.MaxAppend) {
			if err == nil && size < sampleBytes {
				size += rows.Size(part)
				_, err = topic.Append(ctx, 0, part, "")
			}
		}
	})
	return topic, errors.Join(readErr, err)
}

// inferSettings completes the settings that windowed aggregates depend on, as a submit does. It returns notes for the user.
func inferSettings(ctx context.Context, doc *spec.Document, l *sampleSource) (notes []string, err error) {
	overLabel := func(m tidemill.MemorySpec) bool { return windowed.DependsOnLabel(doc.Spec, &m) }
	if autospec.NeedsLabelInference(doc) && slices.ContainsFunc(doc.Spec.Columns, overLabel) {
		what, err := autospec.InferLabelType(doc, l.Schema, l.sampler(ctx, true))
		if err != nil {
			return nil, err
		}
		if what != "" {
			notes = append(notes, "the label is inferred to be "+what)
		}
	}
	if s := doc.Spec; !doc.Says("updates") && s.Remembers() && s.Time.Column != "" {
		var note string
		if s.Updates, note, err = updates.InferSettings(s, l.Schema, l.sampler(ctx, false)); note != "" {
			notes = append(notes, note)
		}
	}
	return notes, err
}
