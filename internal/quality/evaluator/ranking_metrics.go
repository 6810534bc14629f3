package evaluator

import (
	"context"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// This file finds the ids and the items of a ranking.

// maxItemColumns is the number of columns that are considered as the column of items.
const maxItemColumns = 16

// candidateItemColumn records a column that may hold the ranked items.
type candidateItemColumn struct {
	name   string
	values evalmetrics.GroupingColumn
}

var idName = regexp.MustCompile(`(?i:(^|[^a-z])ids?)$|[a-z]I[dD]$`)

// isIDColumn reports whether a column's numbers are ids: its name says so, it is a key of the job, or the job only hashes it.
func isIDColumn(s *tidemill.Spec, column string) bool {
	isKey := slices.Contains(task.Key(s), column) ||
		slices.ContainsFunc(s.Columns, func(m tidemill.MemorySpec) bool { return slices.Contains(m.By, column) })
	hashed, number := false, false
	for _, f := range s.Features {
		if f.Column == column {
			category := f.Hash != nil || f.Vocabulary != nil
			hashed, number = hashed || category, number || !category
		}
	}
	return isKey || hashed && !number || idName.MatchString(column)
}

// candidateItemColumns returns the columns that may hold the items which are ranked for each value of by. That is the candidate of the
// job's attention if it has one, and otherwise each column of texts or ids that the model reads.
func candidateItemColumns(s *tidemill.Spec, schema *arrow.Schema, by string) (all []candidateItemColumn) {
	candidate := ""
	for _, f := range s.Features {
		if f.MultiHot != nil && f.MultiHot.Attend != "" {
			candidate = f.MultiHot.Attend
		}
	}
	for _, f := range s.Features {
		feature.SetDefaults(&f)
		at := schema.FieldIndices(f.Column)
		if len(at) == 0 || f.Column == by || f.MultiHot != nil || slices.ContainsFunc(all, func(c candidateItemColumn) bool { return c.name == f.Column }) {
			continue
		}
		if f.Name == candidate {
			return []candidateItemColumn{{name: f.Column}}
		}
		if t := schema.Field(at[0]).Type; feature.IsText(t) || arrow.IsInteger(t.ID()) && isIDColumn(s, f.Column) {
			all = append(all, candidateItemColumn{name: f.Column})
		}
	}
	return all[:min(len(all), maxItemColumns)]
}

// recordRankedItemValues records the rows' values of the columns that may hold items.
func (e *Evaluator) recordRankedItemValues(batch arrow.RecordBatch) {
	for k := range e.items {
		c := &e.items[k]
		column := batch.Column(batch.Schema().FieldIndices(c.name)[0])
		for i := range column.Len() {
			c.values.Add(e.Format(column, i), math.NaN())
		}
	}
}

// measureRanking measures the order of the rows within each value of By. The items are in the column with the most distinct values,
// among those that vary within a group.
func (e *Evaluator) measureRanking() *evalmetrics.RankingVsPopularity {
	var items *evalmetrics.GroupingColumn
	name, most := "", 0
	for k := range e.items {
		if n := e.grouping.CountDistinctItems(&e.items[k].values); n > most {
			items, name, most = &e.items[k].values, e.items[k].name, n
		}
	}
	out := e.grouping.MeasureRanking(e.predictions.Ranked(), items)
	if out != nil {
		out.Item = name
	}
	return out
}

// recordServedPredictions records the predictions that clients would get, if the rows have a column that only training has.
func (e *Evaluator) recordServedPredictions(ctx context.Context, batch arrow.RecordBatch) error {
	if e.Constant || !slices.ContainsFunc(feature.TrainingOnlyColumns(e.Spec), batch.Schema().HasField) {
		return nil
	}
	served, err := feature.WithServedValues(e.Spec, batch.Schema(), batch, feature.ServeAlways)
	if err != nil {
		return err
	}
	defer served.Release()
	predictions, err := e.Predict(ctx, served)
	e.served = append(e.served, predictions...)
	return err
}

// rankByServedPredictions makes the ranking metrics use these predictions, and says which values the metrics rest on.
func (e *Evaluator) rankByServedPredictions() {
	columns := strings.Join(feature.TrainingOnlyColumns(e.Spec), ", ")
	switch {
	case e.served != nil:
		e.predictions.SetRanking(e.served)
		e.AddNote("only training has %s: losses and calibration use the rows' values, and rankings and thresholds use the served value", columns)
	case columns != "" && !e.Constant:
		e.AddNote("the rows lack %s, so losses and calibration use the served value too", columns)
	}
}
