package foreign

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// The models in testdata, written by testdata/make.py, give the same predictions as their libraries.
func TestFiles(t *testing.T) {
	for _, c := range []struct {
		file     string
		predicts Prediction
		classes  string
		within   float64
	}{
		{"lightgbm_binary.txt", Binary, "[]", 1e-12}, {"lightgbm_classes.txt", Classes, "[]", 1e-12}, {"lightgbm_poisson.txt", Number, "[]", 1e-12},
		{"xgboost_binary.json", Binary, "[]", 1e-6}, {"xgboost_binary.ubj", Binary, "[]", 1e-6}, {"xgboost_classes.ubj", Classes, "[]", 1e-6}, {"xgboost_dart.json", Number, "[]", 1e-6},
		{"sklearn_pipeline.onnx", Classes, "[no perhaps yes]", 1e-6}, {"sklearn_forest.onnx", Binary, "[attack normal]", 1e-6}, {"sklearn_network.onnx", Number, "[]", 1e-6},
		{"catboost_binary.onnx", Binary, "[0 1]", 1e-6}, {"torch_network.onnx", Binary, "[]", 1e-6}, {"torch_before.onnx", Binary, "[]", 1e-6},
	} {
		t.Run(c.file, func(t *testing.T) {
			name, _, _ := strings.Cut(c.file, ".")
			m := read(t, "testdata/"+c.file)
			if m.Predicts != c.predicts || fmt.Sprint(m.Classes) != c.classes {
				t.Errorf("it predicts %d of classes %v, want %d of %s", m.Predicts, m.Classes, c.predicts, c.classes)
			}
			rows := readTable(t, "testdata/rows.csv", true)
			if m.Inputs[0].Name == "" || m.Inputs[0].Name == "x" { // these models were trained without missing values
				rows.fill("0")
			}
			agree(t, m, rows, "testdata/"+name+".csv", c.within)
		})
	}
}

func read(t testing.TB, file string) *Model {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	m, err := Read(data)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// agree compares a model's predictions with those from Python. It also checks that a row gets the same prediction alone
// and in batches of any size.
func agree(t *testing.T, m *Model, table *table, want string, within float64) {
	t.Helper()
	said := readTable(t, want, false)
	in, n := table.values(t, m), table.rows()
	got := make([]float64, n*m.Outputs)
	if err := m.Predict(got, in, n); err != nil {
		t.Fatal(err)
	}
	skip := len(said.cells) - m.Outputs // Python returns both classes of a binary model, and Predict only the second
	if skip < 0 || skip > 1 || skip == 1 && m.Predicts != Binary {
		t.Fatalf("%d outputs, and Python says %d", m.Outputs, len(said.cells))
	}
	worst := 0.0
	for r := range n {
		for k := range m.Outputs {
			w := numeric(said.cells[k+skip][r])
			worst = math.Max(worst, math.Abs(got[r*m.Outputs+k]-w)/math.Max(1, math.Abs(w)))
		}
	}
	t.Logf("%s: %d inputs, %d outputs, classes %v: differs by %.1e at most", m.Maker, len(m.Inputs), m.Outputs, m.Classes, worst)
	if !(worst <= within) {
		t.Errorf("it differs from Python by %v", worst)
	}
	sameInBatches(t, m, in, got, n)
}

func sameInBatches(t *testing.T, m *Model, in []Values, want []float64, n int) {
	t.Helper()
	seed := testrun.Seed(t)
	random := rand.New(rand.NewPCG(seed, 1))
	dst := make([]float64, n*m.Outputs)
	for from := 0; from < n; {
		to := min(n, from+1+random.IntN(1+random.IntN(40)))
		got := dst[:(to-from)*m.Outputs]
		if err := m.Predict(got, part(in, from, to), to-from); err != nil {
			t.Fatal(err)
		}
		for i, v := range got {
			if w := want[from*m.Outputs+i]; math.Float64bits(v) != math.Float64bits(w) {
				t.Fatalf("seed %d: row %d says %v among %d rows and %v among %d", seed, from+i/m.Outputs, v, to-from, w, n)
			}
		}
		from = to
	}
}

// TestKeptFiles checks models that were trained on other data and are kept outside the repository.
func TestKeptFiles(t *testing.T) {
	const dir = "../../../../shared/reference/foreign/examples/"
	if _, err := os.Stat(dir); err != nil {
		t.Skip("the files are not part of the repository")
	}
	for _, c := range []struct {
		file, rows, want string
		within           float64
	}{
		{"texts.txt", "texts", "texts.lgb", 1e-12}, {"texts.json", "texts", "texts.xgb", 1e-6}, {"sk_logreg_pipe.onnx", "sk_logreg_pipe", "sk_logreg_pipe", 1e-6},
		{"sk_mlp.onnx", "sk_mlp", "sk_mlp", 1e-6}, {"frame_Pipeline.onnx", "frame_Pipeline", "frame_Pipeline", 1e-6}, {"torch_embed.onnx", "torch_embed", "torch_embed", 1e-6},
	} {
		t.Run(c.file, func(t *testing.T) {
			agree(t, read(t, dir+c.file), readTable(t, dir+c.rows+".rows.csv", true), dir+c.want+".want.csv", c.within)
		})
	}
}
