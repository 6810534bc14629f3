package predict

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/file/parquet"
)

// Rows are written with their predictions in every format, and an unfinished table leaves no file.
func TestOutput(t *testing.T) {
	dir := t.TempDir()
	rows := func() file.Chunk {
		rs, err := file.OpenRows("t.csv", strings.NewReader("id,prediction\na,1\nb,2\n"), file.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer rs.Close()
		c, err := rs.Next(10)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	for _, c := range []struct {
		name string
		ans  oipclient.PredictionResponse
		want string
	}{
		{"one.csv", oipclient.PredictionResponse{Version: 7, Outputs: 1, Predictions: []float32{.25, .5}}, "id,prediction,prediction_,version\na,1,0.25,7\nb,2,0.5,7\n"},
		{"two.csv", oipclient.PredictionResponse{Version: 7, Outputs: 2, Predictions: []float32{.25, .75, .5, .5}}, "id,prediction,prediction_0,prediction_1,version\na,1,0.25,0.75,7\nb,2,0.5,0.5,7\n"},
		{"one.parquet", oipclient.PredictionResponse{Version: 7, Outputs: 1, Predictions: []float32{.25, .5}}, ""},
		{"one.arrow", oipclient.PredictionResponse{Version: 7, Outputs: 1, Predictions: []float32{.25, .5}}, ""},
	} {
		name := filepath.Join(dir, c.name)
		s, err := input.CreateOutputTable(name, parquet.NewWriter)
		if err != nil {
			t.Fatal(err)
		}
		chunk := rows()
		err = errors.Join(s.Begin(chunk.Rows.Schema(), predictionSchemaFields(c.ans, nil)), writeRowsWithPredictions(s, chunk.Rows, c.ans))
		chunk.Rows.Release()
		if err := s.Close(err); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(name); c.want != "" && (err != nil || string(got) != c.want) {
			t.Errorf("%s: %q, %v; want %q", c.name, got, err, c.want)
		}
		f, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		rs, err := file.OpenRows(name, f, file.Options{Parquet: parquet.Open})
		if err != nil {
			t.Fatal(err)
		}
		back, err := rs.Next(10)
		if err != nil || back.Rows.NumRows() != 2 || !rs.Schema().HasField("version") {
			t.Errorf("%s: %v, %v", c.name, back.Rows, err)
		}
		back.Rows.Release()
		rs.Close()
		f.Close()
	}
	s, err := input.CreateOutputTable(filepath.Join(dir, "broken.csv"), parquet.NewWriter)
	if err != nil {
		t.Fatal(err)
	}
	if s.Close(io.ErrUnexpectedEOF) == nil {
		t.Error("a table that was not finished is closed without an error")
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "broken*")); left != nil {
		t.Errorf("%v is left", left)
	}
	for _, odd := range []string{"x", "x.csv.gz", "x.xlsx", "x.jsonl"} {
		if _, err := input.CreateOutputTable(filepath.Join(dir, odd), parquet.NewWriter); err == nil {
			t.Errorf("%s is written", odd)
		}
	}
}
