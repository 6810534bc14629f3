package anomaly

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file chooses the steps into which numbers are counted.

const (
	stepRows = 500     // number of the topic's first rows from which the steps are chosen
	fewRows  = 100     // steps from fewer rows get a note
	maxPages = 1 << 20 // limit on the pages of windows over those rows
)

// chooseSteps gives steps to the numbers that have none.
func chooseSteps(ctx context.Context, j *autospec.Job, s *tidemill.Spec) error {
	if spec.Check(s, j.Info.Schema) != nil { // Fill or a later step reports the errors, with their places
		return nil
	}
	log, err := j.FirstRows(ctx, s, stepRows)
	defer rows.ReleaseAll(log)
	if err != nil {
		return err
	}
	notes, err := stepsFromRows(s, j.Info.Schema, log, stepRows)
	if s.Choice != nil {
		s.Choice.Notes = append(s.Choice.Notes, notes...)
		return err
	}
	for _, note := range notes {
		j.Note(note)
	}
	return err
}

// copySteps copies transform steps from the spec was to each numeric feature of s that has no steps.
func copySteps(s, was *tidemill.Spec) {
	for i := range s.Features {
		f := &s.Features[i]
		for _, old := range was.Features {
			if f.Steps == nil && old.Name == cmp.Or(f.Name, f.Column) && f.Hash == nil {
				f.Steps = old.Steps
			}
		}
	}
}

// stepsFromRows gives steps to the numbers of s that have none, from at most the given number of the topic's first rows. It
// returns notes for the job's author.
func stepsFromRows(s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch, most int) (notes []string, err error) {
	complete := autospec.SpecWithDefaults(s)
	plan, memory, err := model.CompileFeaturesAndWindows(complete, schema)
	if err != nil {
		return nil, err
	}
	names := plan.DenseNames()
	samples := make([][]float64, len(names))
	err = forEachTrainableBatch(plan, memory, log, func(rows arrow.RecordBatch) error {
		for j := range samples {
			values, err := plan.Numbers(rows, j)
			if err != nil {
				return err
			}
			samples[j] = append(samples[j], values[:min(len(values), most-len(samples[j]))]...)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	var unknown []string
	for i := range s.Features {
		j := slices.Index(names, complete.Features[i].Name)
		if j < 0 || s.Features[i].Steps != nil {
			continue
		}
		var known bool
		s.Features[i].Steps, known = feature.StepsSettingFromSample(samples[j])
		if !known {
			unknown = append(unknown, strconv.Quote(names[j]))
		}
		if n := len(samples[j]); notes == nil && n > 0 && n < fewRows {
			notes = append(notes, fmt.Sprintf("the usual range of each number was taken from only %d rows; submit the job again once the topic has %d", n, most))
		}
	}
	if unknown != nil {
		notes = append(notes, fmt.Sprintf("the topic's first rows have no value of %s, so only large changes will show there; set steps for such a feature, or submit the job again later", autospec.JoinWithAnd(unknown)))
	}
	return notes, nil
}

// forEachTrainableBatch calls f with the rows of log that the job would train on, together with their windowed aggregates.
func forEachTrainableBatch(plan *feature.Plan, memory *windowed.Plan, log []arrow.RecordBatch, f func(arrow.RecordBatch) error) (err error) {
	var pages *windowed.Pages
	if memory != nil {
		pages = memory.NewPagesWithLimit(maxPages)
	}
	var next int64
	for _, rows := range log {
		rows.Retain()
		b := tidemill.Batch{Range: tidemill.Range{First: next, Next: next + rows.NumRows()}, Rows: rows}
		next = b.Range.Next
		if memory != nil {
			if b, err = memory.Follow(pages, b); err != nil {
				return err
			}
		}
		skipped := slices.DeleteFunc(plan.Check(b.Rows, true), func(r feature.BadRow) bool { return r.Cause == tidemill.Earlier })
		usable := feature.DropRows(b.Rows, skipped)
		b.Rows.Release()
		err = f(usable)
		usable.Release()
		if err != nil {
			return err
		}
	}
	return nil
}
