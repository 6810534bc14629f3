package foreign

import (
	"math/rand/v2"
	"strings"
	"testing"
)

// BenchmarkScore scores rows with the models in testdata. The published figures are measured on larger models from the
// same libraries.
func BenchmarkScore(b *testing.B) {
	for _, file := range []string{"lightgbm_binary.txt", "xgboost_binary.json", "sklearn_pipeline.onnx", "torch_network.onnx"} {
		b.Run(strings.ReplaceAll(file, ".", "_"), func(b *testing.B) {
			score(b, read(b, "testdata/"+file))
		})
	}
}

func score(b *testing.B, m *Model) {
	const rows = 4096
	r := rand.New(rand.NewPCG(1, 2))
	in := make([]Values, len(m.Inputs))
	for i := range in {
		in[i] = Values{Numbers: make([]float64, rows), Texts: make([]string, rows)}
		for k := range rows {
			in[i].Numbers[k], in[i].Texts[k] = r.NormFloat64(), "it"
		}
	}
	dst := make([]float64, rows)
	for b.Loop() {
		if err := m.RawScores(dst, in, rows, m.Outputs-1); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(rows*float64(b.N)/b.Elapsed().Seconds(), "rows/s")
}
