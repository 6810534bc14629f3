package e2e

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/examples"
)

// PowerRows is the usual number of rows for the power example in a test.
const PowerRows = 3000

// PowerExampleJobAndRows returns the power example's job and the first n rows of its data.
func PowerExampleJobAndRows(t *testing.T, n int) (yaml, csv []byte) {
	t.Helper()
	yaml, err := examples.FS.ReadFile("power/job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	f, err := examples.FS.Open("power/elec2.csv.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(z)
	for i := 0; i <= n && lines.Scan(); i++ {
		csv = append(append(csv, lines.Bytes()...), '\n')
	}
	return yaml, csv
}

// Lines returns rows [from, to) of a CSV text with its header.
func Lines(text []byte, from, to int) []byte {
	all := bytes.SplitAfter(text, []byte("\n"))
	return append(bytes.Clone(all[0]), bytes.Join(all[1+from:1+to], nil)...)
}

// Payments is the schema of the rows of RandomPayments.
var Payments = arrow.NewSchema([]arrow.Field{
	{Name: "card", Type: arrow.BinaryTypes.String}, {Name: "shop", Type: arrow.PrimitiveTypes.Int64}, {Name: "cents", Type: arrow.PrimitiveTypes.Int64},
	{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms}, {Name: "fraud", Type: arrow.PrimitiveTypes.Int64},
}, nil)

// RandomPayments generates a partition's rows. Cards pay occasionally, and some pay in bursts, which are fraud. Some rows arrive
// late.
func RandomPayments(r *rand.Rand, partition, n int) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, Payments)
	defer b.Release()
	now, burst, left := int64(1_790_000_000_000), 0, 0
	for range n {
		now += r.Int64N(120_000)
		card, fraud := r.IntN(60), int64(0)
		if left > 0 {
			card, fraud, left = burst, 1, left-1
		} else if r.IntN(40) == 0 {
			burst, left = card, 4+r.IntN(8)
		}
		at := now
		if r.IntN(20) == 0 {
			at -= r.Int64N(3_000_000)
		}
		b.Field(0).(*array.StringBuilder).Append(fmt.Sprintf("%d-%d", partition, card))
		b.Field(1).(*array.Int64Builder).Append(r.Int64N(5))
		b.Field(2).(*array.Int64Builder).Append(100 + r.Int64N(10_000))
		b.Field(3).(*array.TimestampBuilder).Append(arrow.Timestamp(at))
		b.Field(4).(*array.Int64Builder).Append(fraud)
	}
	return b.NewRecordBatch()
}
