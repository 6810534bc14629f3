package training

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

const modelRows = 5000

// modelData generates labels of every type: a number, one of three classes, and a binary label that depends only on the
// interaction of two words.
func modelData(seed uint64, n int) []byte {
	r := rand.New(rand.NewPCG(seed, 2))
	var b bytes.Buffer
	b.WriteString("u,v,left,right,amount,kind,match\n")
	for range n {
		u, v, l, q := r.NormFloat64(), r.NormFloat64(), r.IntN(6), r.IntN(6)
		amount := 3 + 2*u - v + 0.5*float64(l) + 0.2*r.NormFloat64()
		kind := []string{"red", "green", "blue"}[(l+q)%3]
		if r.Float64() < 0.05 {
			kind = "red"
		}
		match := 0
		if (l%2 == q%2) != (r.Float64() < 0.05) {
			match = 1
		}
		fmt.Fprintf(&b, "%g,%g,l%d,r%d,%g,%s,%d\n", u, v, l, q, amount, kind, match)
	}
	return b.Bytes()
}

const modelFeatures = `
stream: {topic: meetings}
features:
  - {name: u, column: u, standardize: {}}
  - {name: v, column: v}
  - {name: left, column: left, hash: {}}
  - {name: right, column: right, hash: {}}
  %s
train: {batch: 8, linger: 20ms, snapshot: {every: 500 rows}}
gate: {min_examples: 300}
`

// Every architecture learns a pattern that needs it, and passes the gate. The served predictions are bit-identical to
// those computed from the version's files.
func TestModelsLearn(t *testing.T) {
	const seed = 7
	t.Logf("seed %d", seed)
	const cross = "- {cross: [left, right]}"
	const adagrad = "optimizer: {sparse: {adagrad: {lr: 0.2}}, dense: {adagrad: {lr: 0.1}}, average: {decay: 0.99}}"
	const adam = "optimizer: {sparse: {adam: {lr: 0.01}}, dense: {adam: {lr: 0.01}}, average: {decay: 0.99}}"
	type learnCase struct {
		model, extra, rest string
		most               float64 // maximum loss on the late rows, relative to the constant baseline's
	}
	cases := []learnCase{
		{"linear", "", "label: {column: amount, type: regression}\narchitecture: {kind: linear}\n" + adagrad, 0.1},
		{"huber", "", "label: {column: amount, type: regression}\narchitecture: {kind: mlp, dim: 4, hidden: [16], loss: huber, init_scale: 0.1}\n" + adam, 0.2},
		{"softmax", cross, "label: {column: kind, type: multiclass, classes: [red, green, blue]}\narchitecture: {kind: softmax}\n" + adagrad, 0.5},
		{"logistic", cross, "label: {column: match, positive: 1}\narchitecture: {kind: logistic}\n" + adagrad, 0.5},
		{"fm", "", "label: {column: match, positive: 1}\narchitecture: {kind: fm, dim: 4, init_scale: 0.1}\n" + adagrad, 0.6},
		{"mlp", "", "label: {column: match, positive: 1}\narchitecture: {kind: mlp, dim: 4, hidden: [16], init_scale: 0.3}\n" + adam, 0.6},
		{"wide_deep", cross, "label: {column: match, positive: 1}\narchitecture: {kind: wide_deep, dim: 4, hidden: [16]}\n" + adagrad, 0.5},
		{"deepfm", "", "label: {column: match, positive: 1}\narchitecture: {kind: deepfm, dim: 4, hidden: [16], init_scale: 0.1}\n" + adagrad, 0.5},
		{"dlrm", "", "label: {column: match, positive: 1}\narchitecture: {kind: dlrm, dim: 4, bottom: [8], hidden: [16], init_scale: 0.3}\n" + adam, 0.6},
		{"dcn", "", "label: {column: match, positive: 1}\narchitecture: {kind: dcn, dim: 4, hidden: [16], cross_layers: 2, rank: 4, init_scale: 0.3}\n" + adam, 0.6},
		{"regularised", cross, "label: {column: match, positive: 1}\narchitecture: {kind: wide_deep, dim: 4, hidden: [16], layer_norm: true, dropout: 0.1}\n" +
			"optimizer: {sparse: {adagrad: {lr: 0.2}}, dense: {adagrad: {lr: 0.1}}, tables: {wide: {ftrl: {alpha: 0.5}}}, clip_norm: 1, average: {decay: 0.99}}", 0.5},
		{"deep_softmax", "", "label: {column: kind, type: multiclass, classes: [red, green, blue]}\narchitecture: {kind: mlp, dim: 4, hidden: [16], init_scale: 0.3}\n" + adam, 0.6},
	}
	cases = testrun.SlowSize(t, []learnCase{cases[0], cases[len(cases)-1]}, cases) // a linear model and a network
	csv := modelData(seed, modelRows)
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 2})
	s.Produce("meetings", 2, csv)
	for _, c := range cases {
		s.Submit(e2e.Parse(t, fmt.Appendf(nil, "model: %s\n"+modelFeatures+"%s\n", c.model, c.extra, c.rest), nil))
	}
	conn, err := grpc.NewClient(s.Info().GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	in, err := file.OpenRows("meetings.csv", bytes.NewReader(csv), file.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	some, err := in.Next(64)
	if err != nil {
		t.Fatal(err)
	}
	defer some.Rows.Release()
	for _, c := range cases {
		st := s.Finish(c.model)
		late := s.Validation(c.model).Since(modelRows / 2 * 3 / 5) // Since takes an offset per partition, and the topic has two partitions
		ratio := late.Loss / late.PriorLoss
		t.Logf("%-12s loss %.4f, of the last %d %.4f, prior %.4f; champion %d", c.model, st.Progress.Loss, late.Examples, late.Loss, late.PriorLoss, st.Champion)
		if st.Examples != modelRows || !(ratio < c.most) {
			t.Errorf("%s: %d examples, late loss %.4f of the prior's, want less than %.2f", c.model, st.Examples, ratio, c.most)
		}
		if st.Champion == 0 {
			t.Errorf("%s: the gate let nothing through", c.model)
			continue
		}
		answers(s, conn, c.model, st.Champion, some.Rows)
		if st.State != tidemill.JobFinished {
			t.Errorf("%s is %s", c.model, st.State)
		}
	}
}

// answers checks that the served predictions are bit-identical to those computed from a version's files.
func answers(s *e2e.System, conn *grpc.ClientConn, model string, version int64, some arrow.RecordBatch) {
	s.T.Helper()
	s.Until("the champion serves", func() bool { return s.Serving().Live(model) == version })
	files, err := snapshot.ReadVersion(s.Ctx, s.Bucket(), model, version)
	if err != nil {
		s.T.Fatal(err)
	}
	m, err := predict.Load(files)
	if err != nil {
		s.T.Fatal(err)
	}
	want, err := m.NewScorer().Predict(nil, some)
	if err != nil {
		s.T.Fatal(err)
	}
	var columns []string
	for _, col := range m.Columns() {
		columns = append(columns, col.Name)
	}
	got, err := oipclient.New(conn).Predict(s.Ctx, model, "", columns, some)
	if err != nil {
		s.T.Fatal(err)
	}
	same := slices.EqualFunc(got.Predictions, want, func(a, b float32) bool { return math.Float32bits(a) == math.Float32bits(b) })
	if got.Version != version || !same {
		s.T.Errorf("%s: serving answers %v with version %d, the files of version %d say %v", model, got.Predictions[:4], got.Version, version, want[:4])
	}
}
