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
	// Class is the positive class of a binary model, or the likeliest of several. Classes names the entries of a multiclass model's lists.
	Class   string   `json:"class,omitempty"`
	Classes []string `json:"classes,omitempty"`
	// Background is "recent", or "probes" if the serving node could not read the topic.
	Background string           `json:"background,omitempty"`
	Words      []oipclient.Word `json:"words,omitempty"` // the words of each text, largest contribution first
}

// explainedRows is how many rows a request for contributions has: each takes as long as thousands of predictions.
const explainedRows = 16

// shower returns what asks about a chunk of rows, and shows the columns that the model makes of each and what each column adds to its prediction.
func (a *app) shower(makes []oipclient.Input) func(context.Context, *question, []string, file.Chunk) error {
	var made []string
	for _, c := range makes {
		made = append(made, c.Name)
	}
	detail := oipclient.OfWords
	if slices.Contains(made, oipclient.Contributing) { // a column of the model has that name
		detail = oipclient.NoDetail
	}
	ask := func(ctx context.Context, q *question, columns []string, part arrow.RecordBatch) (*oipclient.Explained, error) {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		version := q.version
		if q.pins {
			version = q.pinned.Name()
		}
		e, err := whileNotReady(ctx, readyTimeout, func() (*oipclient.Explained, error) {
			return q.client.Explain(ctx, q.model, version, columns, part, made, detail)
		})
		if err == nil && q.pins {
			err = q.pinned.Answered(e.Version)
		}
		return e, err
	}
	told := false
	return func(ctx context.Context, q *question, columns []string, c file.Chunk) error {
		for from := int64(0); from < c.Rows.NumRows(); from += explainedRows {
			part := file.Chunk{First: c.First + from, Rows: c.Rows.NewSlice(from, min(from+explainedRows, c.Rows.NumRows()))}
			e, err := ask(ctx, q, columns, part.Rows)
			for detail > oipclient.NoDetail && errors.Is(rpc.FromStatus(err), tidemill.ErrInvalid) { // the node or the version is older, or the row is wrong
				why := err
				detail--
				if e, err = ask(ctx, q, columns, part.Rows); err == nil && detail == oipclient.NoDetail {
					a.say("the contributions of the columns are not available: %v", rpc.FromStatus(why))
				}
			}
			if err == nil && !told && e.Contributions != nil && e.Contributions.Background == "probes" {
				told = true
				a.say("the serving node cannot read recent rows of the topic, so contributions compare with its first rows")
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
		if out.Class = className(e, i); e.Contributions != nil {
			if out.Background = e.Contributions.Background; e.Outputs > 1 {
				out.Classes = e.Contributions.Classes
			}
		}
		if e.Words != nil {
			out.Words = e.Words[i]
		}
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
	if class := className(e, i); class != "" {
		lines = append(lines, []string{"class", fmt.Sprintf("%s, with probability %.4g", clip(class, 40), e.Predictions[i*e.Outputs+likeliest(e, i)])})
	}
	table(a.out, "COLUMN VALUE", lines)
	a.contributions(e, c, i)
	a.wordContributions(e, i)
	return nil
}

// likeliest returns the output of row i with the highest prediction.
func likeliest(e *oipclient.Explained, i int) int {
	row := e.Predictions[i*e.Outputs : (i+1)*e.Outputs]
	return slices.Index(row, slices.Max(row))
}

// className returns the class that the tables of row i are about: the positive one, or the likeliest of several. It is "" for regression.
func className(e *oipclient.Explained, i int) string {
	switch {
	case e.Contributions == nil || e.Contributions.Classes == nil:
		return ""
	case e.Outputs == 1:
		return e.Contributions.Classes[1]
	}
	return e.Contributions.Classes[likeliest(e, i)]
}

// signed is figure with a plus before a positive number.
func signed(x float64) string {
	if x < 0 {
		return figure(&x)
	}
	return "+" + figure(&x)
}

// wordsShown is the number of a row's words that are printed.
const wordsShown = 10

// wordContributions prints the words of row i that change its score the most.
func (a *app) wordContributions(e *oipclient.Explained, i int) {
	if e.Words == nil {
		return
	}
	number := func(w oipclient.Word) float64 {
		if byClass, ok := w.Value.([]any); ok && len(byClass) == e.Outputs {
			w.Value = byClass[likeliest(e, i)]
		}
		x, _ := w.Value.(float64)
		return x
	}
	all := slices.DeleteFunc(slices.Clone(e.Words[i]), func(w oipclient.Word) bool { return math.Abs(number(w)) < 1e-5 })
	if len(all) == 0 {
		return
	}
	slices.SortStableFunc(all, func(a, b oipclient.Word) int { return cmp.Compare(math.Abs(number(b)), math.Abs(number(a))) })
	var lines [][]string
	for _, w := range all[:min(len(all), wordsShown)] {
		lines = append(lines, []string{clip(w.Word, 40), clip(w.Column, 40), signed(number(w))})
	}
	fmt.Fprintln(a.out)
	table(a.out, "WORD COLUMN CONTRIBUTION", lines)
	if more := len(all) - wordsShown; more > 0 {
		fmt.Fprintf(a.out, "%d more words: --json lists them\n", more)
	}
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
func scoreName(prediction []float32, sum float64, class string) string {
	p := float64(prediction[0])
	switch {
	case len(prediction) > 1 && class != "":
		return "score of class " + clip(class, 40)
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
	best := likeliest(e, i)
	number := func(v any) float64 {
		if of, ok := v.([]float64); ok {
			return of[best]
		}
		return v.(float64)
	}
	if e.Outputs > 1 {
		slices.SortStableFunc(all, func(a, b contribution) int { return cmp.Compare(math.Abs(number(b.Value)), math.Abs(number(a.Value))) })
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
	lines = append(lines, []string{"base value", "", figure(&start)}, []string{scoreName(e.Predictions[i*e.Outputs:(i+1)*e.Outputs], sum, className(e, i)), "", figure(&sum)})
	fmt.Fprintln(a.out)
	table(a.out, "COLUMN VALUE CONTRIBUTION", lines)
}
