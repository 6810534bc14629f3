package jobs

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Series are looked for in a topic's first seriesRows rows. If those hold only a few times, as with thousands of series,
// the sample has wideSeriesRows rows.
const seriesRows, wideSeriesRows = 50_000, 200_000

// inferTimeSeries completes s.Series from the topic's rows, for a job whose features have been inferred. If the job has no
// label delay, it only notes that one would make it a forecast.
func (j *pendingJob) inferTimeSeries(ctx context.Context, s *tidemill.Spec) error {
	if !autospec.ShouldDetectSeries(s) || j.info.Partitions > 1 && !merged.UsesTimeOrder(s) && !j.doc.Says("series") {
		return nil
	}
	if s.Label.Delay.Time <= 0 || s.Time.Column == "" {
		return j.suggestForecast(ctx, s)
	}

	sample, err := j.seriesSample(ctx, s, seriesRows)
	if err == nil && sample.Short() {
		sample, err = j.seriesSample(ctx, s, wideSeriesRows)
	}
	if err != nil {
		return err
	}
	found, note, err := sample.DetectSeries()
	if err == nil && found.On() && s.Series.By == nil && sample.IsGroupedBySeries() {
		found, note, err = j.addMissedSeriesKeyColumns(ctx, s, sample, found)
	}
	if err != nil {
		return locateErrorAtSpecKey(j.doc, "series", err)
	}
	s.Series = found
	if note != "" {
		s.Choice.Notes = append(s.Choice.Notes, note)
	}
	autospec.AddSeriesKeyAndTimeInputs(s)
	return nil
}

// seriesSample reads the topic's first n rows.
func (j *pendingJob) seriesSample(ctx context.Context, s *tidemill.Spec, n int64) (*autospec.SeriesSample, error) {
	log, err := readFirstTopicRows(ctx, s, j.topic, j.info, n)
	defer rows.ReleaseAll(log)
	if err != nil {
		return nil, err
	}
	return autospec.NewSeriesSample(s, j.info.Schema, log)
}

// addMissedSeriesKeyColumns adds the key columns that first vary after the sample, in a topic that lists one series after another.
func (j *pendingJob) addMissedSeriesKeyColumns(ctx context.Context, s *tidemill.Spec, first *autospec.SeriesSample, found tidemill.SeriesSpec) (tidemill.SeriesSpec, string, error) {
	log, err := j.sampleRowsForFeatureTrial(ctx, s)
	defer rows.ReleaseAll(log)
	if err != nil {
		return found, "", err
	}
	later, err := autospec.NewSeriesSample(s, j.info.Schema, log)
	if err != nil {
		return found, "", err
	}
	more := first.ConstantColumns(later)
	if len(more) == 0 {
		return first.DetectSeries()
	}
	wide := *s
	wide.Series.By = slices.Concat(more, found.By)
	if first, err = j.seriesSample(ctx, &wide, seriesRows); err != nil {
		return found, "", err
	}
	return first.DetectSeries()
}

// suggestForecast adds a note if a job that states no label delay has regular series.
func (j *pendingJob) suggestForecast(ctx context.Context, s *tidemill.Spec) (err error) {
	if j.isLabelDelayKnown() || j.doc.Says("series") || !hasTimeColumn(s) {
		return nil
	}
	timed := *s
	if timed.Time.Column == "" {
		timed.Time.Column, err = j.inferTimeColumn(ctx, *s)
	}
	if timed.Time.Column == "" || err != nil {
		return err
	}
	sample, err := j.seriesSample(ctx, &timed, earlierNoteRows)
	if err != nil {
		return err
	}
	found, _, err := sample.DetectSeries()
	if found.On() {
		s.Choice.Notes = append(s.Choice.Notes, "the rows are regular series. To forecast them, state how far ahead in label.delay, or with learn --delay")
	}
	return err
}
