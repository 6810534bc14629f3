package foreign

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// For any file, reading it and predicting a few rows finishes quickly, with a result or an error.
func FuzzRead(f *testing.F) {
	files, err := filepath.Glob("testdata/*.*")
	if err != nil || len(files) == 0 {
		f.Fatal(files, err)
	}
	for _, name := range files {
		if end := filepath.Ext(name); end != ".csv" && end != ".py" {
			data, err := os.ReadFile(name)
			if err != nil {
				f.Fatal(err)
			}
			f.Add(data)
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		began := time.Now()
		m, err := Read(data)
		if err != nil {
			return
		}
		const rows = 3
		in := make([]Values, len(m.Inputs))
		for i := range in {
			in[i] = Values{Numbers: []float64{0, float64(i), -1.5}, Texts: []string{"", "a", "1"}}
		}
		_ = m.Predict(make([]float64, rows*m.Outputs), in, rows)
		_ = m.RawScores(make([]float64, rows), in, rows, m.Outputs-1)
		if d := time.Since(began); d > 10*time.Second && testrun.IsLongTier() {
			t.Errorf("it took %v", d)
		}
	})
}
