package zerofill

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// shopValues returns the other columns of a row: a constant of the store, a value of the day, of the day and item, and of the row itself.
func shopValues(day, store, item int) []string {
	return []string{fmt.Sprint("r", store%2), fmt.Sprint(day * day % 7), fmt.Sprint((day*day + item) % 5), fmt.Sprint((day + 3*store + 7*item) % 11)}
}

var shopColumns = []string{"region", "weather", "price", "stock"}

// shopSales returns a batch for each day. The first two days are complete, and later rows are present with the given probability.
func shopSales(t *testing.T, share float64) (days []arrow.RecordBatch) {
	var fields []arrow.Field
	for _, name := range append([]string{"at", "store", "item", "sold"}, shopColumns...) {
		fields = append(fields, arrow.Field{Name: name, Type: text})
	}
	fields[3].Type = arrow.PrimitiveTypes.Int64
	b, r := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(fields, nil)), rand.New(rand.NewPCG(1, 2))
	for day := range 60 {
		for id := range 24 {
			if day > 1 && r.Float64() > share {
				continue
			}
			at := time.Date(2024, 1, 1+day, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
			for c, value := range append([]string{at, fmt.Sprint(id / 3), fmt.Sprint(id % 3), "1"}, shopValues(day, id/3, id%3)...) {
				must(t, b.Field(c).AppendValueFromString(value))
			}
		}
		days = append(days, b.NewRecordBatch())
	}
	return days
}

func shops() Definition {
	d := daily
	d.By = []string{"store", "item"}
	return d
}

// A row of 0 has its own step's value or none, also after a restart.
func TestOtherColumns(t *testing.T) {
	days := shopSales(t, 0.5)
	var written []arrow.RecordBatch
	write := func(batch arrow.RecordBatch) error {
		batch.Retain()
		written = append(written, batch)
		return nil
	}
	var saved []byte
	for _, part := range [][]arrow.RecordBatch{days[:30], days[30:]} {
		f, err := New(shops(), write)
		must(t, err)
		if saved != nil {
			must(t, json.Unmarshal(saved, &f.Progress))
		}
		for _, batch := range written {
			must(t, f.RestoreSeries(batch))
		}
		for _, batch := range part {
			must(t, f.Add(batch, today))
		}
		must(t, f.End(today))
		saved, err = json.Marshal(f.Progress)
		must(t, err)
		f.Release()
	}
	var out output
	for _, batch := range written {
		must(t, out.write(batch))
	}
	zeros, nulls := 0, map[string]int{}
	for _, line := range out {
		values := strings.Split(line, ",")
		at, err := time.Parse(time.DateOnly, values[0])
		must(t, err)
		if values[3] == "0" {
			zeros++
		}
		for c, want := range shopValues(at.YearDay()-1, int(values[1][0]-'0'), int(values[2][0]-'0')) {
			if got := values[4+c]; got == "" {
				nulls[shopColumns[c]]++
			} else if got != want {
				t.Fatalf("%s: %s is not %s", line, shopColumns[c], want)
			}
		}
	}
	if len(out) != 60*24 || nulls["region"]+nulls["weather"] > 0 || nulls["price"] > zeros/20 || nulls["stock"] != zeros {
		t.Errorf("%d rows, %d of them 0; nulls: %v", len(out), zeros, nulls)
	}
}

func TestInputCheck(t *testing.T) {
	for share, want := range map[float64]string{1: "", 0.5: "--ignore stock or", 0.1: "--ignore price,stock or"} {
		c, err := NewInputCheck(shops(), []string{"region", "price", "stock"})
		must(t, err)
		for _, batch := range shopSales(t, share) {
			must(t, c.Add(batch, today))
		}
		if err := c.Err(); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) || !c.Changes() {
			t.Errorf("with the share %v of the rows: %v", share, err)
		}
		c.Release()
	}
}
