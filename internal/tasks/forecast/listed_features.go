package forecast

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/spec"
)

// InferSeriesOfListedJob looks for series in a regression that lists its features, has a delay, and does not state series.
// Every CREATE MODEL statement lists its features. A job that has windows over the label gets only a note. A job that states
// its series may get an anchor.
func InferSeriesOfListedJob(ctx context.Context, j *autospec.Job) error {
	s := j.Doc.Spec
	isComplete := s.Series.Anchor != "" && (s.Series.Missing != "" || j.Origin != nil)
	if !isDelayedRegression(s) || s.Series.Off || isComplete {
		return nil
	}
	plain := j.Doc.Clone()
	plain.Change(func(s *tidemill.Spec) { s.Series = tidemill.SeriesSpec{} })
	if plain.Check(j.Info.Schema) != nil { // a later step of the submit reports the problem
		return nil
	}
	if s.Series.On() {
		return completeStatedSeries(ctx, j)
	}
	adopts := s.Series.Missing == tidemill.MissingIsZero || !hasLabelWindows(s)
	if j.Origin != nil {
		if adopts && s.Architecture.Kind == tidemill.Auto && j.Origin.Label.Column == s.Label.Column {
			j.Doc.Change(func(s *tidemill.Spec) { autospec.InheritSeries(s, j.Origin) })
		}
		return nil
	}
	if note := whySeriesAreImpossible(j, s); note != "" {
		j.Note(note)
		return nil
	}
	found, notes, err := searchSeries(ctx, j, s)
	if err != nil {
		return err
	}
	switch {
	case !found.On():
	case !adopts:
		by := ""
		if found.By != nil {
			by = "by: " + formatNames(found.By) + ", "
		}
		notes = []string{"the rows are regular series, but the job reads earlier labels by its own windows. To forecast the series, add series: {" + by + "step: " + found.Step.String() + "}"}
		found = tidemill.SeriesSpec{}
	case found.Periods == nil:
		found.Periods = series.DefaultPeriods(found.Step)
	}
	j.Doc.Change(func(s *tidemill.Spec) { s.Series = found })
	for _, note := range notes {
		j.Note(note)
	}
	return nil
}

// completeStatedSeries infers the anchor of the series that a job with listed features states, and checks their steps.
func completeStatedSeries(ctx context.Context, j *autospec.Job) error {
	s := j.Doc.Spec
	if j.Origin != nil && j.Origin.Series.Step == s.Series.Step {
		j.Doc.Change(func(s *tidemill.Spec) { autospec.InheritAnchor(s, j.Origin) })
		return nil
	}
	sample, err := readSeriesSample(ctx, j, s, seriesRows)
	if err != nil {
		return err
	}
	anchor := cmp.Or(s.Series.Anchor, sample.table.anchorFor(s.Series.Step))
	j.Doc.Change(func(s *tidemill.Spec) { s.Series.Anchor = anchor })
	_, _, err = sample.checkSteps(s.Series)
	return j.Doc.ErrorAt("series", err)
}

// formatNames writes names as a list of a job file.
func formatNames(names []string) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = spec.Quote(name)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// hasLabelWindows reports whether a job reads earlier labels by windows of its own.
func hasLabelWindows(s *tidemill.Spec) bool {
	return slices.ContainsFunc(s.Columns, func(m tidemill.MemorySpec) bool { return m.Expr == "" && windowed.DependsOnLabel(s, &m) })
}
