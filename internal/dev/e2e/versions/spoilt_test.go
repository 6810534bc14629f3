package versions

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// Every fifth version of a job on a live stream is corrupted, each in a different way. No request fails, and the served
// loss hardly increases.
func TestSpoiltVersions(t *testing.T) {
	testrun.SkipUnlessLong(t, "the trainer backs off for half a minute, and what clients lose depends on how soon the gate gets a processor")
	const (
		rows = 40 // number of rows that are predicted in one request and then appended
		// bound is the extra loss that the test allows, in nats. It is twice the mean cost of corrupted versions in the
		// simulations from which the gate's rule was chosen.
		bound = 2 * 21.
	)
	seed := testrun.Seed(t)
	g := rand.New(rand.NewPCG(seed, 1))
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 2, HTTP: "127.0.0.1:0"})
	topic, err := s.Stream().Create(t.Context(), "m", 1, predicttest.Schema())
	if err != nil {
		t.Fatal(err)
	}
	defer topic.Close()
	appended := func(rec arrow.RecordBatch) {
		t.Helper()
		if _, err := topic.Append(t.Context(), 0, rec, ""); err != nil {
			t.Fatal(err)
		}
	}
	first := shoppers(500, g)
	appended(first)
	first.Release()
	s.Submit(e2e.Parse(t, []byte(`{model: m, stream: {topic: m}, label: {column: y, positive: 1}, architecture: {kind: logistic},
		features: [{column: price}, {column: city, hash: {}}, {column: flag, hash: {}}],
		train: {batch: 16, linger: 5ms, snapshot: {every: 400 rows}}}`), func(j *tidemill.Spec) { j.Train.UntilEnd = false }))
	s.Until("a version serves", func() bool { return s.Serving().Live("m") != 0 })

	ways := []func(x []float32, table bool){
		func(x []float32, _ bool) { scale(x, 10) },
		func(x []float32, _ bool) { scale(x, -1) },
		func(x []float32, table bool) {
			for i := range x {
				if table {
					x[i] = float32(g.NormFloat64())
				}
			}
		},
		func(x []float32, table bool) {
			if !table {
				scale(x, 0)
			}
		},
		func(x []float32, table bool) {
			if table {
				scale(x, 0)
			}
		},
		func(x []float32, _ bool) { scale(x, 0.2) }, // shrink the weights, which resembles a much older version
	}
	clean := map[int64]*predict.Model{} // intact source models, keyed by the number of the corrupted version
	defer func() {
		for _, m := range clean {
			m.Close()
		}
	}()
	harm, asked, spoilt := 0.0, 0, 0
	for len(clean) < len(ways) || asked < 2000 {
		numbers, err := registry.ListVersions(t.Context(), s.Bucket(), "m")
		if err != nil {
			t.Fatal(err)
		}
		if n := numbers[len(numbers)-1]; n%5 == 4 && len(clean) < len(ways) {
			if m := spoil(t, s, n, ways[len(clean)]); m != nil {
				clean[n+1], asked = m, 0
			}
		}
		rec := shoppers(rows, g)
		live := s.Serving().Live("m")
		answers := e2e.Predictions(t, s.Info().HTTP, "m", map[string]any{"instances": instances(rec)})
		if m := clean[live]; m != nil && s.Serving().Live("m") == live {
			spoilt += rows
			right, err := m.NewScorer().Predict(nil, rec)
			if err != nil {
				t.Fatal(err)
			}
			for i, p := range answers {
				y := rec.Column(4).(*array.Int64).Value(i)
				harm += logLoss(p, y) - logLoss(float64(right[i]), y)
			}
		}
		appended(rec)
		rec.Release()
		asked += rows
	}
	rejected := 0
	for n := range clean {
		var d tidemill.Decision
		s.Until("each broken version has its decision", func() bool {
			d, err = registry.ReadDecision(t.Context(), s.Bucket(), "m", n)
			return err == nil
		})
		t.Logf("version %d is %s: %s", n, d.Decision, d.Reason)
		if d.Decision == tidemill.Rejected {
			rejected++
		}
	}
	if rejected < 3 {
		t.Errorf("seed %d: %d of %d broken versions were rejected", seed, rejected, len(clean))
	}
	t.Logf("seed %d: %d rows answered by broken versions, %.1f nats lost", seed, spoilt, harm)
	if harm > bound {
		t.Errorf("seed %d: clients lost %.1f nats by broken versions, at most %g are allowed", seed, harm, bound)
	}
}

// spoil writes a copy of version n with corrupted weights as the next version, and returns the intact model. It returns
// nil if the job wrote that version first.
func spoil(t *testing.T, s *e2e.System, n int64, way func(x []float32, table bool)) *predict.Model {
	t.Helper()
	files, err := snapshot.ReadVersion(t.Context(), s.Bucket(), "m", n)
	if err != nil {
		t.Fatal(err)
	}
	right, err := predict.Load(files)
	if err != nil {
		t.Fatal(err)
	}
	files.Version.Number = n + 1
	for i := range files.Tables {
		files.Tables[i].Weights = slices.Clone(files.Tables[i].Weights)
		way(files.Tables[i].Weights, true)
	}
	for i := range files.Tensors {
		files.Tensors[i].Values = slices.Clone(files.Tensors[i].Values)
		way(files.Tensors[i].Values, false)
	}
	wrong, err := predict.Load(files)
	if err != nil {
		t.Fatal(err)
	}
	defer wrong.Close()
	probes, err := predict.DecodeRows(files.Probes.Rows)
	if err != nil {
		t.Fatal(err)
	}
	defer probes.Release()
	// record the probe predictions that the trainer would have stored for these weights
	if files.Probes.Expected, err = wrong.NewScorer().Predict(nil, probes); err != nil {
		t.Fatal(err)
	}
	if err := snapshot.WriteVersion(t.Context(), s.Bucket(), files); err != nil {
		right.Close()
		return nil
	}
	return right
}

func scale(x []float32, by float32) {
	for i := range x {
		x[i] *= by
	}
}

func logLoss(p float64, y int64) float64 {
	p = max(1e-7, min(1-1e-7, p))
	if y == 1 {
		return -math.Log(p)
	}
	return -math.Log(1 - p)
}

// shoppers returns rows whose label depends on price and city.
func shoppers(n int, g *rand.Rand) arrow.RecordBatch {
	rows := predicttest.Rows(n, g.Uint64())
	defer rows.Release()
	b := array.NewInt64Builder(memory.DefaultAllocator)
	defer b.Release()
	for i := range n {
		z := 3*rows.Column(0).(*array.Float64).Value(i) - 2
		if city := rows.Column(2).(*array.String).Value(i); city == "Oslo" || city == "Riga" {
			z += 2
		}
		y := int64(0)
		if g.Float64() < 1/(1+math.Exp(-z)) {
			y = 1
		}
		b.Append(y)
	}
	labels := b.NewArray()
	defer labels.Release()
	columns := slices.Clone(rows.Columns())
	columns[4] = labels
	return array.NewRecordBatch(rows.Schema(), columns, int64(n))
}

// instances converts rows to the JSON objects that clients send.
func instances(rec arrow.RecordBatch) []map[string]any {
	var out []map[string]any
	for i := range int(rec.NumRows()) {
		out = append(out, map[string]any{
			"price": rec.Column(0).(*array.Float64).Value(i), "city": rec.Column(2).(*array.String).Value(i), "flag": rec.Column(3).(*array.Boolean).Value(i),
		})
	}
	return out
}
