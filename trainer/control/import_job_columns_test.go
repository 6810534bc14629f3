package control

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/jobs"
)

// amountTree is a LightGBM model with two inputs. It predicts 1 if the first, amount, is at most 5, and otherwise 2.
const amountTree = `tree
version=v4
num_class=1
num_tree_per_iteration=1
label_index=0
max_feature_idx=1
objective=regression
feature_names=amount %s
feature_infos=[0:10] [0:10]

Tree=0
num_leaves=2
num_cat=0
split_feature=0
threshold=5
decision_type=2
left_child=-1
right_child=-2
leaf_value=1 2
is_linear=0
shrinkage=1

end of trees
`

// The job replaces amount by its logarithm. A file that reads a column of the job gets that, and any other file gets the topic's amount.
func TestImportReadsTheTableOfFeatures(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms}, {Name: "amount", Type: arrow.PrimitiveTypes.Float64},
		{Name: "age", Type: arrow.PrimitiveTypes.Float64}, {Name: "y", Type: arrow.PrimitiveTypes.Float64},
	}, nil)
	events, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(
		`[{"ts": 1000, "amount": 50, "age": 1, "y": 0.5}, {"ts": 2000, "amount": 500, "age": 2, "y": 2.5}, {"ts": 3000, "amount": 2, "age": 3, "y": 7.5}]`))
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(err)
	defer events.Release()
	stream, store := mem.New(mem.Config{}), memblob.OpenBucket(nil)
	defer stream.Close()
	defer store.Close()
	topic, err := stream.Create(t.Context(), "payments", 1, schema)
	check(err)
	_, err = topic.Append(t.Context(), 0, events, "")
	check(err)
	offline, err := NewOffline(topic, store)
	check(err)
	job, _, err := offline.Complete(t.Context(), &jobs.Submission{File: "job.sql", YAML: []byte("CREATE MODEL m WITH (label.type = 'regression') AS SELECT LN(amount) AS amount, " +
		"age / AVG(age) OVER (ORDER BY ts RANGE INTERVAL '1' HOUR PRECEDING) AS ratio, age AS years, y AS label FROM payments")})
	check(err)

	for input, want := range map[string][]float64{"age": {2, 2, 1}, "ratio": {1, 2, 1}, "ratio_window_1": {1, 2, 1}, "years": {1, 2, 1}} {
		file := fmt.Appendf(nil, amountTree, input)
		_, err := snapshot.WriteGraph(t.Context(), store, file)
		check(err)
		sum := sha256.Sum256(file)
		version, notes, err := offline.Import(t.Context(), &Import{Model: "m", File: "model.txt", Sum: hex.EncodeToString(sum[:])}, job)
		check(err)
		if noted := strings.Contains(strings.Join(notes, " "), "the topic's own amount"); noted != (input == "age") {
			t.Errorf("%s: the notes are %q", input, notes)
		}
		loaded, err := predict.Load(version)
		check(err)
		defer loaded.Close()
		request := events
		if plan := loaded.WindowPlan(); plan != nil {
			request, err = plan.Batch(plan.Pages(), events)
			check(err)
			defer request.Release()
		}
		got, err := loaded.NewScorer().Predict(nil, request)
		check(err)
		for i, y := range want {
			if math.Abs(float64(got[i])+version.Spec.Label.Offset-y) > 1e-6 {
				t.Errorf("%s: the predictions are %v, want %v", input, got, want)
			}
		}
	}
}
