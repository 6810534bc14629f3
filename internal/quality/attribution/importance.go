package attribution

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

const (
	// Repeats is the number of times that each column is shuffled. Each repeat uses different rows if there are enough.
	Repeats = 5
	// maxShuffleRows is the largest number of rows in one shuffle.
	maxShuffleRows = 500
	// minShuffleRows is the smallest number of rows in one shuffle, however many columns there are.
	minShuffleRows = 40
	// MaxSampleRows is the number of rows that MeasureImportance can use.
	MaxSampleRows = Repeats * maxShuffleRows
	// closeColumns is the number of columns of a wide table that are shuffled in maxShuffleRows rows. The others share as many rows
	// again, so the number of predictions does not grow with the table's width.
	closeColumns = 40
	// dependenceColumns is the number of most important columns for which partial dependence is computed.
	dependenceColumns = 3
	// dependencePoints is the largest number of values of a column at which partial dependence is computed.
	dependencePoints = 10
)

// Importance holds the permutation importance of a model's columns.
type Importance struct {
	Loss    string   `json:"loss"`    // log_loss, rmse in the label's unit, or the name of the model's own loss
	Value   float64  `json:"value"`   // loss on the sampled rows before any shuffling
	Rows    int64    `json:"rows"`    // number of sampled rows
	Repeats int      `json:"repeats"` // number of shuffles per column
	Columns []Column `json:"columns"` // results per column, the most important column first
}

// LossName returns the name of the loss for readers.
func (i *Importance) LossName() string {
	return strings.NewReplacer("log_loss", "log loss", "rmse", "RMSE").Replace(i.Loss)
}

// Column holds the permutation importance of one column.
type Column struct {
	Name string `json:"column"`
	// Importance is the mean increase in loss when the column's values are shuffled among the rows. Spread is the
	// standard deviation of that increase over the repeats.
	Importance float64 `json:"importance"`
	Spread     float64 `json:"spread"`
	Dependence []Point `json:"dependence,omitempty"` // partial dependence, one point per value; set only for the most important columns
}

// Point is one point of a partial dependence curve: the model's mean prediction if all rows had the same value in a
// column.
type Point struct {
	Value json.RawMessage `json:"value"`
	Mean  []float64       `json:"mean_prediction"` // mean prediction, indexed by model output
}

// Predict returns a model's predictions, [rows × outputs], without the label's offset. It must be safe for concurrent
// use.
type Predict func(ctx context.Context, rows arrow.RecordBatch) ([]float32, error)

// MeasureImportance computes the importance of the named columns on the rows of s. The same rows give the same result.
func (s *Sample) MeasureImportance(ctx context.Context, job *tidemill.Spec, columns []string, model Predict) (*Importance, error) {
	batch, err := s.Rows()
	if err != nil {
		return nil, err
	}
	defer batch.Release()
	m := &permutationTester{rows: batch, labels: s.labels, weights: s.weights, job: job, derived: s.Derived, model: model}
	out := &Importance{Loss: "log_loss", Rows: batch.NumRows(), Repeats: Repeats, Columns: make([]Column, len(columns))}
	if u := engine.LossUnit(job); u.Regression {
		out.Loss = "rmse"
	} else if u.Other != "" {
		out.Loss = u.Other
	}
	if m.before, err = model(ctx, batch); err != nil {
		return nil, err
	}
	m.order = rand.New(rand.NewPCG(Repeats, 0)).Perm(len(s.labels))
	if out.Value, err = m.loss(m.order, m.originalPredictions(m.order)); err != nil {
		return nil, err
	}
	chosen := make([]*Column, len(columns))
	for c, name := range columns {
		out.Columns[c].Name, chosen[c] = name, &out.Columns[c]
	}
	if n := max(minShuffleRows, closeColumns*maxShuffleRows/max(1, len(columns))); len(columns) > 2*closeColumns && n < len(m.order) {
		moved, err := m.shuffleEach(ctx, chosen, n)
		if err != nil {
			return nil, err
		}
		slices.SortStableFunc(chosen, func(a, b *Column) int { return cmp.Compare(moved[b.Name], moved[a.Name]) })
		chosen = chosen[:closeColumns]
	}
	if _, err := m.shuffleEach(ctx, chosen, maxShuffleRows); err != nil {
		return nil, err
	}
	some, err := rows.TakeByIndex(batch, m.order[:min(maxShuffleRows, len(m.order))], nil)
	if err != nil {
		return nil, err
	}
	defer some.Release()
	slices.SortStableFunc(out.Columns, func(a, b Column) int { return cmp.Compare(b.Importance, a.Importance) })
	for i := range out.Columns[:min(dependenceColumns, len(columns))] {
		c := &out.Columns[i]
		if c.Importance <= 0 {
			break
		}
		if !batch.Schema().HasField(c.Name) {
			continue
		}
		if c.Dependence, err = m.partialDependence(ctx, some, c.Name); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// permutationTester requests predictions for modified copies of the sampled rows.
type permutationTester struct {
	rows            arrow.RecordBatch
	labels, weights []float64
	job             *tidemill.Spec
	derived         map[string][]string
	model           Predict
	before          []float32 // predictions for the unmodified rows
	order           []int     // the rows in random order, so that each repeat gets rows from the whole time range
}

// shuffleEach sets the importance and spread of each column, from shuffles of n rows. It returns how far each column moved the
// predictions, as a sum of squares. On few rows, that finds the columns that matter more surely than the loss does.
func (m *permutationTester) shuffleEach(ctx context.Context, columns []*Column, n int) (map[string]float64, error) {
	n = min(n, len(m.order))
	grown, moved := make([][Repeats]float64, len(columns)), make([]float64, len(columns))
	for k := range Repeats {
		first := k * len(m.order) / Repeats
		group := slices.Concat(m.order[first:], m.order[:first])[:n]
		var from []int // all columns use the same permutation, so that differences between columns are not due to chance
		for _, i := range rand.New(rand.NewPCG(uint64(k), 0)).Perm(n) {
			from = append(from, group[i])
		}
		before := m.originalPredictions(group)
		original, err := m.loss(group, before)
		if err != nil {
			return nil, err
		}
		some, err := rows.TakeByIndex(m.rows, group, nil)
		if err != nil {
			return nil, err
		}
		g, within := errgroup.WithContext(ctx)
		g.SetLimit(max(2, runtime.GOMAXPROCS(0)))
		for c, column := range columns {
			g.Go(func() error {
				got, err := m.predictPermuted(within, some, column.Name, from)
				if err != nil {
					return err
				}
				for i, x := range got {
					moved[c] += float64(x-before[i]) * float64(x-before[i])
				}
				loss, err := m.loss(group, got)
				grown[c][k] = loss - original
				return err
			})
		}
		err = g.Wait()
		some.Release()
		if err != nil {
			return nil, err
		}
	}
	byName := map[string]float64{}
	for c, column := range columns {
		column.Importance, column.Spread = meanAndDeviation(grown[c][:])
		byName[column.Name] = moved[c]
	}
	return byName, nil
}

// originalPredictions returns the predictions for the given rows before any shuffling.
func (m *permutationTester) originalPredictions(of []int) []float32 {
	var out []float32
	outputs := len(m.before) / len(m.labels)
	for _, i := range of {
		out = append(out, m.before[i*outputs:(i+1)*outputs]...)
	}
	return out
}

// predictPermuted returns predictions for some of the sampled rows, after changing one column: row i gets that column's value from
// row from[i] of the sample.
func (m *permutationTester) predictPermuted(ctx context.Context, some arrow.RecordBatch, column string, from []int) ([]float32, error) {
	changed := rows.Retained(some)
	defer func() { changed.Release() }()
	for _, name := range append([]string{column}, m.derived[column]...) {
		at := m.rows.Schema().FieldIndices(name)
		if len(at) == 0 && m.derived[name] != nil { // the model computes it from these
			continue
		}
		if len(at) == 0 {
			return nil, tidemill.Invalid("the rows have no column %q", "", name)
		}
		other, err := feature.ValuesAtRows(m.rows, at[0], from)
		if err != nil {
			return nil, fmt.Errorf("column %q: %w", name, err)
		}
		with, err := changed.SetColumn(at[0], other)
		other.Release()
		if err != nil {
			return nil, fmt.Errorf("column %q: %w", name, err)
		}
		changed.Release()
		changed = with
	}
	return m.model(ctx, changed)
}

// loss returns the loss of the given predictions, which belong to the sampled rows with the given indexes.
func (m *permutationTester) loss(of []int, got []float32) (float64, error) {
	sheet, outputs := evalmetrics.New(m.job.Label), len(got)/len(of)
	sheet.UseLossOf(m.job)
	for k, i := range of {
		if err := sheet.Add(m.labels[i], m.weights[i], got[k*outputs:(k+1)*outputs]); err != nil {
			return 0, err
		}
	}
	return sheet.Loss(), nil
}

// partialDependence computes the partial dependence on a column: the mean prediction at each of its representative values.
func (m *permutationTester) partialDependence(ctx context.Context, some arrow.RecordBatch, column string) ([]Point, error) {
	n := int(some.NumRows())
	col := m.rows.Column(m.rows.Schema().FieldIndices(column)[0])
	var out []Point
	for _, at := range representativeRows(col, dependencePoints) {
		got, err := m.predictPermuted(ctx, some, column, slices.Repeat([]int{at}, n))
		if err != nil {
			return nil, err
		}
		p := Point{Value: rows.AppendJSONValue(nil, col, at), Mean: make([]float64, len(got)/n)}
		for i, x := range got {
			p.Mean[i%len(p.Mean)] += float64(x) / float64(n)
		}
		p.Mean[0] += m.job.Label.Offset
		out = append(out, p)
	}
	return out, nil
}

// representativeRows returns the indexes of rows that hold distinct, representative values of a column. Numbers and times are
// ordered by value, and other types by frequency.
func representativeRows(col arrow.Array, most int) []int {
	type value struct {
		row, count int
		text       string
		number     float64
	}
	ordered := arrow.IsPrimitive(col.DataType().ID()) && col.DataType().ID() != arrow.BOOL
	seen := map[string]*value{}
	of := make([]*value, col.Len())
	for i := range of {
		text := string(rows.AppendJSONValue(nil, col, i))
		if seen[text] == nil {
			v := &value{row: i, text: text}
			// times are not parsed, because their text already sorts chronologically
			if number, err := strconv.ParseFloat(text, 64); err == nil {
				v.number = number
			} else if col.IsNull(i) {
				v.number = math.Inf(-1)
			}
			seen[text] = v
		}
		of[i] = seen[text]
		of[i].count++
	}
	all := slices.Collect(maps.Values(seen))
	slices.SortFunc(all, func(a, b *value) int { return cmp.Or(cmp.Compare(b.count, a.count), cmp.Compare(a.row, b.row)) })
	byValue := func(a, b *value) int {
		return cmp.Or(cmp.Compare(a.number, b.number), cmp.Compare(a.text, b.text))
	}
	switch {
	case ordered && len(all) > most:
		slices.SortFunc(of, byValue)
		all = all[:0]
		for k := range most {
			if v := of[k*(len(of)-1)/(most-1)]; len(all) == 0 || v != all[len(all)-1] {
				all = append(all, v)
			}
		}
	case ordered:
		slices.SortFunc(all, byValue)
	}
	var out []int
	for _, v := range all[:min(most, len(all))] {
		out = append(out, v.row)
	}
	return out
}

func meanAndDeviation(of []float64) (mean, deviation float64) {
	for _, x := range of {
		mean += x / float64(len(of))
	}
	for _, x := range of {
		deviation += (x - mean) * (x - mean) / float64(len(of)-1)
	}
	return mean, math.Sqrt(deviation)
}
