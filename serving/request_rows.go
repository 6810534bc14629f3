package serving

import (
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// requestRows holds the rows of a request as the model reads them.
type requestRows struct {
	batch arrow.RecordBatch
	rowFacts
}

// rowFacts is what an answer says about its rows.
type rowFacts struct {
	count      int
	stale      int           // number of rows beyond the label delay, if the replica has computed their aggregates
	beyondData time.Duration // see Answer.BeyondData
	lookedUp   bool          // whether a joined table was read
	logged     []string      // Sampled.Features; nil if the request is not logged
}

// rows decodes the inputs, and adds the joined columns and windowed aggregates that they lack. The caller releases the batch.
func (r *admittedRequest) rows(h *requestBuffers, in *matchedInputs) (out requestRows, err error) {
	v := r.version
	now := follow.DefaultTime(v.model.Spec(), time.Now(), v.newestEvent)
	out.count = in.rows
	if v.omitsEventTime(in.place) {
		out.beyondData = v.beyondData(in, now)
	}
	inputs, place := v.addEventTime(r.call.Inputs, in.place, in.rows, now)
	batch, err := r.decode(h, inputs, place, in, now)
	if err != nil {
		return out, err
	}
	defer func() { batch.Release() }()

	nulls := r.planNullInputs(batch, place, in.absentInputs)
	out.lookedUp = nulls.looksUp()
	if out.lookedUp {
		joined, err := v.addJoinedColumns(h, batch, &nulls, now)
		if err != nil {
			return out, err
		}
		batch.Release()
		batch = joined
	}
	isCounted := r.counted && nulls.omitted == nil
	if isCounted {
		h.values = r.countColumns(batch, place, in.unread, h.values)
		if out.beyondData > 0 {
			r.model.requests.AddRequestBeyondData()
		}
	}
	if r.needsAggregates(nulls.given) {
		extended, stale, err := v.addWindowedColumns(batch, place, nulls.partial, now)
		if err != nil {
			return out, err
		}
		batch.Release()
		batch, out.stale = extended, stale
	}
	if err := r.checkRowsWithinLabelDelay(batch, out.stale, isCounted, now); err != nil {
		return out, err
	}
	if r.sampled && nulls.omitted == nil {
		out.logged = rowsAsJSON(batch, inputs, in.unread)
	}
	batch.Retain()
	out.batch = batch
	return out, nil
}

// decode returns the columns that a request has sent. place maps the columns to inputs. The caller releases the result.
func (r *admittedRequest) decode(h *requestBuffers, inputs []Input, place []int, in *matchedInputs, now time.Time) (batch arrow.RecordBatch, err error) {
	v := r.version
	if batch = h.batchFor(v, in.rows).fill(inputs, place); batch == nil {
		if batch, err = v.decodeInputs(inputs, place, int64(in.rows), now); err != nil {
			return nil, err
		}
		defer batch.Release()
		if batch, err = v.matchFP32Categories(h.scorer, inputs, place, batch); err != nil {
			return nil, err
		}
		defer batch.Release()
	}
	if in.omitted != nil {
		batch = v.withNullColumns(batch, in.omitted)
		defer batch.Release()
	}
	when := feature.ServeIfNull
	if r.keepsNulls {
		when = feature.ServeIfAbsent
	}
	return feature.WithServedValues(v.model.Spec(), v.schema, batch, when)
}

// needsAggregates reports whether the replica must compute windowed aggregates. given maps the columns to the inputs without nulls.
func (r *admittedRequest) needsAggregates(given []int) bool {
	v := r.version
	return v.windows != nil && (v.constant == nil || len(r.derived) > 0 || v.model.WindowPlan().HasForecasts()) && !v.suppliesAllAggregates(given)
}

// addWindowedColumns returns rows with the aggregates that they lack, and with the nulls of the partial ones filled in. stale counts the
// rows beyond the label delay. The caller releases both rows and the result.
func (v *version) addWindowedColumns(rows arrow.RecordBatch, place []int, partial []string, now time.Time) (out arrow.RecordBatch, stale int, err error) {
	checkPast := func(lost []windowed.LostValue) error { return v.refusePastEvents(lost, rows, place) }
	partial = slices.DeleteFunc(slices.Clone(partial), func(name string) bool { return v.columns[v.columnIndex(name)].joined })
	out, err = addAndFillColumns(rows, partial, func(in arrow.RecordBatch) (out arrow.RecordBatch, err error) {
		out, stale, err = v.windows.current().addAggregates(in, now, v.model.Version().Watermark, checkPast)
		return out, err
	})
	return out, stale, err
}

// decodeInputs turns the inputs into one batch with the columns of the version.
func (v *version) decodeInputs(inputs []Input, place []int, rows int64, now time.Time) (arrow.RecordBatch, error) {
	columns, schema := make([]arrow.Array, 0, len(place)), v.schema
	defer func() {
		for _, c := range columns {
			c.Release()
		}
	}()
	if slices.Contains(place, 0) {
		var fields []arrow.Field
		for c, p := range place {
			if p > 0 {
				fields = append(fields, v.schema.Field(c))
			}
		}
		schema = arrow.NewSchema(fields, nil)
	}
	for c, p := range place {
		if p == 0 {
			continue
		}
		arr, err := v.columns[c].decodeWidening(&inputs[p-1])
		if err == nil && int64(arr.Len()) < rows {
			arr, err = broadcastRow(arr, int(rows))
		}
		if err != nil {
			return nil, fmt.Errorf("input %s: %w", Quote(inputs[p-1].Name), err)
		}
		if v.columns[c].role == roleNow {
			arr = follow.FillTimes(arr, v.columns[c].times, now)
		}
		if !arrow.TypeEqual(arr.DataType(), v.columns[c].batch) {
			fields := schema.Fields()
			fields[len(columns)].Type = arr.DataType()
			schema = arrow.NewSchema(fields, nil)
		}
		columns = append(columns, arr)
	}
	return array.NewRecordBatch(schema, columns, rows), nil
}
