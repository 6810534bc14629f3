package predict

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Explanation explains the prediction for one row.
type Explanation struct {
	Row     int64 `json:"row"` // index of the row in the input, from 0
	Version int64 `json:"version"`
	// Columns holds the values of the computed columns, in the job's order.
	Columns json.RawMessage `json:"columns"`
	// MemoryThrough is the append time of the newest row that the windowed aggregates include. It is null if the model has
	// none.
	MemoryThrough *time.Time `json:"memory_through"`
	// Stale is true if the windowed aggregates are no longer updated, or the version is older than the node's
	// --max-staleness.
	Stale      bool `json:"stale,omitempty"`
	Prediction any  `json:"prediction"` // a probability, a number, or one probability per class
	// Contributions holds the contribution of each column, the largest first. Together with the base value they add up to
	// the score. The score is the log-odds of a binary model, each class's score relative to the mean over classes, or the
	// predicted number.
	Contributions []Contribution `json:"contributions,omitempty"`
	Base          any            `json:"base_value,omitempty"`
	// Class is the positive class of a binary model, or the likeliest of several. Classes names the entries of a multiclass model's lists.
	Class   string   `json:"class,omitempty"`
	Classes []string `json:"classes,omitempty"`
	// Background names the reference rows against which contributions are measured. It is "recent" for a sample of the
	// topic's recent rows, or "probes" for the rows stored with the version, if the node could not read the topic.
	Background string                       `json:"background,omitempty"`
	Words      []oipclient.WordContribution `json:"words,omitempty"` // Words holds the contribution of each word in the text columns, the largest first.
	// Past is true if the row is a past event, and Columns holds the values that it had then.
	Past bool `json:"past,omitempty"`

	// Summary has the same facts in the form in which they are printed for people.
	Summary ExplanationSummary `json:"-"`
}

// Contribution is the amount that one column adds to a prediction's score.
type Contribution struct {
	Column string `json:"column"`
	Value  any    `json:"contribution"` // the contribution: one number, or a list with one number per class
}

// explainedRows is the number of rows per request for contributions. It is small because each row takes as long as
// thousands of predictions.
const explainedRows = 16

// Explain requests an explanation of each row's prediction. It calls the function each once per explanation, in the
// order of the rows.
func Explain(ctx context.Context, o Options, each func(*Explanation) error) error {
	ctx, q, err := openSessionAndInput(ctx, &o)
	if err != nil {
		return err
	}
	defer q.close()
	q.explains = true
	p := pastEvents{modelSession: q}
	err = q.forEachInputChunk(ctx, func(c file.Chunk) error {
		if p.send == nil { // The explainer is created here, because the version's signature is not known before the first chunk.
			p.send = q.newExplainFunc(ctx, each)
		}
		return p.add(ctx, c)
	})
	if err != nil {
		return err
	}
	return p.flush(ctx)
}

// newExplainFunc returns a function that explains a chunk of rows. If the node refuses a request, the function retries with less detail.
// Its arguments are those of pastEvents.send.
func (q *modelSession) newExplainFunc(ctx context.Context, each func(*Explanation) error) func(c file.Chunk, then arrow.RecordBatch) error {
	var made []string
	for _, c := range q.signature.Makes {
		made = append(made, c.Name)
	}
	detail := oipclient.OfWords
	// Contributions cannot be requested if a computed column has the same name as the output that would carry them.
	if slices.Contains(made, oipclient.Contributing) {
		detail = oipclient.NoDetail
	}
	request := func(part arrow.RecordBatch, past bool) (*oipclient.ExplainedPredictions, error) {
		ctx, cancel := context.WithTimeout(ctx, connect.CallTimeout)
		defer cancel()
		version, columns := q.version, q.signature.Columns(part.Schema())
		if q.pins || past {
			version = q.pinned.Name()
		}
		if !past {
			ctx = q.fillingNulls(ctx)
		}
		e, err := retry.WhileNotReady(ctx, connect.ReadyTimeout, func() (*oipclient.ExplainedPredictions, error) {
			return q.client.Explain(ctx, q.model, version, columns, part, made, detail)
		})
		if err == nil && (q.pins || past) {
			err = q.pinned.CheckResponseVersion(e.Version)
		}
		return e, err
	}
	noted := false
	return func(c file.Chunk, then arrow.RecordBatch) error {
		past := then != nil
		if past {
			c.Rows = then
		}
		var err error
		if c.Rows, err = q.parseListColumns(c); err != nil {
			return err
		}
		defer c.Rows.Release()
		for from := int64(0); from < c.Rows.NumRows(); from += explainedRows {
			part := file.Chunk{First: c.First + from, Rows: c.Rows.NewSlice(from, min(from+explainedRows, c.Rows.NumRows()))}
			e, err := request(part.Rows, past)
			// Retry a refused request with less detail. A refusal means that the node or the version is too old for the
			// requested detail, or that the row is invalid. A model with a catalogue has no explanation besides its output why.
			for detail > oipclient.NoDetail && !q.signature.HasCatalogue() && !refusesPastEvent(err) && errors.Is(rpc.FromStatus(err), tidemill.ErrInvalid) {
				why := err
				detail--
				if e, err = request(part.Rows, past); err == nil && detail == oipclient.NoDetail {
					q.Console.Notef("the contributions of the columns are not available: %v", rpc.FromStatus(why))
				}
			}
			if err == nil && !noted && e.Contributions != nil && e.Contributions.Background == "probes" {
				noted = true
				q.Console.Notef("the serving node cannot read recent rows of the topic, so contributions compare with its first rows")
			}
			if err == nil {
				err = forEachExplanation(e, part, past, q.signature.Time, each)
			} else {
				err = q.explainRefusal(ctx, err)
			}
			part.Rows.Release()
			if err != nil {
				return err
			}
		}
		return nil
	}
}

// likeliestClassIndex returns the output of row i with the highest prediction.
func likeliestClassIndex(e *oipclient.ExplainedPredictions, i int) int {
	row := e.Predictions[i*e.Outputs : (i+1)*e.Outputs]
	return slices.Index(row, slices.Max(row))
}

// explainedClass returns the class that the explanation of row i refers to: the positive class, or the likeliest of several. It
// returns "" for a regression.
func explainedClass(e *oipclient.ExplainedPredictions, i int) string {
	switch {
	case e.Contributions == nil || e.Contributions.Classes == nil:
		return ""
	case e.Outputs == 1:
		return e.Contributions.Classes[1]
	}
	return e.Contributions.Classes[likeliestClassIndex(e, i)]
}

// rowScoreContributions returns the contributions to the prediction of row i, the largest first, and the base value.
func rowScoreContributions(e *oipclient.ExplainedPredictions, i int) (all []Contribution, base any) {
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
		all = append(all, Contribution{e.Contributions.Columns[c], one(c)})
	}
	return all, one(n)
}

// forEachExplanation calls the function each once per row of a chunk, with the row's explanation. It then releases e.
func forEachExplanation(e *oipclient.ExplainedPredictions, c file.Chunk, past bool, timeColumn string, each func(*Explanation) error) error {
	defer e.Made.Release()
	if err := checkPredictionCount(e.PredictionResponse, c); err != nil {
		return err
	}
	for i := range int(c.Rows.NumRows()) {
		if err := each(explainRow(e, c, i, past, timeColumn)); err != nil {
			return err
		}
	}
	return nil
}

// explainRow returns the explanation of row i of a chunk.
func explainRow(e *oipclient.ExplainedPredictions, c file.Chunk, i int, past bool, timeColumn string) *Explanation {
	out := Explanation{Row: c.First + int64(i), Version: e.Version, Columns: rows.AppendJSON(nil, e.Made, i), Stale: e.Stale, Prediction: predictionAsJSON(e.PredictionResponse, i)}
	out.Past = past
	if !e.MemoryThrough.IsZero() {
		at := e.MemoryThrough.UTC()
		out.MemoryThrough = &at
	}
	out.Contributions, out.Base = rowScoreContributions(e, i)
	out.Class = explainedClass(e, i)
	if e.Contributions != nil {
		out.Background = e.Contributions.Background
		if e.Outputs > 1 {
			out.Classes = e.Contributions.Classes
		}
	}
	if e.Words != nil {
		out.Words = e.Words[i]
	}
	out.Summary = summarizeExplanation(e, c, i, timeColumn)
	return &out
}
