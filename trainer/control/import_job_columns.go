package control

import (
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// A model file that was trained on the output of the command features reads the job's windowed aggregates and computed columns.
// It is checked on such a table, as if that were the topic. Its version then gets the job's columns, and computes them as the job does.

// matchInputsToFeatures replaces the sample by the job's table of features, and matches the file's inputs to that. topicErr is the
// reason why they do not match the topic. It is returned for a file that does not name its inputs.
func (c *pendingImport) matchInputsToFeatures(job *tidemill.Spec, topicErr error) error {
	table, err := featureTable(job, c.sample)
	if err != nil {
		return err
	}
	c.sample.Release()
	c.sample, c.job, c.spec.Columns = table, job, nil
	if err := c.matchInputs(); err != nil {
		return err
	}
	named := *c.o
	if len(named.Columns) == 0 && c.joins[0].Input == "" {
		return topicErr
	}
	named.Columns = nil
	for _, j := range c.joins {
		named.Columns = append(named.Columns, j.Column)
	}
	c.o = &named
	return nil
}

// featureTable returns the sampled rows with the job's columns. Its windows hold only the sampled rows. The caller releases the result.
func featureTable(job *tidemill.Spec, sample arrow.RecordBatch) (arrow.RecordBatch, error) {
	s := *job
	s.Columns = expr.ColumnsForModelFiles(job)
	plan, err := windowed.Compile(&s, sample.Schema(), nil)
	if err != nil {
		return nil, err
	}
	counted := feature.DropRows(sample, plan.RowsSkippedByWindows(sample))
	defer counted.Release()
	aggregated, err := plan.Batch(plan.Pages(), counted)
	if err != nil {
		return nil, err
	}
	defer aggregated.Release()
	return feature.NewRows(&s, plan.Schema()).FilterAndCompute(aggregated)
}

// addColumnsOfJob gives the version the job's columns, and the settings on which their values depend.
func (c *pendingImport) addColumnsOfJob() {
	s, job := c.spec, c.job
	s.Columns = append(expr.ColumnsForModelFiles(job), s.Columns...)
	s.Where, s.Dedup, s.Updates = job.Where, job.Dedup, job.Updates
	s.Train.Lanes, s.Train.Order, s.Train.OrderBy, s.Train.MaxRows = job.Train.Lanes, job.Train.Order, job.Train.OrderBy, job.Train.MaxRows
}

// noteReplacedColumns adds a note if the file reads columns of the topic that the job replaces by computed ones.
func (c *pendingImport) noteReplacedColumns(job *tidemill.Spec) {
	var names []string
	for _, m := range expr.ColumnsForModelFiles(job) {
		if m.Expr != "" && slices.ContainsFunc(c.joins, func(j expr.Join) bool { return j.Column == m.Name }) {
			names = append(names, m.Name)
		}
	}
	if names != nil {
		c.addUserNote("the file gets the topic's own %s, and not what the job computes under that name; if it was trained on the output of tidemill features, "+
			"give the computed column another name and train it again", strings.Join(names, ", "))
	}
}
