package learn

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// checkInputs rejects an unusable label or flag before anything is stored. It adds notes if the table had to be reordered.
func (l *learnRun) checkInputs() error {
	t := l.table
	if err := l.checkFlags(); err != nil {
		return err
	}
	label := tidemill.LabelSpec{Column: l.Job.Label, Type: l.Job.Task}
	if l.Job.NeedsLabel() && !l.Job.FillZeros { // with its rows of 0, a table whose labels are all equal has two values
		if err := t.Check(&label); err != nil {
			return err
		}
	}
	l.task = cmp.Or(label.Type, tidemill.Binary)
	if t.Order.By == "" {
		return nil
	}
	order := fmt.Sprintf("the table was sorted by %q, unlike future rows", t.Order.By)
	switch t.Order.By {
	case t.Order.Time:
		order = fmt.Sprintf("the table was sorted by %q, newest row first", t.Order.By)
		if l.Table.InTime {
			order = "the table was not in time order"
		}
	case l.Job.Label:
		order = fmt.Sprintf("the table was grouped or sorted by the label %q, unlike future rows", t.Order.By)
	}
	switch {
	case t.TooLarge:
		l.notes = append(l.notes, order+"; it is too large to reorder here, so shuffle its lines or sort them by time for a better model")
		return nil
	case t.Shuffled:
		l.notes = append(l.notes, fmt.Sprintf("%s: its rows were shuffled with seed %d", order, l.Table.Seed))
	default:
		l.notes = append(l.notes, fmt.Sprintf("%s: its rows were sorted by %q", order, t.Order.Time))
	}
	for _, c := range t.Counting {
		if c != l.Job.Label && !slices.Contains(l.Job.By, c) && !slices.Contains(l.Job.Ignore, c) {
			l.Job.Ignore = append(l.Job.Ignore, c)
			l.notes = append(l.notes, fmt.Sprintf("column %q only numbers the table's rows, so it is left out", c))
		}
	}
	return nil
}

// checkFlags rejects invalid options that the node would reject only after the table is stored.
func (l *learnRun) checkFlags() error {
	if tasks := []string{tidemill.Binary, tidemill.Regression, tidemill.Multiclass}; l.Job.Task != "" && !slices.Contains(tasks, l.Job.Task) {
		return tidemill.Invalid("unknown task %q", "use binary, regression or multiclass", l.Job.Task)
	}
	for _, column := range slices.Concat(l.Job.Ignore, l.Job.By, []string{l.Job.Recommend}) {
		if err := l.table.CheckColumnExists(column); column != "" && err != nil && !l.schema().HasField(column) {
			return err
		}
	}
	if l.Job.Model == "" {
		return nil
	}
	return snapshot.CheckName("model", l.Job.Model)
}
