package sql_test

import (
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
)

// repeated generates a text of variable size: head, open repeated n times, middle, close repeated n times, and tail. In
// open and close, § is replaced by the number of the repetition.
type repeated struct{ head, open, middle, close, tail string }

// text returns the text with count repetitions, or with as many as fit into size bytes.
func (r repeated) text(count, size int) string {
	var before, after strings.Builder
	size -= len(r.head) + len(r.middle) + len(r.tail)
	for i := range count {
		open, end := strings.ReplaceAll(r.open, "§", strconv.Itoa(i)), strings.ReplaceAll(r.close, "§", strconv.Itoa(i))
		if size -= len(open) + len(end); size < 0 {
			break
		}
		before.WriteString(open)
		after.WriteString(end)
	}
	return r.head + before.String() + r.middle + after.String() + r.tail
}

const (
	model     = "CREATE MODEL m AS SELECT y AS label, "
	jobFile   = "model: m\nstream: {topic: t}\nlabel: {column: y}\ntime: {column: ts}\narchitecture: {kind: logistic}\n"
	oneColumn = jobFile + "features: [{column: x}]\n"
	hour      = "ORDER BY ts RANGE INTERVAL '1' HOUR PRECEDING"
	unlimited = 1 << 20
)

// costly lists texts for which a naive parser needs more than linear time or memory. refused is a substring of the
// expected error, or "" if the text is accepted.
var costly = []struct {
	name string
	repeated
	count   int
	refused string
}{
	{"sum", repeated{"", "q§ + ", "x", "", ""}, 999, ""},
	{"long sum", repeated{"", "x - ", "x", "", ""}, 4999, ""},
	{"nested sum", repeated{"", "ABS(1 + ", "x", ")", ""}, 99, ""},
	{"conditions", repeated{"", "NULLIF(COALESCE(", "x > 1", " BETWEEN 0 AND 1, TRUE) IN (TRUE, FALSE), FALSE)", ""}, 98, ""},
	{"nested CASE", repeated{"", "CASE ", "x", " WHEN 1 THEN 2 WHEN 2 THEN 1 ELSE 3 END", ""}, 190, ""},
	{"wide CASE", repeated{"CASE x", " + 1", "", " WHEN § THEN 1", " END"}, 1900, ""},
	{"wrong CASE", repeated{"LOWER(", "CASE ", "x", " WHEN 1 THEN 2 WHEN 2 THEN 1 END", ")"}, 190, "takes text"},
	{"zones", repeated{"ts", " AT TIME ZONE 'UTC'", "", "", ""}, unlimited, ""},
	{"concatenation", repeated{"LENGTH(", "s || ", "s", "", ")"}, 4990, ""},
	{"other case", repeated{"", "Q999+", "x", "", ""}, 4999, ""},
	{"dotted name", repeated{"", "a.", "a", "", ""}, unlimited, "no column"},
	{"LIKE", repeated{"'", "aa", "' LIKE '%", "a", "b%'"}, unlimited, ""},
	{"LIKE with _", repeated{"'", "aaaa", "' LIKE '%", "a_", "b%'"}, unlimited, ""},

	{"statement with a sum", repeated{model, "t.x + ", "x", "", " AS a FROM t"}, 4990, ""},
	{"statement with CASE", repeated{model, "CASE ", "t.x", " WHEN 1 THEN 2 WHEN 2 THEN 1 END", " AS a FROM t"}, 190, ""},
	{"many items", repeated{model, "x+1 AS a§,", "x FROM t", "", ""}, 3000, ""},
	{"many windows", repeated{model, "COUNT(*) OVER h AS a§,", "x FROM t WINDOW h AS (" + hour + ")", "", ""}, unlimited, ""},
	{"many options", repeated{"CREATE MODEL m WITH (", "features.a§.log1p=TRUE,", "shards=1) AS SELECT y AS label", ",x AS a§", " FROM t"}, unlimited, ""},
	{"unknown options", repeated{"CREATE MODEL m WITH (", "a§=1,", "shards=1) AS SELECT y AS label, x FROM t", "", ""}, unlimited, "more than 1000 keys"},
	{"deep option", repeated{"CREATE MODEL m WITH (", "a.", "a=1) AS SELECT y AS label, x FROM t", "", ""}, unlimited, "more than 16 parts"},
	{"long key", repeated{model, "COUNT(*) OVER h AS a§,", "x FROM t WINDOW h AS (PARTITION BY x", ",x,x,x,x", " " + hour + ")"}, unlimited, "a key of"},
	{"long name of a key", repeated{model, "COUNT(*) OVER h AS a§,", "x FROM t WINDOW h AS (PARTITION BY x", "xxxxxxxx", " " + hour + ")"}, unlimited, "written out"},
	{"FROM in brackets", repeated{model + "(", "FROM ", "", "", ""}, unlimited, "missing"},
	{"dotted topic", repeated{model + "x FROM ", "a.", "a", "", ""}, unlimited, ""},
	{"unknown columns", repeated{model, "q§x+1 AS a§,", "x FROM t", "", ""}, 3000, "stopped after 100 problems"},
	{"similar names", repeated{model + "COUNT(*) OVER ", "a", " AS n FROM t WINDOW ", "b", " AS (" + hour + ")"}, unlimited, "no window"},
	{"pipe", repeated{"INSERT INTO u SELECT *", ",x+1 AS a§", " FROM t", "", ""}, 3000, ""},

	{"many columns", repeated{jobFile + "columns:\n", "- {name: a§, expr: x+1}\n", "features:\n", "- column: a§\n", ""}, unlimited, ""},
	{"many aggregates", repeated{oneColumn + "columns:\n", "- {name: a§, sum: x+ §, within: 1h}\n", "", "", ""}, unlimited, ""},
	{"many tiles", repeated{oneColumn + "columns:\n", "- {name: a§, sum: x, within: 1§s, tile: 1§s}\n", "", "", ""}, unlimited, ""},
	{"raw features", repeated{jobFile + "features:\n", "- {column: x, name: a§, standardize: false}\n", "", "", ""}, unlimited, ""},
	{"shared vocabulary", repeated{jobFile + "features:\n- {column: s, vocabulary: &v {values: [", "w§,", "w]}}\n", "- {column: s, name: a§, vocabulary: *v}\n", ""}, 100, ""},
	{"aliased list", repeated{jobFile + "features:\n- &f {cross: [", "a,", "a]}\n", "- *f\n", ""}, unlimited, "aliases expand"},
	{"aliased expression", repeated{oneColumn + "columns:\n- &c {name: a, expr: ", "x+", "x}\n", "- *c\n", ""}, 4000, "aliases expand"},
	{"shared expression", repeated{jobFile + "columns:\n- {name: a, expr: ", "x+", "x}\nfeatures:\n", "- {column: a, name: a§}\n", ""}, 4000, "too many features"},
	{"edges", repeated{jobFile + "features:\n", "- {column: x, name: a§, bucketize: {uniform: [0, 1, 100000]}}\n", "", "", ""}, unlimited, "edges together"},
	{"unknown crosses", repeated{jobFile + "features:\n", "- {column: s, name: a§}\n- cross: [b§, c§]\n", "", "", ""}, unlimited, "stopped after 100 problems"},
	{"long by", repeated{oneColumn + "columns:\n- {name: a, sum: x, within: 1h, by: [", "q§,", "x]}\n", "", ""}, unlimited, "a key of"},
	{"many keys", repeated{jobFile, "a§: 1\n", "", "", ""}, unlimited, "more than 1000 keys"},
	{"many keys in braces", repeated{jobFile + "train: {\n", "a§: 1\n", "}", "", ""}, unlimited, "more than 1000 keys"},
	{"unknown keys", repeated{jobFile + "train: {", "a§: 1, ", "}", "", ""}, unlimited, "stopped after 100 problems"},
	{"long path", repeated{jobFile, "aa", ": [", "1,", "1]"}, unlimited, "more than 512 bytes"},
	{"empty items", repeated{jobFile + "ignore:\n", "-\n", "", "", ""}, unlimited, "no value"},
	{"empty keys", repeated{jobFile + "train: {", "a§, ", "}", "", ""}, unlimited, "no value"},
	{"documents", repeated{jobFile, "---\na\n", "", "", ""}, unlimited, "document"},
}

// wideRows returns n rows of a topic with a thousand columns.
func wideRows(n int) arrow.RecordBatch {
	fields := []arrow.Field{
		{Name: "s", Type: arrow.BinaryTypes.String}, {Name: "ts", Type: &arrow.TimestampType{Unit: arrow.Millisecond}},
		{Name: "x", Type: arrow.PrimitiveTypes.Float64}, {Name: "y", Type: arrow.PrimitiveTypes.Int64},
	}
	for i := range 1000 {
		fields = append(fields, arrow.Field{Name: fmt.Sprint("q", i), Type: arrow.PrimitiveTypes.Int64})
	}
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(fields, nil))
	for _, column := range b.Fields() {
		for i := range n {
			if err := column.AppendValueFromString(strconv.Itoa(i % 2)); err != nil {
				panic(err)
			}
		}
	}
	return b.NewRecordBatch()
}

// compute reads text as an expression, prints it, and computes it for rows.
func compute(text string, rows arrow.RecordBatch) error {
	n, err := expr.Parse(text)
	if err != nil {
		return err
	}
	_, _ = n.String(), n.Columns()
	p, err := expr.Compile(n, rows.Schema(), tidemill.Former{}, "")
	if err == nil {
		_, _, err = p.NewEvaluator().Column(rows)
	}
	return err
}

// submit checks a job file as a node does before training, and evaluates the job's columns for rows.
func submit(yaml []byte, rows arrow.RecordBatch, pipe bool) error {
	doc, err := spec.Parse(yaml, "job")
	if err != nil {
		return err
	}
	if !pipe && !doc.Open() {
		if err := doc.Check(rows.Schema()); err != nil {
			return err
		}
		if _, err := feature.Compile(doc.Spec, windowed.ExtendSchema(doc.Spec, rows.Schema())); err != nil {
			return err
		}
	}
	if _, err := windowed.Compile(doc.Spec, rows.Schema(), doc.Place); err != nil {
		return err
	}
	columns, err := doc.Columns(rows.Schema())
	if err == nil {
		_, err = columns.NewMaker().View(rows)
	}
	return err
}

// readAny processes text as a statement, a job file or an expression, depending on how it begins.
func readAny(text string, rows arrow.RecordBatch) error {
	switch data := []byte(text); {
	case sql.IsInsert(data):
		p, err := sql.TranslatePipe(data, "job")
		if err != nil {
			return err
		}
		return p.RemapErrorPositions(submit(p.YAML, rows, true))
	case sql.LooksLikeStatement(data):
		t, err := sql.Translate(data, "job")
		if err != nil {
			return err
		}
		return t.RemapErrorPositions(submit(t.YAML, rows, false))
	case isJobFile(text):
		return submit(data, rows, false)
	}
	return compute(text, rows)
}

func isJobFile(text string) bool { return strings.HasPrefix(text, "model:") }

// measure returns the bytes that f allocates, which bound its peak memory, and the processor time that it takes. Neither depends
// much on the load of the machine.
func measure(t testing.TB, f func()) (bytes int64, cpu time.Duration) {
	now := func() (int64, time.Duration) {
		var m runtime.MemStats
		var u syscall.Rusage
		runtime.ReadMemStats(&m)
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			t.Fatal(err)
		}
		return int64(m.TotalAlloc), time.Duration(u.Utime.Nano())
	}
	bytesBefore, cpuBefore := now()
	f()
	bytes, cpu = now()
	return bytes - bytesBefore, cpu - cpuBefore
}

// bounded processes text, and fails the test if the cost exceeds a fixed budget plus a budget per byte.
func bounded(t *testing.T, text string, rows arrow.RecordBatch) (err error) {
	t.Helper()
	bytes, cpu := measure(t, func() { err = readAny(text, rows) })
	t.Logf("%d bytes of text: %d MiB, %v", len(text), bytes>>20, cpu)
	if most := 32<<20 + 4000*int64(len(text)); bytes > most {
		t.Errorf("%d bytes were allocated, more than %d", bytes, most)
	}
	if most := time.Second + 50*time.Microsecond*time.Duration(len(text)); cpu > most {
		t.Errorf("it took %v of processor time, more than %v", cpu, most)
	}
	return err
}

// Texts at the limits of their size are accepted or refused at a cost that is linear in their length.
func TestCostIsLinear(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it parses dozens of texts of the largest size")
	rows := wideRows(2)
	for _, c := range costly {
		t.Run(c.name, func(t *testing.T) {
			size := 1 << 16
			if isJobFile(c.head) {
				size = testrun.Size(1<<17, spec.MaxBytes)
			}
			err := bounded(t, c.text(c.count, size), rows)
			if (err == nil) != (c.refused == "") || err != nil && !strings.Contains(err.Error(), c.refused) {
				t.Errorf("got %.300v, want %q", err, c.refused)
			}
		})
	}
}

// The working memory of expressions does not grow with the product of their size and the number of rows.
func TestManyRowsTakeLittleMemory(t *testing.T) {
	rows := wideRows(1024)
	sum := repeated{"", "x + ", "x", "", ""}
	for _, text := range []string{
		sum.text(4999, unlimited),
		repeated{oneColumn + "columns:\n", "- {name: a§, expr: " + sum.text(50, unlimited) + "}\n", "", "", ""}.text(200, unlimited),
	} {
		var err error
		few, _ := measure(t, func() { err = readAny(text, rows.NewSlice(0, 1)) })
		many, _ := measure(t, func() { err = readAny(text, rows) })
		if err != nil || many-few > 16<<20 {
			t.Errorf("%.20s…: %d bytes for one row, %d for %d rows: %v", text, few, many, rows.NumRows(), err)
		}
	}
}

// FuzzCost checks the time and the memory that expressions, statements and job files take for each byte. The fuzzer varies short
// pieces, which are repeated to a text of up to 64 KiB.
func FuzzCost(f *testing.F) {
	for _, c := range costly {
		f.Add(c.head, c.open, c.middle, c.close, c.tail, uint16(min(c.count, 150)))
	}
	rows := wideRows(2)
	f.Fuzz(func(t *testing.T, head, open, middle, end, tail string, count uint16) {
		// ignore the error, because most fuzzed texts are invalid
		_ = bounded(t, repeated{head, open, middle, end, tail}.text(int(count), 1<<16), rows)
	})
}
