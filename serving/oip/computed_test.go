package oip

import (
	"context"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/serving"
)

// computing returns a version whose job has computed columns, including its label.
func computing(t *testing.T) *snapshot.VersionFiles {
	t.Helper()
	spec := predicttest.Spec("m")
	spec.Columns = []tidemill.MemorySpec{
		{Name: "twice", Expr: "price * 2"}, {Name: "near", Expr: "CASE WHEN city = 'Oslo' THEN 'yes' WHEN city = 'Lima' THEN 'no' END"}, {Name: "bought", Expr: "y = 1"},
	}
	spec.Label = tidemill.LabelSpec{Column: "bought", Type: tidemill.Binary}
	spec.Features[0].Column = "twice"
	spec.Features[3].Column = "near"
	return predicttest.RandomVersion(t, spec, 1)
}

// Each request is answered with the columns computed from its own rows. It need not supply columns that only the label
// depends on.
func TestComputedColumns(t *testing.T) {
	w := start(t, serving.Config{Models: []string{"m"}})
	files := computing(t)
	w.write(files)
	w.crown("m", 1)
	w.await(1)
	m, err := predict.Load(files)
	if err != nil {
		t.Fatal(err)
	}
	for seed := range uint64(3) {
		rows := predicttest.Rows(5, seed)
		defer rows.Release()
		asked := array.NewRecordBatch(arrow.NewSchema(rows.Schema().Fields()[:4], nil), rows.Columns()[:4], 5)
		defer asked.Release()
		want, err := m.NewScorer().Predict(nil, asked)
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			resp, err := w.client.ModelInfer(context.Background(), raw("m", rows))
			if err != nil || !slices.Equal(fromRaw(resp.GetRawOutputContents()[0]), want) {
				t.Fatalf("rows %d: %v, %v; want %v", seed, resp, err, want)
			}
		}
	}
}
