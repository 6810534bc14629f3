package forecast

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// Series are looked for in a topic's first seriesRows rows. If those hold only a few times, as with thousands of series,
// the sample has wideSeriesRows rows. A search that can only end in a note reads noteRows rows. The gaps and the last date of the
// series are judged on the newest coveredRows rows.
const seriesRows, wideSeriesRows, noteRows, coveredRows = 50_000, 200_000, 4000, 2_000_000

// InferSeries completes s.Series from the topic's rows, for a job whose features have been inferred. If the job has no
// label delay, it only notes that one would make it a forecast.
func InferSeries(ctx context.Context, j *autospec.Job, s *tidemill.Spec) error {
	if note := whySeriesAreImpossible(j, s); note != "" {
		s.Choice.Notes = append(s.Choice.Notes, note)
	}
	switch {
	case !hasOneOrder(j, s):
		return nil
	case mayBeCounts(j, s):
		return forecastCounts(ctx, j, s)
	case !shouldDetectSeries(s) && (!mayBeLines(s) || s.Label.Type == tidemill.Regression):
		return nil
	case !isDelayedRegression(s):
		return suggestForecast(ctx, j, s)
	}
	found, notes, err := searchSeries(ctx, j, s)
	if err == nil {
		setSeries(s, found, notes)
	}
	return err
}

// isDelayedRegression reports whether a job predicts a number whose delay is in event time.
func isDelayedRegression(s *tidemill.Spec) bool {
	return s.Label.Type == tidemill.Regression && s.Label.Delay.Time > 0 && s.Time.Column != ""
}

// hasOneOrder reports whether a job reads its rows in one order, or else states series, which a later check refuses.
func hasOneOrder(j *autospec.Job, s *tidemill.Spec) bool {
	return j.Info.Partitions <= 1 || merged.UsesTimeOrder(s) || spec.StatesSeries(&s.Series)
}

// whySeriesAreImpossible returns a note if a setting keeps a regression with a delay from having series, and otherwise "".
func whySeriesAreImpossible(j *autospec.Job, s *tidemill.Spec) string {
	switch {
	case !isDelayedRegression(s) || j.Doc.Says("series"):
	case s.Architecture.Kind != tidemill.Auto:
		return noSeriesNote("only architecture auto has them", "write architecture.kind: auto")
	case !hasOneOrder(j, s):
		return noSeriesNote("the job does not merge the topic's partitions", "leave train.order out")
	}
	return ""
}

// searchSeries returns the series of a regression with a delay, and notes for the user. The result is not On if there are none.
func searchSeries(ctx context.Context, j *autospec.Job, s *tidemill.Spec) (found tidemill.SeriesSpec, notes []string, err error) {
	if s.Series.Sum {
		return searchSummedSeries(ctx, j, s)
	}
	sample, err := readSeriesSample(ctx, j, s, seriesRows)
	if err == nil && sample.Short() {
		sample, err = readSeriesSample(ctx, j, s, wideSeriesRows)
	}
	if err != nil {
		return found, nil, err
	}
	found, note, err := sample.DetectSeries()
	longer := j.Info.Next.Rows()-j.Info.First.Rows() > seriesRows
	if err == nil && found.On() && s.Series.By == nil && (longer || sample.IsGroupedBySeries(found.Step)) {
		found, note, err = addMissedSeriesKeyColumns(ctx, j, s, sample, found, note)
	}
	if err != nil {
		return found, nil, j.Doc.ErrorAt("series", err)
	}
	sums := sample.suggestSums(&found)
	switch isRegular := found.On(); {
	case sums != "" && sample.corrections > 0 && isRegular && s.Series.Missing == "":
		err = tidemill.Invalid("%s, and %s of them repeat a step of their series", sumAdvice+
			"; if a later row corrects the earlier one, write learn --fill-zeros=false or series.missing: unknown", linesOfSales, numtext.Count(int64(sample.corrections)))
	case sums != "" && !isRegular && s.Series.Missing == "" && j.Doc.Open() && !hasLabelWindows(s) && sample.isNamedLikeTill():
		err = tidemill.Invalid("%s, so the job may be about their sums or about single lines", sumAdvice+
			"; to predict single lines, write learn --fill-zeros=false or series: off", linesOfSales)
	case sums == "" || isRegular:
		if found, notes, err = sample.checkSteps(found); found.On() && !isRegular {
			note = sample.seriesNote(seriesFrequencyName(found.Step)+" series with many gaps", found.By)
		}
	}
	if err != nil {
		return found, nil, j.Doc.ErrorAt("series", err)
	}
	found.Missing = s.Series.Missing
	return found, slices.Concat(withoutEmpty(note, sums), notes, sample.furtherNotes(&found)), nil
}

// searchSummedSeries implements searchSeries for a job with series.sum. It also samples later rows, in which a second store may begin.
func searchSummedSeries(ctx context.Context, j *autospec.Job, s *tidemill.Spec) (found tidemill.SeriesSpec, notes []string, err error) {
	first, err := j.FirstRows(ctx, s, seriesRows)
	defer rows.ReleaseAll(first)
	if err != nil {
		return found, nil, err
	}
	later, err := j.SpreadRows(ctx, s)
	defer rows.ReleaseAll(later)
	if err != nil {
		return found, nil, err
	}
	sample, err := newSeriesSample(s, j.Info.Schema, slices.Concat(first, later))
	if err != nil {
		return found, nil, err
	}
	found, note, err := sample.DetectSeries()
	if note != "" {
		notes = append(notes, note)
	}
	return found, notes, j.Doc.ErrorAt("series", err)
}

// setSeries records the result of searchSeries in a job whose features have been inferred.
func setSeries(s *tidemill.Spec, found tidemill.SeriesSpec, notes []string) {
	s.Series, s.Choice.Notes = found, append(s.Choice.Notes, notes...)
	addSeriesKeyAndTimeInputs(s)
}

// readSeriesSample reads the topic's first n rows.
func readSeriesSample(ctx context.Context, j *autospec.Job, s *tidemill.Spec, n int64) (*seriesSample, error) {
	log, err := j.FirstRows(ctx, s, n)
	defer rows.ReleaseAll(log)
	if err != nil {
		return nil, err
	}
	sample, err := newSeriesSample(s, j.Info.Schema, log)
	if err == nil && int64(len(sample.labels)) < j.Info.Next.Rows()-j.Info.First.Rows() {
		sample.scanNewestRows = func(visit func(arrow.RecordBatch) error) error { return j.ScanNewestRows(ctx, coveredRows, visit) }
	}
	return sample, err
}

// addMissedSeriesKeyColumns adds the key columns that first vary after the sample, in a topic that lists one series after another,
// or in which series begin late. found and note are the result for the first sample.
func addMissedSeriesKeyColumns(ctx context.Context, j *autospec.Job, s *tidemill.Spec, first *seriesSample, found tidemill.SeriesSpec, note string) (tidemill.SeriesSpec, string, error) {
	log, err := j.SpreadRows(ctx, s)
	defer rows.ReleaseAll(log)
	if err != nil {
		return found, "", err
	}
	later, err := newSeriesSample(s, j.Info.Schema, log)
	if err != nil {
		return found, "", err
	}
	var more []string
	if first.IsGroupedBySeries(found.Step) {
		more = first.ConstantColumns(later)
	}
	if len(more) == 0 {
		more = laterKeyColumns(later, &found)
	}
	if len(more) == 0 {
		return found, note, nil
	}
	wide := *s
	wide.Series.By = slices.Concat(more, found.By)
	if first, err = readSeriesSample(ctx, j, &wide, seriesRows); err != nil {
		return found, "", err
	}
	return first.DetectSeries()
}

// suggestForecast adds a note if a job that states no label delay has regular series, or lines of sales.
func suggestForecast(ctx context.Context, j *autospec.Job, s *tidemill.Spec) (err error) {
	isByLearn := s.Label.Delay.Forever && mayBeLines(s) // that delay is the default of learn
	if (j.DelayKnown && !isByLearn) || j.Doc.Says("series") || !autospec.HasTimeColumn(s) {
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
	switch advice := sample.suggestSums(&found); {
	case advice != "":
		s.Choice.Notes = append(s.Choice.Notes, advice)
	case found.On() && shouldDetectSeries(s) && !j.DelayKnown:
		s.Choice.Notes = append(s.Choice.Notes, "the rows are regular series. To forecast them, state how far ahead in label.delay, or with learn --delay")
	}
	return err
}
