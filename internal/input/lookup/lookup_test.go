package lookup

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/join"
)

var (
	millis      = &arrow.TimestampType{Unit: arrow.Millisecond, TimeZone: "UTC"}
	tableSchema = schemaOf("id", arrow.PrimitiveTypes.Int64, "at", millis, "v", arrow.PrimitiveTypes.Int64, DeletedColumn, arrow.FixedWidthTypes.Boolean)
	eventSchema = schemaOf("who", arrow.BinaryTypes.String, "ts", millis)
)

// schemaOf returns the schema for pairs of a name and a type.
func schemaOf(pairs ...any) *arrow.Schema {
	var fields []arrow.Field
	for pair := range slices.Chunk(pairs, 2) {
		fields = append(fields, arrow.Field{Name: pair[0].(string), Type: pair[1].(arrow.DataType), Nullable: true})
	}
	return arrow.NewSchema(fields, nil)
}

func batchOf(t testing.TB, schema *arrow.Schema, objects ...string) arrow.RecordBatch {
	t.Helper()
	b, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader("["+strings.Join(objects, ",")+"]"))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// change is a row of a generated table. Its value is its position in the log.
type change struct {
	key, time, arrival int64
	partition          int
	deleted            bool
}

// randomLog returns the rows of a table in which one key has half of them, and some are late.
func randomLog(r *rand.Rand, n int) []change {
	log := make([]change, n)
	for i := range log {
		c := change{key: int64(r.IntN(2) * r.IntN(30)), time: int64(i / 3), arrival: int64(i), partition: r.IntN(3), deleted: r.IntN(10) == 0}
		if r.IntN(5) == 0 {
			c.time = int64(r.IntN(n / 3))
		}
		if i < n/4 {
			c.arrival = math.MinInt64
		}
		log[i] = c
	}
	return log
}

// addLog adds the partitions of a log in pieces, at random speeds. It calls between after each piece.
func addLog(t *testing.T, r *rand.Rand, table *Table, log []change, arrivals bool, between func()) {
	for next := [3]int{}; slices.Min(next[:]) < len(log); between() {
		o := Origin{Partition: r.IntN(3), Following: r.Int64N(2 * maxHistoryRows)}
		var objects []string
		for i, most := &next[o.Partition], 1+r.IntN(90); *i < len(log) && len(objects) < most; *i++ {
			if c := log[*i]; c.partition == o.Partition {
				objects = append(objects, fmt.Sprintf(`{"id": %d, "at": %d, "v": %d, "__deleted": %v}`, c.key, c.time, *i, c.deleted))
				o.Stamps, o.Arrivals = append(o.Stamps, int64(*i)), append(o.Arrivals, c.arrival)
			}
		}
		if !arrivals {
			o.Arrivals = nil
		}
		if err := table.Add(batchOf(t, tableSchema, objects...), o); err != nil {
			t.Fatal(err)
		}
	}
}

// byLoop applies the rule to the whole log, and returns the value as text.
func byLoop(l *tidemill.Lookup, log []change, e change) string {
	var matches []int
	for i, c := range log {
		newest := e.time - l.Back.Milliseconds()
		inRange := l.Time == "" || c.time <= newest && (l.Aggregate == nil || c.time >= newest-l.Aggregate.Within.Milliseconds())
		if c.key == e.key && c.arrival <= e.arrival && inRange && (l.Aggregate == nil || !c.deleted) {
			matches = append(matches, i)
		}
	}
	slices.SortStableFunc(matches, func(a, b int) int { return int(log[a].time-log[b].time) * len(l.Time) })
	sum, function := 0, join.Last
	for _, i := range matches {
		sum += i
	}
	if l.Aggregate != nil {
		function = join.Function(l.Aggregate.Function)
	}
	switch n := len(matches); {
	case function == join.Count:
		return fmt.Sprint(n)
	case function == join.Exists:
		return fmt.Sprint(n == 0)
	case n == 0 || log[matches[n-1]].deleted:
		return array.NullValueStr
	}
	return fmt.Sprint(map[join.Function]float64{
		join.Sum: float64(sum), join.Mean: float64(sum) / float64(len(matches)), join.Min: float64(slices.Min(matches)), join.Max: float64(slices.Max(matches)),
		join.First: float64(matches[0]), join.Last: float64(matches[len(matches)-1]),
		join.Since: float64(e.time-log[matches[len(matches)-1]].time) / 1000,
	}[function])
}

func randomLookup(r *rand.Rand) tidemill.Lookup {
	l := tidemill.Lookup{Name: "t", Topic: "t", Keys: []string{"id"}, By: []string{"who"}, Time: "at", At: "ts", Back: time.Duration(r.IntN(3)) * time.Millisecond}
	switch r.IntN(5) {
	case 0:
		l.Time, l.At, l.Back = "", "", 0
	case 1, 2:
		functions := []join.Function{join.Exists, join.Count, join.Sum, join.Mean, join.Min, join.Max, join.First, join.Last, join.Since}
		l.Aggregate = &tidemill.LookupAggregate{Within: time.Duration(1+r.IntN(200)) * time.Millisecond, Function: string(functions[r.IntN(9)]), Negate: true, Value: "v", Where: "NOT __deleted"}
		if r.IntN(4) == 0 {
			l.Time, l.At, l.Back = "", "", 0
			l.Aggregate.Within, l.Aggregate.Function = 0, string(functions[r.IntN(6)])
		}
	}
	l = must(Resolve(l, eventSchema, tableSchema))
	needed, _ := Needed([]tidemill.Lookup{l}, []string{"t", "t.v"})
	return needed[0]
}

func copyByCheckpoint(from *Table, def Definition) (*Table, error) {
	var file bytes.Buffer
	if err := from.Snapshot(Position{}).Write(&file); err != nil {
		return nil, err
	}
	to := must(NewTable(def, tableSchema))
	return to, must(ReadCheckpoint(&file)).Fill(to, func() error { return nil })
}

// A table gives the values of a plain loop, in whatever order its partitions are read, and after a checkpoint with more columns. After
// pruning, it gives them or reports a gap, and has no gap above the floor.
func TestTableAgreesWithALoop(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 98))
	const rows = 1200
	gaps := 0
	for range testrun.Size(60, 2000) {
		log, l, arrivals := randomLog(r, rows), randomLookup(r), r.IntN(2) == 0
		def := DefinitionOf(&l)
		wide := def
		if l.Aggregate == nil {
			wide.Columns = []string{"at", "id", "v"}
		}
		table, floor := must(NewTable(wide, tableSchema)), Floor{Time: int64(r.IntN(rows / 3)), Arrival: int64(r.IntN(rows))}
		budget := int64(r.IntN(rows * 60))
		addLog(t, r, table, log, arrivals, func() { table.pruneTo(floor, budget) })
		before := table.Stats()
		table = must(copyByCheckpoint(table, def))
		if now := table.Stats(); now.Keys != before.Keys || now.Rows > before.Rows || before.HistoryBytes < 0 {
			t.Fatalf("the table had %+v, and its copy has %+v", before, now)
		}

		var events []change
		var objects []string
		e := Events{}
		for range 150 {
			c := change{key: int64(r.IntN(2) * r.IntN(33)), time: int64(r.IntN(rows/3+9) - 3), arrival: math.MaxInt64}
			if arrivals {
				c.arrival = int64(r.IntN(rows))
			}
			events, e.Arrivals = append(events, c), append(e.Arrivals, c.arrival)
			objects = append(objects, fmt.Sprintf(`{"who": "%d", "ts": %d}`, c.key, c.time))
		}
		e.Rows = batchOf(t, eventSchema, objects...)
		joined, missing, err := NewJoiner([]tidemill.Lookup{l}, eventSchema).Join([]*Table{table}, e)
		if err != nil {
			t.Fatal(err)
		}
		gaps += len(missing)
		for i, c := range events {
			isGap := slices.ContainsFunc(missing, func(g Gap) bool { return g.Row == i })
			if isGap && c.time >= floor.Time && c.arrival >= floor.Arrival {
				t.Fatalf("%+v: event %+v is above the floor %+v, and its history was dropped", l, c, floor)
			}
			if got, want := joined.Column(2).ValueStr(i), byLoop(&l, log, c); got != want && !isGap {
				t.Fatalf("%+v %+v: event %+v gets %s, want %s", l, l.Aggregate, c, got, want)
			}
		}
	}
	if gaps == 0 {
		t.Error("no history was dropped")
	}
}

// The memory of a table follows its keys, and not the number of updates.
func TestHistoryIsBounded(t *testing.T) {
	const keys, budget = 500, 20_000
	table := must(NewTable(Definition{Keys: []string{"id"}, Time: "at", Columns: []string{"v"}}, tableSchema))
	for round := range 40 {
		var objects []string
		for key := range keys {
			objects = append(objects, fmt.Sprintf(`{"id": %d, "at": %d, "v": 1}`, key, round*keys+key))
		}
		if err := table.Add(batchOf(t, tableSchema, objects...), Origin{}); err != nil {
			t.Fatal(err)
		}
		table.pruneTo(Floor{math.MaxInt64, math.MaxInt64}, budget)
		if s := table.Stats(); s.Keys != keys || s.HistoryBytes > budget || round > 0 && s.HistoryBytes < budget/2 {
			t.Fatalf("round %d leaves %+v", round, s)
		}
	}
}

func TestEqualKeys(t *testing.T) {
	hash := func(typ arrow.DataType, value string) uint64 {
		return HashKeys(batchOf(t, schemaOf("k", typ), `{"k": `+value+`}`).Columns(), 1)[0]
	}
	want := hash(arrow.PrimitiveTypes.Int64, "42")
	for typ, value := range map[arrow.DataType]string{
		arrow.PrimitiveTypes.Uint8: "42", arrow.PrimitiveTypes.Float32: "42.0", arrow.PrimitiveTypes.Float64: "42.0", arrow.BinaryTypes.LargeString: `"42"`,
	} {
		if hash(typ, value) != want {
			t.Errorf("%s as %s differs from 42", value, typ)
		}
	}
	text := arrow.BinaryTypes.String
	if hash(text, `"042"`) == want || hash(text, `""`) != NoKey || hash(text, "null") != NoKey {
		t.Error("'042' equals 42, or a missing value is a key")
	}
	if hash(arrow.FixedWidthTypes.Date32, `"2025-03-01"`) != hash(millis, `"2025-03-01T00:00:00Z"`) {
		t.Error("a date differs from its midnight")
	}
	pairs := HashKeys(batchOf(t, schemaOf("a", text, "b", text), `{"a": "1", "b": "23"}`, `{"a": "12", "b": "3"}`, `{"b": "3"}`).Columns(), 3)
	if pairs[0] == pairs[1] || pairs[2] != NoKey {
		t.Errorf("the keys of two columns are %v", pairs)
	}
}

func allTypesBatch(t testing.TB) arrow.RecordBatch {
	whole, text := arrow.PrimitiveTypes.Int16, arrow.BinaryTypes.String
	schema := schemaOf("i", whole, "f", arrow.PrimitiveTypes.Float64, "b", arrow.FixedWidthTypes.Boolean, "s", text, "l", arrow.BinaryTypes.LargeString, "t", millis,
		"list", arrow.ListOf(text), "large", arrow.LargeListOf(whole), "fixed", arrow.FixedSizeListOf(2, arrow.PrimitiveTypes.Float32),
		"struct", arrow.StructOf(schemaOf("a", whole, "b", arrow.ListOf(whole)).Fields()...))
	return batchOf(t, schema, `{"i": 7}`, `{}`,
		`{"i": -256, "f": 0.1, "b": true, "s": "`+strings.Repeat("é", 200)+`", "l": "x", "t": 5, "list": ["a", null, ""], "large": [0, 256], "fixed": [1, 0], "struct": {"a": 1, "b": [2]}}`,
		`{"i": 0, "f": 0, "b": false, "s": "", "list": [], "fixed": [0, 2], "struct": {}}`)
}

func TestValuesOfAllTypesSurvive(t *testing.T) {
	batch := allTypesBatch(t).NewSlice(1, 4)
	encoded := make([]string, batch.NumRows())
	for _, c := range batch.Columns() {
		for i := range encoded {
			encoded[i] += string(appendValue(nil, c, i))
		}
	}
	for _, want := range batch.Columns() {
		if got := takeColumn(want.DataType(), encoded); !array.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}

// A frame with a right checksum and any contents is refused, or gives a table that can be read.
func FuzzCheckpointFrame(f *testing.F) {
	batch := allTypesBatch(f)
	def := Definition{Keys: []string{"i"}}
	for _, field := range batch.Schema().Fields() {
		def.Columns = append(def.Columns, field.Name)
	}
	table := must(NewTable(def, batch.Schema()))
	var file bytes.Buffer
	if table.Add(batch, Origin{}) != nil || table.Snapshot(Position{}).Write(&file) != nil {
		f.Fatal("no checkpoint was written")
	}
	r := must(ReadCheckpoint(bytes.NewReader(file.Bytes())))
	if err := r.next(); err != nil {
		f.Fatal(err)
	}
	f.Add(r.frame)
	f.Add(file.Bytes())
	f.Fuzz(func(_ *testing.T, data []byte) {
		table := must(NewTable(def, batch.Schema()))
		if r, err := ReadCheckpoint(bytes.NewReader(data)); err == nil {
			_ = r.Fill(table, func() error { return nil })
		}
		_, _ = table.restoreFrame(string(data), slices.Repeat([]bool{true}, len(def.Columns)))
		for _, r := range table.Snapshot(Position{}).rows {
			values := []string{r.values()}
			for _, field := range table.fields {
				takeColumn(field.Type, values).ValueStr(0)
			}
		}
	})
}
