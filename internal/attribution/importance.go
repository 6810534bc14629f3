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

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/evaluate"
	"github.com/tidemill/tidemill/internal/source/rows"
)

const (
	// Repeats is how often the values of each column are shuffled, each time among other rows as far as there are enough.
	Repeats = 5
	// together is among how many rows.
	together = 500
	// fewest is among how many they are shuffled at least, however many columns there are.
	fewest = 40
	// dependences is of how many columns, the most important ones, partial dependence is computed.
	dependences = 3
	// points is how many values of a column partial dependence has at most.
	points = 10
)

// shuffled returns among how many rows the values of each of so many columns change places: the requests for all of them have at most 200 million
// values up to 1,000 columns.
func shuffled(columns int) int {
	return min(together, max(fewest, 200_000_000/(Repeats*max(1, columns*columns))))
}

// SampleRows returns how many rows Measure can use for a model with so many columns: 2,500, and fewer from 280 columns on.
func SampleRows(columns int) int { return Repeats * shuffled(columns) }

// Importance is what the columns of a model are worth to it.
type Importance struct {
	Loss    string   `json:"loss"`    // log_loss, or rmse in the label's own unit, as Evaluation has them
	Value   float64  `json:"value"`   // the loss on the sampled rows as they are
	Rows    int64    `json:"rows"`    // that were sampled
	Repeats int      `json:"repeats"` // of each column
	Columns []Column `json:"columns"` // the most important one first
}

// Column is what one column is worth.
type Column struct {
	Name string `json:"column"`
	// Importance is by how much the loss grows, on average, when the column's values are shuffled among the rows; Spread is the
	// standard deviation of that over the repeats.
	Importance float64 `json:"importance"`
	Spread     float64 `json:"spread"`
	Dependence []Point `json:"dependence,omitempty"` // of the first columns; by value
}

// Point is what the model would predict on average if all rows had one value in a column.
type Point struct {
	Value json.RawMessage `json:"value"`
	Mean  []float64       `json:"mean_prediction"` // by output
}

// Predict returns predictions, [rows × outputs], without the label's offset. It is called by several goroutines.
type Predict func(ctx context.Context, rows arrow.RecordBatch) ([]float32, error)

// Measure computes the importance of the named columns on the rows of s. The same rows give the same result.
func (s *Sample) Measure(ctx context.Context, label tidemill.LabelSpec, columns []string, ask Predict) (*Importance, error) {
	batch, err := s.Rows()
	if err != nil {
		return nil, err
	}
	defer batch.Release()
	m := &measurer{rows: batch, labels: s.labels, weights: s.weights, label: label, derived: s.Derived, ask: ask}
	out := &Importance{Loss: "log_loss", Rows: batch.NumRows(), Repeats: Repeats, Columns: make([]Column, len(columns))}
	if label.Type == tidemill.Regression {
		out.Loss = "rmse"
	}
	if m.before, err = ask(ctx, batch); err != nil {
		return nil, err
	}
	all := rand.New(rand.NewPCG(Repeats, 0)).Perm(len(s.labels)) // so that each group has rows of all times
	if out.Value, err = m.loss(all, m.known(all)); err != nil {
		return nil, err
	}
	var groups, orders [Repeats][]int
	var losses [Repeats]float64
	for k := range Repeats {
		n, first := min(len(all), shuffled(len(columns))), k*len(all)/Repeats
		groups[k] = slices.Concat(all[first:], all[:first])[:n]
		// All columns are shuffled alike: what differs between them is not chance.
		for _, i := range rand.New(rand.NewPCG(uint64(k), 0)).Perm(n) {
			orders[k] = append(orders[k], groups[k][i])
		}
		if losses[k], err = m.loss(groups[k], m.known(groups[k])); err != nil {
			return nil, err
		}
	}
	grown := make([][Repeats]float64, len(columns))
	g, within := errgroup.WithContext(ctx)
	g.SetLimit(max(2, runtime.GOMAXPROCS(0)))
	for c, name := range columns {
		g.Go(func() error {
			for k := range Repeats {
				got, err := m.predict(within, groups[k], name, orders[k])
				if err != nil {
					return err
				}
				loss, err := m.loss(groups[k], got)
				if err != nil {
					return err
				}
				grown[c][k] = loss - losses[k]
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	for c, name := range columns {
		out.Columns[c] = Column{Name: name}
		out.Columns[c].Importance, out.Columns[c].Spread = meanAndDeviation(grown[c][:])
	}
	slices.SortStableFunc(out.Columns, func(a, b Column) int { return cmp.Compare(b.Importance, a.Importance) })
	for i := range out.Columns[:min(dependences, len(columns))] {
		c := &out.Columns[i]
		if c.Importance <= 0 {
			break
		}
		if c.Dependence, err = m.dependence(ctx, groups[0], c.Name); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// measurer asks about variants of the same rows.
type measurer struct {
	rows            arrow.RecordBatch
	labels, weights []float64
	label           tidemill.LabelSpec
	derived         map[string][]string
	ask             Predict
	before          []float32 // what is predicted for the rows as they are
}

// known returns the predictions for some rows as they are.
func (m *measurer) known(of []int) []float32 {
	var out []float32
	outputs := len(m.before) / len(m.labels)
	for _, i := range of {
		out = append(out, m.before[i*outputs:(i+1)*outputs]...)
	}
	return out
}

// predict asks about some rows, row of[i] with the value that row from[i] has in a column.
func (m *measurer) predict(ctx context.Context, of []int, column string, from []int) ([]float32, error) {
	changed, err := rows.Take(m.rows, of, nil)
	if err != nil {
		return nil, err
	}
	defer func() { changed.Release() }()
	for _, name := range append([]string{column}, m.derived[column]...) {
		at := m.rows.Schema().FieldIndices(name)
		if len(at) == 0 {
			return nil, tidemill.Invalid("the rows have no column %q", "", name)
		}
		other, err := pickColumn(m.rows, at[0], from)
		if err != nil {
			return nil, fmt.Errorf("column %q: %w", name, err)
		}
		with, err := changed.SetColumn(at[0], other)
		if other.Release(); err != nil {
			return nil, fmt.Errorf("column %q: %w", name, err)
		}
		changed.Release()
		changed = with
	}
	return m.ask(ctx, changed)
}

// loss returns that of predictions for some rows.
func (m *measurer) loss(of []int, got []float32) (float64, error) {
	sheet, outputs := evaluate.New(m.label), len(got)/len(of)
	for k, i := range of {
		if err := sheet.Add(m.labels[i], m.weights[i], got[k*outputs:(k+1)*outputs]); err != nil {
			return 0, err
		}
	}
	return sheet.Loss(), nil
}

// dependence returns the mean predictions for some values of a column.
func (m *measurer) dependence(ctx context.Context, of []int, column string) ([]Point, error) {
	col := m.rows.Column(m.rows.Schema().FieldIndices(column)[0])
	var out []Point
	for _, at := range typical(col, points) {
		got, err := m.predict(ctx, of, column, slices.Repeat([]int{at}, len(of)))
		if err != nil {
			return nil, err
		}
		p := Point{Value: rows.AppendJSONValue(nil, col, at), Mean: make([]float64, len(got)/len(of))}
		for i, x := range got {
			p.Mean[i%len(p.Mean)] += float64(x) / float64(len(of))
		}
		p.Mean[0] += m.label.Offset
		out = append(out, p)
	}
	return out, nil
}

// typical returns rows with distinct values of a column that stand for all, in the order of the values, or of how frequent they are.
func typical(col arrow.Array, most int) []int {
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
			if number, err := strconv.ParseFloat(text, 64); err == nil { // times are written so that their texts have their order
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
