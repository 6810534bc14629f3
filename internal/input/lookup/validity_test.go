package lookup

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// Rows that overlap, are corrected and are deleted give the values of a plain loop, also after pruning and a checkpoint.
func TestRowsThatEndAgreeWithALoop(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 99))
	schema := schemaOf("id", arrow.PrimitiveTypes.Int64, "at", millis, "until", millis, "v", arrow.PrimitiveTypes.Int64, DeletedColumn, arrow.FixedWidthTypes.Boolean)
	gaps := 0
	for range 40 {
		back, offset := int64(r.IntN(3)), int64(r.IntN(3))
		l := tidemill.Lookup{Name: "t", Topic: "t", Keys: []string{"id"}, By: []string{"who"}, Time: "at", At: "ts", Back: time.Duration(back) * time.Millisecond}
		l.End = tidemill.LookupEnd{Column: "until", Offset: time.Duration(offset) * time.Millisecond}
		l = must(Resolve(l, eventSchema, schema))
		table, floor := must(NewTable(DefinitionOf(&l), schema)), Floor{Time: int64(r.IntN(100)), Arrival: math.MaxInt64}
		log, ends := randomLog(r, 300), make([]int64, 300)
		for i, c := range log {
			ends[i] = c.time + int64(r.IntN(1+r.IntN(20)))
			until := fmt.Sprint(ends[i])
			if r.IntN(30) == 0 {
				ends[i], until = 1000, "null"
			}
			object := fmt.Sprintf(`{"id": %d, "at": %d, "until": %s, "v": %d, "__deleted": %v}`, c.key, c.time, until, i, c.deleted)
			if err := table.Add(batchOf(t, schema, object), Origin{}); err != nil {
				t.Fatal(err)
			}
			table.pruneTo(floor, 5000)
		}
		var file bytes.Buffer
		restored := must(NewTable(DefinitionOf(&l), schema))
		if err := table.Snapshot(Position{}).Write(&file); err != nil {
			t.Fatal(err)
		}
		if err := must(ReadCheckpoint(&file)).Fill(restored, func() error { return nil }); err != nil {
			t.Fatal(err)
		}
		for range 100 {
			key, at := int64(r.IntN(2)*r.IntN(30)), int64(r.IntN(120))
			want, newest := array.NullValueStr, int64(-1)
			for i, c := range log {
				corrected := slices.ContainsFunc(log[i+1:], func(o change) bool { return o.key == c.key && o.time == c.time })
				switch {
				case c.key != key || corrected || c.time > at-back || c.time < newest:
				case c.deleted:
					want, newest = array.NullValueStr, c.time
				case at < ends[i]+offset:
					want, newest = fmt.Sprint(i), c.time
				}
			}
			event := Events{Rows: batchOf(t, eventSchema, fmt.Sprintf(`{"who": "%d", "ts": %d}`, key, at))}
			for _, from := range []*Table{table, restored} {
				joined, missing, err := NewJoiner([]tidemill.Lookup{l}, eventSchema).Join([]*Table{from}, event)
				if err != nil || (len(missing) > 0 && at >= floor.Time) {
					t.Fatalf("time %d, floor %d: %v, %v", at, floor.Time, missing, err)
				}
				gaps += len(missing)
				if got := column(joined, "t.v").ValueStr(0); got != want && len(missing) == 0 {
					t.Fatalf("key %d gets %s at %d, want %s", key, got, at, want)
				}
			}
		}
	}
	if gaps == 0 {
		t.Error("no row was dropped")
	}
}

func TestPeriodsEndOnTheWallClock(t *testing.T) {
	schema := schemaOf("day", &arrow.TimestampType{Unit: arrow.Millisecond})
	for _, c := range []struct {
		start string
		end   tidemill.LookupEnd
		want  string
	}{
		{"2025-03-30", tidemill.LookupEnd{Column: "day", Offset: 24 * time.Hour}, "2025-03-30T22:00:00Z"},
		{"2025-01-31", tidemill.LookupEnd{Column: "day", Months: 1}, "2025-02-27T23:00:00Z"},
	} {
		table := must(NewTable(Definition{Time: "day", Zone: "Europe/Berlin", End: c.end}, schema))
		end := table.endsOf(batchOf(t, schema, `{"day": "`+c.start+`"}`))[0]
		if got := time.UnixMilli(end).UTC().Format(time.RFC3339); got != c.want {
			t.Errorf("the period from %s ends at %s, want %s", c.start, got, c.want)
		}
	}
}
