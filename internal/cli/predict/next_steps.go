package predict

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/tasks/forecast"
)

// NextSteps holds the forecasts of the next steps of each live series.
type NextSteps struct {
	future *forecast.Future
	answer oipclient.PredictionResponse
	named  []string
}

// Next forecasts the next n steps of each live series with one stored version. The file o.Path, if there is one, has the
// planned columns.
func Next(ctx context.Context, o Options, n int) (*NextSteps, error) {
	if n < 1 {
		return nil, tidemill.Invalid("--next %d is not a number of steps", "give 1 or more", n)
	}
	if len(o.Rows) > 0 || o.Replay {
		return nil, tidemill.Invalid("--next cannot be combined with --row or --replay", "leave them out: the series come from the model's topic, and planned columns from --file")
	}
	requests, q, err := newModelSession(ctx, &o)
	if err != nil {
		return nil, err
	}
	defer q.close()
	q.pins = true
	if err := q.loadColumnTypes(requests); err != nil {
		return nil, err
	}
	s, recent, err := q.readRecentSeries(ctx)
	if err != nil {
		return nil, err
	}

	t := &NextSteps{}
	if t.named, err = forecast.NextOutputs(s, o.Quantiles, o.Stale); err != nil {
		return nil, err
	}
	plan, err := q.readPlan(ctx)
	if err != nil {
		return nil, err
	}
	if t.future, err = recent.Next(n, o.Stale, plan); err != nil {
		return nil, err
	}
	if t.answer, err = q.pinned.Predict(requests, t.future.Rows, t.named...); err != nil {
		return nil, q.explainUnreachable(requests, err)
	}
	for _, note := range t.future.Notes {
		o.Console.Notef("%s", note)
	}
	return t, nil
}

// readRecentSeries returns the job of the pinned version, and the series in its topic.
func (q *modelSession) readRecentSeries(ctx context.Context) (*tidemill.Spec, *forecast.Recent, error) {
	_, r, disconnect, err := q.openReplay(ctx, true)
	if err != nil {
		return nil, nil, err
	}
	defer disconnect()
	if err := task.Horizon.Check(r.Spec, "model "+q.model); err != nil {
		return nil, nil, err
	}
	if q.file != nil {
		return nil, nil, tidemill.Invalid("an exported model has no topic in which to find its series",
			"give it the history followed by the rows to forecast, with --replay in place of --next, or replay=True in Python")
	}
	topic, err := r.OpenTopic(ctx, r.Spec.Stream.Topic)
	if err != nil {
		return nil, nil, err
	}
	defer topic.Topic.Close()
	recent, err := forecast.ReadRecent(ctx, topic.JobTopic, r.Spec, forecast.RecentOptions{Inputs: q.requiredColumns()})
	return r.Spec, recent, err
}

// readPlan reads the file with the planned columns. It returns nil if there is none.
func (q *modelSession) readPlan(ctx context.Context) (*forecast.Plan, error) {
	if q.Path == "" {
		return nil, nil
	}
	if err := q.openInput(); err != nil {
		return nil, err
	}
	if err := q.refuseOmittedInputs(); err != nil {
		return nil, err
	}
	table, err := q.openRequests(ctx)
	if err != nil {
		return nil, err
	}
	var parts []arrow.RecordBatch
	err = table.Scan(ctx, func(batch arrow.RecordBatch) error {
		part, err := rows.Copy(batch, nil)
		parts = append(parts, part)
		return err
	})
	if err != nil {
		return nil, err
	}
	if len(parts) == 0 {
		return nil, tidemill.Invalid("%s has no rows", "give a row for each live series and step", q.name)
	}
	all, err := rows.Concat(parts, nil)
	return &forecast.Plan{Name: q.name, Rows: all}, err
}

// table returns the keys, the times and the outputs. timesAsText is as for forecast.Future.KeysAndTimes.
func (t *NextSteps) table(timesAsText bool) arrow.RecordBatch {
	keys := t.future.KeysAndTimes(timesAsText)
	schema := input.WithAddedColumns(keys.Schema(), predictionSchemaFields(t.answer, t.named))
	return array.NewRecordBatch(schema, slices.Concat(keys.Columns(), predictionColumns(t.answer, int(keys.NumRows()))), keys.NumRows())
}

// Write writes the forecasts to the table at path, whose extension selects the format.
func (t *NextSteps) Write(path string, newParquet input.NewParquetWriterFunc) (WrittenTableSummary, error) {
	out, err := input.CreateOutputTable(path, newParquet)
	if err != nil {
		return WrittenTableSummary{}, err
	}
	table := t.table(out.Format() == file.CSV)
	if err = out.Begin(table.Schema(), nil); err == nil {
		err = out.Write(table, nil)
	}
	return WrittenTableSummary{Output: path, Rows: table.NumRows()}, out.Close(err)
}

// ForEachJSON calls f with each row as a JSON object.
func (t *NextSteps) ForEachJSON(f func(json.RawMessage) error) error {
	table := t.table(true)
	for i := range int(table.NumRows()) {
		if err := f(rows.AppendJSON(nil, table, i)); err != nil {
			return err
		}
	}
	return nil
}

// Print prints the forecasts as a table for people.
func (t *NextSteps) Print(w io.Writer) {
	keys := t.future.KeysAndTimes(true)
	var header []string
	for _, f := range t.table(false).Schema().Fields() {
		header = append(header, strings.ToUpper(f.Name))
	}
	lines := make([][]string, keys.NumRows())
	for i := range lines {
		for _, col := range keys.Columns() {
			lines[i] = append(lines[i], display.Value(col, i))
		}
		lines[i] = append(lines[i], formatPrediction(t.answer, i))
		for _, n := range namedOutputs(t.answer, t.named, i) {
			lines[i] = append(lines[i], n.Text)
		}
		lines[i] = append(lines[i], fmt.Sprint(t.answer.Version))
	}
	display.PrintTable(w, header, lines)
}
