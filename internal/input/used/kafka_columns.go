// Package used finds the columns of a topic that a job uses.
package used

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// Columns lists the columns that a job's spec refers to, apart from those that it ignores.
func Columns(job *tidemill.Spec) []string {
	names := slices.Concat(expr.ReferencedColumns(job.Where), expr.ReferencedColumns(job.Updates.Where), job.Updates.ID, job.Gate.Slices)
	names = append(names, task.Key(job)...)
	names = append(names, job.LabelColumns()...)
	names = append(names, job.Time.Column, job.Weight, job.Dedup.Column, job.Train.OrderBy)
	if task.Catalogue.In(job) {
		names = append(names, job.Recommend.Column)
	}
	for i := range job.Features {
		names = append(names, job.Features[i].Column)
	}
	addKey := func(by []string) {
		for _, part := range by {
			names = append(append(names, part), expr.ReferencedColumns(part)...)
		}
	}
	addKey(job.Series.By)
	for i := range job.Columns {
		c := &job.Columns[i]
		names = append(names, slices.Concat(expr.ReferencedColumns(c.Expr), c.Inputs)...)
		addKey(c.By)
		for _, m := range c.Measures() {
			names = append(append(names, m.Of), expr.ReferencedColumns(m.Of)...)
		}
	}
	return names
}

// MarkKafkaColumns returns a copy of k whose columns are marked by whether the job uses them. A job without features may use
// any column that it does not ignore. k may be nil.
func MarkKafkaColumns(k *tidemill.KafkaSpec, job *tidemill.Spec) *tidemill.KafkaSpec {
	if k == nil || k.PlainRecords {
		return k
	}
	marked, named := *k, map[string]bool{}
	for _, name := range Columns(job) {
		named[name] = true
	}
	marked.Schema = slices.Clone(k.Schema)
	for i, c := range marked.Schema {
		marked.Schema[i].Unused = !named[c.Name] && (len(job.Features) > 0 || task.History(job) != nil || slices.Contains(job.Ignore, c.Name))
	}
	return &marked
}
