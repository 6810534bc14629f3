package forecast

import (
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A Plan is a table with the values of the planned columns, by key and time. It may have further rows and columns. If it
// lacks columns of the key, as a calendar does, each row is for all series that agree in the others.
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
	index, err := f.indexPlan(plan)
	if err != nil {
		return nil, err
	}
	var refs []rows.RowRef
	used := map[int]bool{}
	for _, s := range f.series {
		for _, step := range f.steps {
			row, found := index.rows[index.placeOf(index.seriesKeys[s.row.Row], step, f.locals[len(refs)])]
			used[row] = true
			if !found {
				return nil, tidemill.Invalid("%s has no row for %s", "give a row for each live series and step, or ask for fewer steps", plan.Name, c.describeRow(s.name, f.locals[len(refs)]))
			}
			refs = append(refs, rowRef(0, row))
		}
	}
	if unused := len(index.rows) - len(used); unused > 0 {
		f.Notes = append(f.Notes, fmt.Sprintf("left out: %s of the rows of %s, whose series have no recent label; forecast them with --file alone", count(unused), plan.Name))
	}
	return rows.GatherFromBatches([]arrow.RecordBatch{plan.Rows}, refs, nil)
}

type seriesStep struct {
	key  uint64
	step int64
}

// A planIndex finds the rows of a plan that are for a future's steps.
type planIndex struct {
	rows       map[seriesStep]int
	seriesKeys []uint64 // the part of the key that the plan has, for each of Recent.lastRows
	byDay      bool     // whether the plan has a row for each day, although the steps are shorter
}

func (x *planIndex) placeOf(key uint64, step, local int64) seriesStep {
	if x.byDay {
		step = series.FloorDiv(local, series.DayMillis)
	}
	return seriesStep{key, step}
}

// indexPlan returns the index of a plan, and notes if its rows are for several series or steps.
func (f *Future) indexPlan(plan *Plan) (*planIndex, error) {
	c, schema := f.calendar, plan.Rows.Schema()
	for _, field := range c.plan.TimeFields() {
		if !schema.HasField(field.Name) {
			return nil, tidemill.Invalid("%s has no column %q", "give the time of each row", plan.Name, field.Name)
		}
	}
	partial := *c.spec
	partial.Series.By = slices.DeleteFunc(slices.Clone(c.spec.Series.By), func(part string) bool {
		return slices.ContainsFunc(windowed.KeyColumns(c.spec, []string{part}, c.schema), func(name string) bool { return !schema.HasField(name) })
	})
	batch, err := evaluator.NewTimeConverter(c.spec, c.schema, schema).Convert(plan.Rows)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", plan.Name, err)
	}
	defer batch.Release()
	reader, keys, locals, err := readKeys(&partial, batch)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", plan.Name, err)
	}
	index := &planIndex{rows: map[seriesStep]int{}}
	if _, index.seriesKeys, _, err = readKeys(&partial, c.lastRows); err != nil {
		return nil, err
	}
	hasTimeOfDay := func(local int64) bool { return local%series.DayMillis != 0 }
	if index.byDay = c.layout.StepMillis() < series.DayMillis && !slices.ContainsFunc(locals, hasTimeOfDay) && slices.ContainsFunc(f.locals, hasTimeOfDay); index.byDay {
		f.Notes = append(f.Notes, plan.Name+" has only dates, so each row is for all steps of its day")
	}
	advice := "keep one of them"
	if lacking := slices.DeleteFunc(slices.Clone(c.keyColumns), schema.HasField); len(lacking) > 0 {
		f.Notes = append(f.Notes, fmt.Sprintf("%s has no column %s, so each row is for several series", plan.Name, strings.Join(lacking, ", ")))
		advice += ", or add the column " + strings.Join(lacking, ", ")
	}

	wanted := map[seriesStep]bool{}
	for i, local := range f.locals {
		wanted[index.placeOf(0, f.steps[i%len(f.steps)], local)] = true
	}
	for i, ms := range feature.NewEventTimeReader(c.spec, batch.Schema()).Times(nil, batch) {
		if ms == feature.NoTime {
			return nil, tidemill.Invalid("row %d of %s has no valid time", "write it as the topic does", i+1, plan.Name)
		}
		at := index.placeOf(keys[i], c.stepAt(ms), locals[i])
		if !wanted[seriesStep{step: at.step}] {
			continue
		}
		if earlier, twice := index.rows[at]; twice {
			return nil, tidemill.Invalid("rows %d and %d of %s are both for %s", advice, earlier+1, i+1, plan.Name, c.describeRow(reader.Name(batch, i), locals[i]))
		}
		index.rows[at] = i
	}
	return index, nil
}

// readKeys returns the key and the local time of each row of a batch, and their reader.
func readKeys(s *tidemill.Spec, batch arrow.RecordBatch) (reader *windowed.SeriesKeyReader, keys []uint64, locals []int64, err error) {
	if reader, err = windowed.NewSeriesKeyReader(s, batch.Schema()); err == nil {
		keys, locals, err = reader.Read(batch)
	}
	return reader, keys, locals, err
}

// describeRow names a step of a series. The only series of a job has no name.
func (r *Recent) describeRow(name string, local int64) string {
	if name == "" {
		return r.format(local)
	}
	return name + " at " + r.format(local)
}
