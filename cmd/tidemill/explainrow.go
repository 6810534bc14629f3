package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/oipclient"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/internal/source/file"
	"github.com/tidemill/tidemill/internal/source/rows"
)

// explained is what explain prints of a row.
type explained struct {
	Row     int64 `json:"row"` // from 0
	Version int64 `json:"version"`
	// Columns are those that the model made of the row, in the job's order.
	Columns json.RawMessage `json:"columns"`
	// MemoryThrough is when the newest row was appended that columns remember; null where none do.
	MemoryThrough *time.Time `json:"memory_through"`
	// Stale says that what they remember is no longer kept up, or that the version is older than the node wants.
	Stale      bool `json:"stale,omitempty"`
	Prediction any  `json:"prediction"` // as predict prints it
	// Contributions and the base value add up to the score that the prediction is made of: the log-odds of a probability, those of each class
	// relative to the mean over classes, or the number itself.
	Contributions []contribution `json:"contributions,omitempty"` // the largest first
	Base          any            `json:"base_value,omitempty"`
}

// explainedRows is how many rows a request for contributions has: each takes as long as thousands of predictions.
const explainedRows = 16

// shower returns what asks about a chunk of rows, and shows the columns that the model makes of each and what each column adds to its prediction.
func (a *app) shower(makes []oipclient.Input) func(context.Context, *question, []string, file.Chunk) error {
	var made []string
	for _, c := range makes {
		made = append(made, c.Name)
	}
	contributing := !slices.Contains(made, oipclient.Contributing) // else that is a column of the model's own
	ask := func(ctx context.Context, q *question, columns []string, part arrow.RecordBatch) (*oipclient.Explained, error) {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		return whileNotReady(ctx, readyTimeout, func() (*oipclient.Explained, error) {
			return q.client.Explain(ctx, q.model, q.version, columns, part, made, contributing)
		})
	}
	return func(ctx context.Context, q *question, columns []string, c file.Chunk) error {
		for from := int64(0); from < c.Rows.NumRows(); from += explainedRows {
			part := file.Chunk{First: c.First + from, Rows: c.Rows.NewSlice(from, min(from+explainedRows, c.Rows.NumRows()))}
			e, err := ask(ctx, q, columns, part.Rows)
			if contributing && errors.Is(rpc.FromStatus(err), tidemill.ErrInvalid) { // the node is older, or the version; or the row is wrong
				why := err
				contributing = false
				if e, err = ask(ctx, q, columns, part.Rows); err == nil {
					a.say("the contributions of the columns are not available: %v", rpc.FromStatus(why))
				}
			}
			if err == nil {
				err = a.showAll(e, part)
			} else {
				err = q.explain(ctx, err)
			}
			part.Rows.Release()
			if err != nil {
				return err
			}
		}
		return nil
	}
}

func (a *app) showAll(e *oipclient.Explained, c file.Chunk) error {
	defer e.Made.Release()
	if err := whole(e.Answer, c); err != nil {
		return err
	}
	for i := range int(c.Rows.NumRows()) {
		if err := a.show(e, c, i); err != nil {
			return err
		}
	}
	return nil
}

// show prints row i of an answer.
func (a *app) show(e *oipclient.Explained, c file.Chunk, i int) error {
	row := c.First + int64(i)
	if a.json {
		out := explained{Row: row, Version: e.Version, Columns: rows.AppendJSON(nil, e.Made, i), Stale: e.Stale, Prediction: value(e.Answer, i)}
		if !e.MemoryThrough.IsZero() {
			at := e.MemoryThrough.UTC()
			out.MemoryThrough = &at
		}
		out.Contributions, out.Base = contributionsOf(e, i)
		return a.line(out)
	}
	if row > 0 {
		fmt.Fprintln(a.out)
	}
	var lines [][]string
	for k, col := range e.Made.Columns() {
		lines = append(lines, []string{clip(e.Made.ColumnName(k), 40), string(rows.AppendJSONValue(nil, col, i))})
	}
	if !e.MemoryThrough.IsZero() {
		upTo := stamp(e.MemoryThrough)
		if e.Stale {
			upTo += ", which is stale"
		}
		lines = append(lines, []string{"memory through", upTo})
	}
	lines = append(lines, []string{"prediction", fmt.Sprintf("%s, by version %d", words(e.Answer, i), e.Version)})
	table(a.out, "COLUMN VALUE", lines)
	a.contributions(e, c, i)
	return nil
}

// contribution is what a column adds to the score that a prediction is made of.
type contribution struct {
	Column string `json:"column"`
	Value  any    `json:"contribution"` // a number, or one per class
}

// contributionsOf returns those to the prediction of row i, the largest first, and the base value.
func contributionsOf(e *oipclient.Explained, i int) (all []contribution, base any) {
	if e.Contributions == nil {
		return nil, nil
	}
	n, k := len(e.Contributions.Columns), e.Outputs
	values := e.Contributions.Values[i*(n+1)*k : (i+1)*(n+1)*k]
	one := func(c int) any {
		if k == 1 {
			return values[c]
		}
		return values[c*k : (c+1)*k]
	}
	order := make([]int, n)
	size := make([]float64, n)
	for c := range order {
		order[c] = c
		for _, x := range values[c*k : (c+1)*k] {
			size[c] = max(size[c], math.Abs(x))
		}
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(size[b], size[a]) })
	for _, c := range order {
		all = append(all, contribution{e.Contributions.Columns[c], one(c)})
	}
	return all, one(n)
}

// scoreName says what contributions add up to, which follows from the prediction.
func scoreName(prediction []float32, sum float64) string {
	p := float64(prediction[0])
	switch {
	case len(prediction) > 1:
		return "score of the likeliest class"
	case math.Abs(1/(1+math.Exp(-sum))-p) < 1e-5 && math.Abs(sum-p) > 1e-5:
		return "log-odds"
	}
	return "prediction"
}

// contributionsShown is how many columns people are shown.
const contributionsShown = 20

// contributions writes for people what each column adds to the prediction of row i.
func (a *app) contributions(e *oipclient.Explained, c file.Chunk, i int) {
	all, base := contributionsOf(e, i)
	if all == nil {
		return
	}
	best := 0 // of several classes the likeliest
	for k, p := range e.Predictions[i*e.Outputs : (i+1)*e.Outputs] {
		if p > e.Predictions[i*e.Outputs+best] {
			best = k
		}
	}
	number := func(v any) float64 {
		if of, ok := v.([]float64); ok {
			return of[best]
		}
		return v.(float64)
	}
	if e.Outputs > 1 {
		slices.SortStableFunc(all, func(a, b contribution) int { return cmp.Compare(math.Abs(number(b.Value)), math.Abs(number(a.Value))) })
	}
	signed := func(x float64) string {
		if x < 0 {
			return figure(&x)
		}
		return "+" + figure(&x)
	}
	start := number(base)
	sum := start
	var lines [][]string
	rest := 0.0
	for at, one := range all {
		x := number(one.Value)
		sum += x
		if at >= contributionsShown {
			rest += x
			continue
		}
		shown := "now" // a time that the node has filled in
		for _, batch := range []arrow.RecordBatch{e.Made, c.Rows} {
			if has := batch.Schema().FieldIndices(one.Column); len(has) > 0 {
				shown = clip(cellOf(batch.Column(has[0]), i), 40)
				break
			}
		}
		lines = append(lines, []string{clip(one.Column, 40), shown, signed(x)})
	}
	if more := len(all) - contributionsShown; more > 0 {
		lines = append(lines, []string{fmt.Sprintf("%d more columns", more), "", signed(rest)})
	}
	lines = append(lines, []string{"base value", "", figure(&start)}, []string{scoreName(e.Predictions[i*e.Outputs:(i+1)*e.Outputs], sum), "", figure(&sum)})
	fmt.Fprintln(a.out)
	table(a.out, "COLUMN VALUE CONTRIBUTION", lines)
}
