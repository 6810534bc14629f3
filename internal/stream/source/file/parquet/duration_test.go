package parquet

import (
	"bytes"
	"os"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// pandas writes timedeltas as durations, which are read as integers in their unit. The test file comes from pyarrow,
// because the Go library cannot write durations.
func TestDurations(t *testing.T) {
	data, err := os.ReadFile("testdata/durations.parquet")
	if err != nil {
		t.Fatal(err)
	}
	rs, err := file.OpenRows("t.parquet", bytes.NewReader(data), file.Options{Parquet: Open})
	if err != nil {
		t.Fatal(err)
	}
	defer rs.Close()
	c, err := rs.Next(10)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Rows.Release()
	if d, ok := c.Rows.Column(1).(*array.Int64); !ok || d.Len() != 2 || d.Value(1) != 90_500_000_000 {
		t.Errorf("durations are read as %v", c.Rows.Column(1))
	}
}
