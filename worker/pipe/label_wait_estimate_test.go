package pipe

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// Submit reports the disk space that waiting rows need. The estimate uses the rate of the newest rows, regardless of
// the topic's size.
func TestWaitingTakesDisk(t *testing.T) {
	w := newWorld(t)
	schema := arrow.NewSchema([]arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64}, {Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms, Nullable: true}}, nil)
	const rows, parts = 20_000, 2
	begin := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()
	fill := func(name string, rows int) {
		to, err := w.stream.Create(t.Context(), name, parts, schema)
		if err != nil {
			t.Fatal(err)
		}
		for p := range parts {
			b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
			for i := range int64(rows) {
				at := begin + i*120_000 // one row every two minutes in the first half, then one per minute
				if i > int64(rows)/2 {
					at = begin + (int64(rows)/2+i)*60_000
				}
				b.Field(0).(*array.Int64Builder).Append(i)
				b.Field(1).(*array.TimestampBuilder).Append(arrow.Timestamp(at))
			}
			if _, err := to.Append(t.Context(), p, b.NewRecordBatch(), ""); err != nil {
				t.Fatal(err)
			}
			b.Release()
		}
	}
	fill("payments", rows)
	fill("few", 5)
	fill("chargebacks", 1)
	cfg := w.cfg
	cfg.Parts = func(context.Context) ([]diskspace.Part, error) {
		return []diskspace.Part{{Topic: "payments", Partition: 0, Bytes: 1024 * rows}, {Topic: "payments", Partition: 1, Bytes: 1024 * rows}, {Topic: "chargebacks", Bytes: 1 << 40}}, nil
	}
	for _, c := range []struct{ topic, within, want string }{
		{"payments", "'1' DAY", "keeps 1d of topic payments: 2.8 MiB, 29"}, // one day is about 1440 rows in each of the two partitions
		{"payments", "'5' DAY", "keeps 5d of topic payments: 14.1 MiB, 144"},
		{"payments", "'12' WEEK", "keeps 84d of topic payments: "}, // the interval is longer than the topic's history
		{"few", "'7' DAY", "keeps 7d of topic few"},
	} {
		statement := "INSERT INTO a WITH (name = '" + c.topic + strings.Trim(c.within[:3], "' ") + "') SELECT n, EXISTS (SELECT 1 FROM chargebacks c WHERE c.n = r.n AND c.ts BETWEEN r.ts AND r.ts + INTERVAL " + c.within + ") AS label FROM " + c.topic + " r"
		_, notes, err := New(cfg).Submit(t.Context(), &wire.PipeOrder{SQL: []byte(statement), File: "pipe.sql"}, nameIsFree)
		if err != nil {
			t.Fatal(err)
		}
		if all := strings.Join(notes, "\n"); !strings.Contains(all, c.want) || strings.Contains(all, "present rate") == (c.topic == "few") {
			t.Errorf("%s of %s: %s", c.within, c.topic, all)
		} else {
			t.Log(all)
		}
	}
}
