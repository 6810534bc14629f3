package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/attribution"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/internal/source/file"
	"github.com/tidemill/tidemill/internal/source/rows"
)

// keep offers labelled rows to the sample that importance is computed on.
func (m *grader) keep(columns []string, batch arrow.RecordBatch, labels, weights []float64) error {
	if m.sample == nil {
		m.columns, m.sample = columns, attribution.NewSample(attribution.SampleRows(len(columns)))
	}
	var fields []arrow.Field
	var cols []arrow.Array
	for i, f := range batch.Schema().Fields() {
		if slices.Contains(columns, f.Name) {
			fields, cols = append(fields, f), append(cols, batch.Column(i))
		}
	}
	asked := array.NewRecordBatch(arrow.NewSchema(fields, nil), cols, batch.NumRows())
	defer func() { asked.Release() }()
	if weights == nil {
		weights = slices.Repeat([]float64{1}, len(labels))
	}
	if slices.ContainsFunc(labels, math.IsNaN) {
		var known []int
		var y, w []float64
		for i := range labels {
			if !math.IsNaN(labels[i]) {
				known, y, w = append(known, i), append(y, labels[i]), append(w, weights[i])
			}
		}
		some, err := rows.Take(asked, known, nil)
		if err != nil {
			return err
		}
		asked.Release()
		asked, labels, weights = some, y, w
	}
	return m.sample.Add(asked, labels, weights)
}

// weigh computes what each column is worth to the version that has answered.
func (m *grader) weigh(ctx context.Context, q question) error {
	if m.sample == nil || m.sheet.Rows() == 0 {
		return nil // tell says so
	}
	defer m.sample.Release()
	if m.out.Version == 0 {
		return tidemill.Invalid("no column matters to %s: a constant answers in its place", "name a version, as in "+m.out.Model+"@7, which `tidemill versions` lists", m.out.Model)
	}
	q.version, q.once = strconv.FormatInt(m.out.Version, 10), false
	var err error
	m.out.Importance, err = m.sample.Measure(ctx, m.spec.Label, m.columns, func(ctx context.Context, batch arrow.RecordBatch) ([]float32, error) {
		atOnce := int64(predictRows)
		for _, f := range batch.Schema().Fields() {
			if arrow.IsListLike(f.Type.ID()) { // those of one request have to be equally long
				atOnce = 1
			}
		}
		var out []float32
		for from := int64(0); from < batch.NumRows(); from += atOnce {
			part := batch.NewSlice(from, min(from+atOnce, batch.NumRows()))
			ans, err := m.a.answers(ctx, &q, m.columns, file.Chunk{Rows: part})
			part.Release()
			if errors.Is(rpc.FromStatus(err), tidemill.ErrNotFound) {
				return nil, fmt.Errorf("version %s was replaced while its columns were weighed; give it a name with `tidemill label`, which keeps it loaded: %w", q.version, err)
			}
			if err != nil {
				return nil, err
			}
			out = append(out, ans.Less(m.spec.Label.Offset)...)
		}
		return out, nil
	})
	return err
}

// importanceShown is how many columns people are shown.
const importanceShown = 20

// important writes what the columns are worth for people.
func (e evaluation) important(w io.Writer) {
	i := e.Importance
	if i == nil {
		return
	}
	loss := strings.ReplaceAll(i.Loss, "_", " ")
	if i.Loss == "rmse" {
		loss = "RMSE"
	}
	fmt.Fprintf(w, "\nBy how much the %s grows when the values of a column are shuffled (on %s rows, where it is %s)\n", loss, count(i.Rows), figure(&i.Value))
	var lines [][]string
	for _, c := range i.Columns[:min(importanceShown, len(i.Columns))] {
		lines = append(lines, []string{clip(c.Name, 40), figure(&c.Importance), "± " + figure(&c.Spread)})
	}
	table(w, "COLUMN IMPORTANCE SPREAD", lines)
	if more := len(i.Columns) - importanceShown; more > 0 {
		fmt.Fprintf(w, "%d more columns: --json lists them\n", more)
	}
	if len(i.Columns) == 0 || i.Columns[0].Dependence == nil {
		return
	}
	of, output := e.Positive, 0
	for k, c := range e.Classes { // the most frequent one stands for all
		if c.Rows > e.Classes[output].Rows || k == 0 {
			of, output = c.Class, k
		}
	}
	if of != "" {
		of = " of " + of
	}
	fmt.Fprintf(w, "\nThe mean prediction%s if all rows had one value in a column\n", of)
	lines = nil
	for _, c := range i.Columns {
		for _, p := range c.Dependence {
			value := clip(string(p.Value), 40)
			if x, err := strconv.ParseFloat(value, 64); err == nil {
				value = figure(&x)
			}
			lines = append(lines, []string{clip(c.Name, 40), value, figure(&p.Mean[output])})
		}
	}
	table(w, "COLUMN VALUE PREDICTION", lines)
}
