package forecast

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/job/autospec"
)

// Small counts, such as sales of 0 to 3, have the values of classes. Only the label's name tells them apart.
var (
	classWords = strings.Fields("class label category type kind state status level grade rating mode code group cluster segment regime stage phase flag is has")
	countWords = strings.Fields("sold sale demand count cnt n num number qty quantity unit volume used usage ordered shipped consumed consumption total")
)

// nameSuggestsCount reports whether a label with few values counts something. Most labels of 0 and 1 are classes, so such a label needs
// the name of a count, or a plural.
func nameSuggestsCount(label *tidemill.LabelSpec) bool {
	words := wordsOf(label.Column)
	if hasWord(words, classWords) {
		return false
	}
	isPlural := func(w string) bool {
		return len(w) > 3 && strings.HasSuffix(w, "s") && !hasWord([]string{w[len(w)-2:]}, []string{"ss", "us", "is"})
	}
	return label.Type == tidemill.Multiclass || hasWord(words, countWords) || slices.ContainsFunc(words, isPlural)
}

// mayBeCounts reports whether a job with a delay has classes only because its label has few values, all whole numbers from 0.
func mayBeCounts(j *autospec.Job, s *tidemill.Spec) bool {
	l := &s.Label
	if l.Type == tidemill.Regression || l.Delay.Time <= 0 || s.Time.Column == "" || s.Series.Off || s.Architecture.Kind != tidemill.Auto {
		return false
	}
	if j.Origin != nil || !autospec.NeedsLabelInference(j.Doc) || autospec.IsLabelTypeGiven(s.Choice) {
		return false
	}
	fields, ok := feature.SchemaWithComputedColumns(s, j.Info.Schema).FieldsByName(l.Column)
	return ok && !feature.IsText(fields[0].Type) && areCounts(slices.Concat(l.Classes, l.Positive, l.Negative))
}

// hasCountsAsClasses reports whether a label lists its classes, and all are whole numbers from 0.
func hasCountsAsClasses(l *tidemill.LabelSpec) bool {
	return len(l.Classes) > 0 && areCounts(l.Classes)
}

func areCounts(values []string) bool {
	return !slices.ContainsFunc(values, func(value string) bool {
		_, err := strconv.ParseUint(value, 10, 32)
		return err != nil
	})
}

// forecastCounts turns a job for which mayBeCounts is true into a regression with series, if its rows are series and its label's name
// suggests a count. A model that has classified this label stays a classifier. A note says how to get the other task.
func forecastCounts(ctx context.Context, j *autospec.Job, s *tidemill.Spec) error {
	counted := *s
	counted.Label.Type, counted.Label.Classes, counted.Label.Positive, counted.Label.Negative = tidemill.Regression, nil, nil, nil
	wasClassifier := j.Former != nil && j.Former.Column == s.Label.Column && j.Former.Type != tidemill.Regression
	if !j.Doc.Says("series") && (wasClassifier || !nameSuggestsCount(&s.Label)) {
		note, err := noteOnClasses(ctx, j, &counted)
		s.Choice.Notes = append(s.Choice.Notes, withoutEmpty(note)...)
		return err
	}
	found, notes, err := searchSeries(ctx, j, &counted)
	if err != nil || !found.On() {
		s.Choice.Notes = append(s.Choice.Notes, slices.DeleteFunc(notes, func(note string) bool { return !strings.HasPrefix(note, linesOfSales) })...)
		return err
	}
	notes = append(notes, "the label has few values, and is forecast as a count. If its values are classes, write learn --task "+s.Label.Type+" or label.type: "+s.Label.Type)
	s.Label, s.Choice.Label = counted.Label, "a count to predict (regression)"
	for i := range s.Choice.Columns {
		if u := &s.Choice.Columns[i]; u.As == tidemill.AsLabel {
			u.Why = s.Choice.Label
		}
	}
	setSeries(s, found, notes)
	return nil
}

// noteOnClasses returns a note if a label that stays a class could be forecast as the regression counted. A classifier needs no
// regular steps, so they are not checked.
func noteOnClasses(ctx context.Context, j *autospec.Job, counted *tidemill.Spec) (string, error) {
	sample, err := readSeriesSample(ctx, j, counted, seriesRows)
	if err != nil {
		return "", err
	}
	found, _, err := sample.DetectSeries()
	if err != nil || !found.On() {
		return sample.suggestSums(&found), err
	}
	return "the rows are regular series, but the label is taken for classes. If it is a count, forecast it with learn --task regression or label.type: regression", nil
}
