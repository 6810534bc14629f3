package tableload

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// JobWithTime returns a copy of the table's job in which Time.Column is the column to sort the rows by. If the job names no time
// column, JobWithTime infers one when the task needs a time. It also infers one when the file order would harm training, for example
// because the newest row comes first. In all other cases Time.Column stays empty.
func (t *Table) JobWithTime() *tidemill.Spec {
	job := *t.cfg.Job
	if periods, ok := autospec.FindPeriodColumn(&job, t.schema, t.sample); ok {
		periods.SetAsTime(&job)
	}
	job.Time.Column = cmp.Or(job.Time.Column, t.unfitOrder().Time)
	if job.Label.Delay.Time > 0 || !task.Label.In(&job) {
		job.Time.Column = cmp.Or(job.Time.Column, t.order.LikelyTimeColumn())
	}
	return &job
}

// unfitOrder decides whether the rows must be reordered for training: because they are sorted in a way that leaks the label, or because the
// newest row comes first.
func (t *Table) unfitOrder() autospec.RowReorderDecision {
	label := tidemill.LabelSpec{Column: t.cfg.Label, Type: t.cfg.Job.Label.Type}
	fields, ok := t.schema.FieldsByName(label.Column)
	if !ok {
		return autospec.RowReorderDecision{}
	}
	// Only the inferred label.Type is needed here. Table.Check reports an unusable label later.
	_, _, _ = autospec.InferTask(&label, fields[0], t.labels)
	return t.order.DecideRowReorder(t.labels, label.Type)
}

// SortByTime puts the rows into the order in which the table's job reads them; see rowset.Lateness.
func (t *Table) SortByTime(ctx context.Context) error {
	job := t.JobWithTime()
	if job.Time.Column == "" {
		return t.noteUnorderedTimes(ctx, job)
	}
	order, note, err := t.InFileOrder().TimeOrder(ctx, job)
	if err != nil {
		return err
	}
	if order != nil {
		t.SortedBy = job.Time.Column
	}
	return t.reorder(ctx, order, note)
}

// noteUnorderedTimes adds a note if the job names no time column, and the rows are not sorted by the column that is most
// likely their time.
func (t *Table) noteUnorderedTimes(ctx context.Context, job *tidemill.Spec) error {
	job.Time.Column = t.order.LikelyTimeColumn()
	if t.order.TimesAscend(job.Time.Column) { // saves a pass over the rows
		return nil
	}
	late, err := t.InFileOrder().Lateness(ctx, job)
	if late.NeedsSort() {
		t.Notes = append(t.Notes, fmt.Sprintf("the rows keep the order of %s, which is not that of %q; to sort them, name the time of the events in learn --time or time.column",
			t.name(), job.Time.Column))
	}
	return err
}

// orderForTraining is like SortByTime. If the order of the files reveals the label, it also shuffles rows that have equal
// times, or all rows if there is no time column.
func (t *Table) orderForTraining(ctx context.Context) (err error) {
	job, unfit := t.JobWithTime(), t.unfitOrder()
	stated := t.cfg.Job.Time.Column != ""
	if stated {
		if err := t.checkTimeColumn(job); err != nil {
			return err
		}
	}
	// keepsTies is true if rows with equal times must stay in file order. It is never true for a file that is sorted by its label. Any
	// other file keeps the order of such rows if the user has named the time column, or if labels are delayed. With delayed labels, a later
	// row may correct an earlier one.
	keepsTies := (stated || job.Label.Delay.Time > 0) && job.Time.Column != "" && unfit.By != t.cfg.Label
	if keepsTies || unfit.By == "" || unfit.By == unfit.Time {
		return t.SortByTime(ctx)
	}

	order := rand.New(rand.NewPCG(t.cfg.Seed, 0x7469_6465)).Perm(int(t.rows))
	if order, err = t.InFileOrder().SortByTime(ctx, job, order); err != nil {
		return err
	}
	t.SortedBy, t.Shuffled = job.Time.Column, job.Time.Column == ""
	was, now := "sorted by", fmt.Sprintf("sorted by %q", t.SortedBy)
	if unfit.By == t.cfg.Label {
		was = "grouped or sorted by the label"
	}
	if t.Shuffled {
		now = fmt.Sprintf("shuffled with seed %d", t.cfg.Seed)
	}
	return t.reorder(ctx, order, fmt.Sprintf("the table was %s %q, unlike future rows: its rows were %s", was, unfit.By, now))
}

// checkTimeColumn returns an error if the job's time column does not exist, or if none of the table's first rows has a readable time
// in that column.
func (t *Table) checkTimeColumn(job *tidemill.Spec) error {
	name := t.cfg.Job.Time.Column
	if err := t.CheckColumnExists(name); err != nil {
		return err
	}
	clock := feature.NewEventTimeReader(job, t.schema)
	for _, batch := range t.sample {
		if slices.ContainsFunc(clock.Times(nil, batch), func(ms int64) bool { return ms != feature.NoTime }) {
			return nil
		}
	}
	return tidemill.Invalid("column %q of %s has no readable time in its first %d rows", "name a column of dates, timestamps or Unix times in --time", name, t.name(), min(t.rows, sampleRows))
}

// reorder puts the rows into the given order, unless that is nil. It adds note to t.Notes, unless note is empty.
func (t *Table) reorder(ctx context.Context, order rowset.Order, note string) error {
	if note != "" {
		t.Notes = append(t.Notes, note)
	}
	if order == nil {
		return nil
	}
	reordered, done, err := t.InFileOrder().Reorder(ctx, order)
	if err == nil {
		t.reordered, t.places, t.closers = reordered, order, append(t.closers, done)
		t.Counting = autospec.RowNumberColumns(t.schema, t.sample)
	}
	return err
}
