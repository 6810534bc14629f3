package evaluator

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// This file finds the rows that a version has learned already, and those beyond its horizon.

// LearnedRows reports for each row of the current batch whether the version has learned it, as far as that is known.
func (e *Evaluator) LearnedRows(batch arrow.RecordBatch) []bool {
	learned := slices.Repeat([]bool{e.inLearnedRows}, int(batch.NumRows()))
	if e.clock != nil {
		for i, ms := range e.clock.Times(nil, batch) {
			learned[i] = ms != feature.NoTime && ms <= e.Version.Watermark
		}
	}
	return learned
}

// noteLearnedRows says how rows from the period of training bear on the metrics.
func (e *Evaluator) noteLearnedRows() {
	counts := task.ValueCounts.In(e.Spec)
	switch {
	case e.CountsRows:
	case e.trainingPeriodRows > 0 && counts:
		e.AddNote("%d rows are from the period that the version was trained on, so each is scored without its own count", e.trainingPeriodRows)
	case e.trainingPeriodRows > 0:
		e.AddNote("%d rows are from the period that the version was trained on; if it was trained on them, the metrics overstate its quality", e.trainingPeriodRows)
	case counts && e.clock == nil && !e.lenient && len(task.Key(e.Spec)) > 0:
		e.AddNote("rows that the version was trained on look usual for their key; to score them without their own counts, evaluate topic %s with --all", e.Spec.Stream.Topic)
	}
}

// countStaleRowsAndDropFlag counts the stale rows of a batch, and returns the batch without the column that marks them, so that
// the model answers them. The caller releases the result.
func (e *Evaluator) countStaleRowsAndDropFlag(batch arrow.RecordBatch) arrow.RecordBatch {
	for _, stale := range windowed.StaleSeriesRowMask(e.Spec, batch) {
		if stale {
			e.out.Stale++
		}
	}
	return rowset.SelectColumns(batch, func(name string) bool { return !e.isStaleRowFlagColumn(name) })
}

func (e *Evaluator) isStaleRowFlagColumn(column string) bool {
	return e.delayIsHorizon() && column == windowed.StaleStepsColumnName(e.Spec)
}

// delayIsHorizon reports whether the model answers the rows within the label delay after its newest label, and not those beyond it.
func (e *Evaluator) delayIsHorizon() bool { return task.Horizon.In(e.Spec) }
