package drift

import (
	"compress/gzip"
	"encoding/csv"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// A table holds test columns of numbers or texts. NaN is a missing number.
type table struct {
	names   []string
	numbers [][]float64
	texts   map[int][]string
}

func (t *table) rows() int { return len(t.numbers[0]) }

// feed passes all rows to a Watch in batches. The last column is the label.
func (t *table) feed(w *Watch, losses []float32) (raised []Alarm) {
	n := len(t.names)
	for from := 0; from < t.rows(); from += 256 {
		to := min(from+256, t.rows())
		fields, cols := make([]arrow.Field, n), make([]arrow.Array, n)
		for c := range n {
			if t.texts[c] != nil {
				b := array.NewStringBuilder(memory.DefaultAllocator)
				b.AppendValues(t.texts[c][from:to], nil)
				cols[c] = b.NewArray()
			} else {
				b := array.NewFloat64Builder(memory.DefaultAllocator)
				for _, x := range t.numbers[c][from:to] {
					if x != x {
						b.AppendNull()
					} else {
						b.Append(x)
					}
				}
				cols[c] = b.NewArray()
			}
			fields[c] = arrow.Field{Name: t.names[c], Type: cols[c].DataType(), Nullable: true}
		}
		var l []float32
		if losses != nil {
			l = losses[from:to]
		}
		raised = append(raised, w.Add(array.NewRecordBatch(arrow.NewSchema(fields, nil), cols, int64(to-from)), l)...)
	}
	return raised
}

// made returns a synthetic table of independent rows with typical kinds of columns.
func made(n int, r *rand.Rand) *table {
	t := &table{names: []string{"normal", "price", "rare", "count", "gaps", "id", "town", "customer", "y"}, texts: map[int][]string{}}
	t.numbers = make([][]float64, len(t.names))
	for c := range t.names {
		t.numbers[c] = make([]float64, n)
	}
	t.texts[6], t.texts[7] = make([]string, n), make([]string, n)
	for i := range n {
		t.numbers[0][i] = r.NormFloat64()
		t.numbers[1][i] = math.Exp(2 * r.NormFloat64())
		if r.Float64() < 0.003 {
			t.numbers[2][i] = 1
		}
		t.numbers[3][i] = float64(r.IntN(7) * r.IntN(7))
		t.numbers[4][i] = r.Float64()
		if r.Float64() < 0.3 {
			t.numbers[4][i] = math.NaN()
		}
		t.numbers[5][i] = float64(i)
		t.texts[6][i] = []string{"Oslo", "Lima", "Gent", "Riga", "Kyoto"}[min(r.IntN(5), r.IntN(5))]
		t.texts[7][i] = fmt.Sprintf("c%05d", r.IntN(20000))
		if r.Float64() < 0.2 {
			t.numbers[8][i] = 1
		}
	}
	return t
}

// Nine columns and a loss raise no alarm on 200,000 rows without drift, or on a million in a long test run.
func TestNothingChanges(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 1))
	for range testrun.Size(1, 5) {
		data := made(200_000, r)
		losses := make([]float32, data.rows())
		for i := range losses {
			losses[i] = float32(r.ExpFloat64())
		}
		w := New(data.names[:8], "y", 1)
		if raised := data.feed(w, losses); len(raised) > 0 || len(w.Alarms()) > 0 {
			t.Errorf("alarms %+v", raised)
		}
	}
}

// breaks holds the faults that the tests inject into columns, by name.
var breaks = map[string]func(x float64, r *rand.Rand) float64{
	"gone":         func(float64, *rand.Rand) float64 { return math.NaN() },
	"half of them": func(x float64, r *rand.Rand) float64 { return []float64{x, math.NaN()}[r.IntN(2)] },
	"always 0":     func(float64, *rand.Rand) float64 { return 0 },
	"in cents":     func(x float64, _ *rand.Rand) float64 { return 100 * x },
}

// A broken column raises an alarm within 1,000 rows, and no other column does.
func TestBreaksAreFound(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 2))
	for name, f := range breaks {
		for _, column := range []int{0, 1, 4} {
			at := 3000 + r.IntN(20_000)
			data := made(at+1000, r)
			for i := at; i < data.rows(); i++ {
				data.numbers[column][i] = f(data.numbers[column][i], r)
			}
			raised := data.feed(New(data.names[:8], "y", 1), nil)
			if len(raised) != 1 || raised[0].Column != data.names[column] || raised[0].Row <= int64(at) {
				t.Errorf("%s, %s from row %d on: %+v", data.names[column], name, at, raised)
				continue
			}
			t.Logf("%4d rows: %s", raised[0].Row-int64(at), raised[0].What)
		}
	}
	at := 12_345
	data := made(at+1000, r)
	for i := at; i < data.rows(); i++ {
		data.texts[6][i], data.texts[7][i] = "oslo", "CUST-"+data.texts[7][i]
	}
	raised := data.feed(New(data.names[:8], "y", 1), nil)
	if len(raised) != 2 {
		t.Errorf("texts that change: %+v", raised)
	}
	for _, a := range raised {
		t.Logf("%4d rows: %s", a.Row-int64(at), a.What)
	}
}

// A loss that doubles raises an alarm, and a loss that halves does not. The alarm ends once the new level has become
// normal.
func TestLoss(t *testing.T) {
	for factor, want := range map[float32]int{2: 1, 0.5: 0} {
		r := rand.New(rand.NewPCG(1, 3))
		data := made(60_000, r)
		losses := make([]float32, data.rows())
		for i := range losses {
			losses[i] = float32(r.ExpFloat64())
			if i >= 40_000 {
				losses[i] *= factor
			}
		}
		w := New(data.names[:8], "y", 1)
		raised := data.feed(w, losses)
		if len(raised) != want || want > 0 && (raised[0].Kind != Loss || raised[0].Row > 45_000) {
			t.Errorf("times %v: %+v", factor, raised)
		}
		if len(w.Alarms()) > 0 {
			t.Errorf("alarms that stand after 20,000 rows: %+v", w.Alarms())
		}
	}
}

// elec2 loads the electricity market data of New South Wales, which has natural drift.
func elec2(t *testing.T) *table {
	t.Helper()
	f, err := os.Open("../../../examples/power/elec2.csv.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	in := csv.NewReader(z)
	names, err := in.Read()
	if err != nil {
		t.Fatal(err)
	}
	data := &table{names: names, numbers: make([][]float64, len(names))}
	for {
		cells, err := in.Read()
		if err == io.EOF {
			return data
		}
		if err != nil {
			t.Fatal(err)
		}
		for c, cell := range cells {
			x, err := strconv.ParseFloat(cell, 64)
			if err != nil {
				t.Fatal(err)
			}
			data.numbers[c] = append(data.numbers[c], x)
		}
	}
}

// The known change in Elec2 raises an alarm: the neighbouring state's columns were constant until the markets were
// joined at row 17,424. Apart from that, prices jump now and then.
func TestElec2(t *testing.T) {
	data := elec2(t)
	last := len(data.names) - 1
	raised := data.feed(New(data.names[:last], data.names[last], 1), nil)
	joined := 0
	for _, a := range raised {
		t.Logf("by itself, row %d: %s", a.Row, a.What)
		if a.Row > 17_424 && a.Row < 18_424 {
			joined++
		}
	}
	if joined != 3 || len(raised) > 5 {
		t.Errorf("%d alarms, %d where the states were joined", len(raised), joined)
	}
	r := rand.New(rand.NewPCG(1, 4))
	for _, name := range slices.Sorted(maps.Keys(breaks)) {
		f := breaks[name]
		for c, column := range data.names[:last] {
			found, tried, slowest := 0, 0, int64(0)
			for at := 6037; at < 44_000; at += 3777 {
				numbers := append([]float64(nil), data.numbers[c][:at+1000]...)
				for i := at; i < at+1000; i++ {
					numbers[i] = f(numbers[i], r)
				}
				one := &table{names: []string{column, "y"}, numbers: [][]float64{numbers, data.numbers[last][:at+1000]}}
				tried++
				for _, a := range one.feed(New([]string{column}, "y", 1), nil) {
					if a.Column == column && a.Row > int64(at) {
						found++
						slowest = max(slowest, a.Row-int64(at))
						break
					}
				}
			}
			t.Logf("%s, %s: %d of %d found, within %d rows", column, name, found, tried, slowest)
			if found < tried-1 { // one fault may be missed, because it is injected while the column is being relearned
				t.Errorf("%s, %s: %d of %d found", column, name, found, tried)
			}
		}
	}
}

func BenchmarkWatch(b *testing.B) {
	data := made(100_000, rand.New(rand.NewPCG(1, 1)))
	for b.Loop() {
		data.feed(New(data.names[:8], "y", 1), nil)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*data.rows()*len(data.names)), "ns/value")
}

// Partitions may have different rows, as in a topic that is keyed by country. Reading them in turn, in any order,
// raises no alarm.
func TestPartitionsByTurns(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 5))
	for range 5 {
		data := &table{names: []string{"country", "income", "y"}, texts: map[int][]string{}, numbers: make([][]float64, 3)}
		for len(data.numbers[0]) < 200_000 {
			p := r.IntN(4)
			for range 1 + r.IntN(512) {
				data.texts[0] = append(data.texts[0], []string{"BE", "NO", "LV", "JP"}[p])
				data.numbers[0] = append(data.numbers[0], 0)
				data.numbers[1] = append(data.numbers[1], math.Exp(float64(p)+r.NormFloat64()))
				data.numbers[2] = append(data.numbers[2], float64(r.IntN(2)))
			}
		}
		if raised := data.feed(New(data.names[:2], "y", 4), nil); len(raised) > 1 {
			t.Errorf("alarms %+v", raised)
		}
	}
}

// A lasting change in one partition raises one alarm. The turns of the other partitions do not count as its end, but a
// later incident raises an alarm again.
func TestChangeInOnePartition(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 8))
	const turn, begin, end, again = 512, 30_000, 90_000, 120_000
	for _, partitions := range []int{2, 4, 8} {
		data := made(again+10_000, r)
		for row := begin; row < data.rows(); row++ {
			if row/turn%partitions == 0 && (row < end || row >= again) {
				data.numbers[0][row] = math.NaN()
			}
		}
		raised := data.feed(New([]string{"normal"}, "", partitions), nil)
		if len(raised) != 2 || raised[0].Row < begin || raised[0].Row > end || raised[1].Row < again {
			t.Errorf("%d partitions: %d alarms, want 2: %+v", partitions, len(raised), raised[:min(3, len(raised))])
		}
	}
}

// An incident raises one alarm each time, whatever its length, and its end raises none.
func TestIncidentsAlarmEachTime(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 6))
	lengths := testrun.SlowSize(t, []int{1000}, []int{1000, 2000, 5000})
	incidents := map[string]func(data *table, row int){
		"shifted":   func(data *table, row int) { data.numbers[0][row] += 2 },
		"respelled": func(data *table, row int) { data.texts[6][row] = strings.ToLower(data.texts[6][row]) },
	}
	for name, f := range breaks {
		incidents[name] = func(data *table, row int) { data.numbers[0][row] = f(data.numbers[0][row], r) }
	}
	for _, name := range slices.Sorted(maps.Keys(incidents)) {
		for _, length := range lengths {
			first, period := 6000+r.IntN(1000), 6*length+3000+r.IntN(1000)
			data := made(first+4*period, r)
			data.numbers[0][4000] = 1e12 // a single outlier must not hide later incidents
			for row := first; row < data.rows(); row++ {
				if (row-first)%period < length {
					incidents[name](data, row)
				}
			}
			raised := data.feed(New([]string{"normal", "town"}, "", 1), nil)
			right := len(raised) == 4
			for i, a := range raised {
				after := int(a.Row) - first - i*period
				right = right && after > 0 && after <= 1000
			}
			if !right {
				t.Errorf("%s for %d rows, every %d from %d on: %+v", name, length, period, first, raised)
			}
		}
	}
}

// A seasonal pattern raises alarms only in its first cycle, a lasting change raises one, and a new date raises none.
func TestRoutineChanges(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 7))
	for _, day := range []int{4000, 9000, 30_000} {
		data := made(10*day, r)
		for row := range data.rows() {
			data.numbers[2][row] = 0
			if row%day > day*2/3 { // the last third of each day is the night
				data.numbers[0][row] += 1.5
				data.numbers[2][row] = 1
			}
			if row > 5*day {
				data.numbers[4][row] *= 100
			}
			data.texts[7][row] = fmt.Sprintf("2026-01-%02d", 1+row/day)
		}
		alarms := map[string]int{}
		for _, a := range data.feed(New(data.names[:8], "y", 1), nil) {
			alarms[a.Column]++
		}
		if alarms["normal"] > 1 || alarms["rare"] > 1 || alarms["gaps"] != 1 || alarms["customer"] > 0 {
			t.Errorf("days of %d rows: alarms by column %v", day, alarms)
		}
	}
}

// Ids that count up raise no alarm when they gain a digit, even if each has several rows.
func TestSerialIDs(t *testing.T) {
	for _, format := range []string{"%d", "o%d", "2026/%d/EU"} {
		for _, rowsEach := range []int{1, 3} {
			const rows = 40_000
			data := &table{names: []string{"order", "y"}, numbers: [][]float64{make([]float64, rows), make([]float64, rows)}, texts: map[int][]string{}}
			for i := range rows {
				data.texts[0] = append(data.texts[0], fmt.Sprintf(format, 1000+i/rowsEach))
			}
			if raised := data.feed(New(data.names[:1], "y", 1), nil); len(raised) > 0 {
				t.Errorf("ids like %s with %d rows each: %+v", format, rowsEach, raised)
			}
		}
	}
}

// A column that raises two alarms in one batch keeps only the second.
func TestOneActiveAlarmPerColumn(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 7))
	b := array.NewFloat64Builder(memory.DefaultAllocator)
	for row := range 17_000 {
		switch {
		case row >= 16_000:
			b.AppendNull()
		case row >= 6000 && row < 7000:
			b.Append(r.NormFloat64() + 5)
		default:
			b.Append(r.NormFloat64())
		}
	}
	column := b.NewArray()
	schema := arrow.NewSchema([]arrow.Field{{Name: "x", Type: column.DataType(), Nullable: true}}, nil)
	w := New([]string{"x"}, "", 1)
	raised := w.Add(array.NewRecordBatch(schema, []arrow.Array{column}, int64(column.Len())), nil)
	if active := w.Alarms(); len(raised) != 2 || len(active) != 1 || active[0].Kind != Missing {
		t.Errorf("raised %+v, active %+v", raised, active)
	}
}
