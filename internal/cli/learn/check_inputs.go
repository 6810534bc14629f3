package learn

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// checkInputs rejects an unusable label or flag before anything is stored. It leaves out the row numbers of a reordered table.
func (l *learnRun) checkInputs() error {
	t := l.table
	if err := l.checkFlags(); err != nil {
		return err
	}
	label := tidemill.LabelSpec{Column: l.Job.Label, Type: l.Job.Task}
	if l.Job.NeedsLabel() && !l.Job.FillsZeros() { // with its rows of 0, a table whose labels are all equal has two values
		if err := t.Check(&label); err != nil {
			return err
		}
	}
	l.task = cmp.Or(label.Type, tidemill.Binary)
	for _, c := range t.Counting {
		if c != l.Job.Label && c != l.Job.Time && !slices.Contains(l.Job.By, c) && !slices.Contains(l.Job.Ignore, c) {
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
