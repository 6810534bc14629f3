package forecast

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Series are looked for in a topic's first seriesRows rows. If those hold only a few times, as with thousands of series,
// the sample has wideSeriesRows rows. A search that can only end in a note reads noteRows rows.
const seriesRows, wideSeriesRows, noteRows = 50_000, 200_000, 4000

// InferSeries completes s.Series from the topic's rows, for a job whose features have been inferred. If the job has no
// label delay, it only notes that one would make it a forecast.
func InferSeries(ctx context.Context, j *autospec.Job, s *tidemill.Spec) error {
	if !shouldDetectSeries(s) || j.Info.Partitions > 1 && !merged.UsesTimeOrder(s) && !j.Doc.Says("series") {
		return nil
	}
	if s.Label.Delay.Time <= 0 || s.Time.Column == "" {
		return suggestForecast(ctx, j, s)
	}

	sample, err := readSeriesSample(ctx, j, s, seriesRows)
	if err == nil && sample.Short() {
		sample, err = readSeriesSample(ctx, j, s, wideSeriesRows)
	}
	if err != nil {
		return err
	}
	found, note, err := sample.DetectSeries()
	if err == nil && found.On() && s.Series.By == nil && sample.IsGroupedBySeries() {
		found, note, err = addMissedSeriesKeyColumns(ctx, j, s, sample, found)
	}
	if err != nil {
		return j.Doc.ErrorAt("series", err)
	}
	s.Series = found
	advice := sample.suggestZeroRows(found)
	if note != "" && (advice == "" || found.On()) {
		s.Choice.Notes = append(s.Choice.Notes, note)
	}
	if advice != "" {
		s.Choice.Notes = append(s.Choice.Notes, advice)
	}
	addSeriesKeyAndTimeInputs(s)
	return nil
}

// readSeriesSample reads the topic's first n rows.
func readSeriesSample(ctx context.Context, j *autospec.Job, s *tidemill.Spec, n int64) (*seriesSample, error) {
	log, err := j.FirstRows(ctx, s, n)
	defer rows.ReleaseAll(log)
	if err != nil {
		return nil, err
	}
	return newSeriesSample(s, j.Info.Schema, log)
}

// addMissedSeriesKeyColumns adds the key columns that first vary after the sample, in a topic that lists one series after another.
func addMissedSeriesKeyColumns(ctx context.Context, j *autospec.Job, s *tidemill.Spec, first *seriesSample, found tidemill.SeriesSpec) (tidemill.SeriesSpec, string, error) {
	log, err := j.SpreadRows(ctx, s)
	defer rows.ReleaseAll(log)
	if err != nil {
		return found, "", err
	}
	later, err := newSeriesSample(s, j.Info.Schema, log)
	if err != nil {
		return found, "", err
	}
	more := first.ConstantColumns(later)
	if len(more) == 0 {
		return first.DetectSeries()
	}
	wide := *s
	wide.Series.By = slices.Concat(more, found.By)
	if first, err = readSeriesSample(ctx, j, &wide, seriesRows); err != nil {
		return found, "", err
	}
	return first.DetectSeries()
}

// suggestForecast adds a note if a job that states no label delay has regular series.
func suggestForecast(ctx context.Context, j *autospec.Job, s *tidemill.Spec) (err error) {
	if j.DelayKnown || j.Doc.Says("series") || !autospec.HasTimeColumn(s) {
		return nil
	}
	timed := *s
	if timed.Time.Column == "" {
		timed.Time.Column, err = j.InferTimeColumn(ctx, *s)
	}
	if timed.Time.Column == "" || err != nil {
		return err
	}
	sample, err := readSeriesSample(ctx, j, &timed, noteRows)
	if err != nil {
		return err
	}
	found, _, err := sample.DetectSeries()
	if found.On() {
		s.Choice.Notes = append(s.Choice.Notes, "the rows are regular series. To forecast them, state how far ahead in label.delay, or with learn --delay")
	}
	return err
}
