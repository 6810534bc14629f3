package forecast

import (
	"fmt"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A Plan is a table with the values of the planned columns, by key and time. It may have further rows and columns.
type Plan struct {
	Name string // the name of the table in messages
	Rows arrow.RecordBatch
}

// plannedColumns returns the other inputs whose future values the topic does not tell. The rest are properties of a
// series, such as a store's region. A column with one value in all recent rows is planned, because it may be a rare flag.
func (r *Recent) plannedColumns() (names []string) {
	for _, name := range r.otherInputs {
		if r.isPlanned(name) {
			names = append(names, name)
		}
	}
	return names
}

func (r *Recent) isPlanned(input string) bool {
	return r.varying[input] || !r.whole && !r.differ[input]
}

// carriedColumns returns the other inputs that the plan lacks, which keep the values of each series' last row. It returns
// an error if any of them is planned. plan may be nil.
func (r *Recent) carriedColumns(plan *Plan) (carried []string, err error) {
	var lacking []string
	for _, name := range r.otherInputs {
		switch {
		case plan != nil && plan.Rows.Schema().HasField(name):
		case r.isPlanned(name):
			lacking = append(lacking, name)
		default:
			carried = append(carried, name)
		}
	}
	if lacking == nil {
		return carried, nil
	}
	list := strings.Join(lacking, ", ")
	ignore := "or learn the model with --ignore " + strings.Join(lacking, ",")
	if plan != nil {
		return nil, tidemill.Invalid("%s lacks planned columns that model %s reads: %s", "add them, "+ignore, plan.Name, r.spec.Model, list)
	}
	return nil, tidemill.Invalid("model %s reads planned columns, whose next values are not in its topic: %s",
		"give them with the key and the time of each step, in predict --file or as the rows in Python, "+ignore, r.spec.Model, list)
}

// joinPlan returns the plan's row for each row of the future.
func (f *Future) joinPlan(plan *Plan) (arrow.RecordBatch, error) {
	c := f.calendar
	byStep, err := f.indexPlan(plan)
	if err != nil {
		return nil, err
	}
	var refs []rows.RowRef
	for _, s := range f.series {
		for _, step := range f.steps {
			row, found := byStep[seriesStep{s.key, step}]
			if !found {
				return nil, tidemill.Invalid("%s has no row for %s", "give a row for each live series and step, or ask for fewer steps", plan.Name, c.describeRow(s.name, f.locals[len(refs)]))
			}
			refs = append(refs, rowRef(0, row))
		}
	}
	if unused := len(byStep) - len(refs); unused > 0 {
		f.Notes = append(f.Notes, fmt.Sprintf("left out: %s of the rows of %s, whose series have no recent label; forecast them with --file alone", count(unused), plan.Name))
	}
	return rows.GatherFromBatches([]arrow.RecordBatch{plan.Rows}, refs, nil)
}

type seriesStep struct {
	key  uint64
	step int64
}

// indexPlan returns the numbers of the plan's rows that are for the future's steps.
func (f *Future) indexPlan(plan *Plan) (map[seriesStep]int, error) {
	c := f.calendar
	for _, field := range f.identifyingColumns() {
		if !plan.Rows.Schema().HasField(field) {
			return nil, tidemill.Invalid("%s has no column %q", "give the key and the time of each row", plan.Name, field)
		}
	}
	batch, err := evaluator.NewTimeConverter(c.spec, c.schema, plan.Rows.Schema()).Convert(plan.Rows)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", plan.Name, err)
	}
	defer batch.Release()
	reader, err := windowed.NewSeriesKeyReader(c.spec, batch.Schema())
	if err != nil {
		return nil, fmt.Errorf("%s: %w", plan.Name, err)
	}
	keys, locals, err := reader.Read(batch)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", plan.Name, err)
	}

	wanted := map[int64]bool{}
	for _, step := range f.steps {
		wanted[step] = true
	}
	byStep := map[seriesStep]int{}
	for i, ms := range feature.NewEventTimeReader(c.spec, batch.Schema()).Times(nil, batch) {
		if ms == feature.NoTime {
			return nil, tidemill.Invalid("row %d of %s has no valid time", "write it as the topic does", i+1, plan.Name)
		}
		at := seriesStep{keys[i], c.stepAt(ms)}
		if !wanted[at.step] {
			continue
		}
		if earlier, twice := byStep[at]; twice {
			return nil, tidemill.Invalid("rows %d and %d of %s are both for %s", "keep one of them", earlier+1, i+1, plan.Name, c.describeRow(reader.Name(batch, i), locals[i]))
		}
		byStep[at] = i
	}
	return byStep, nil
}

// identifyingColumns returns the names of the columns of the time and the key.
func (f *Future) identifyingColumns() (names []string) {
	for _, field := range f.calendar.plan.TimeFields() {
		names = append(names, field.Name)
	}
	return append(names, f.calendar.keyColumns...)
}

// describeRow names a step of a series. The only series of a job has no name.
func (r *Recent) describeRow(name string, local int64) string {
	if name == "" {
		return r.format(local)
	}
	return name + " at " + r.format(local)
}
