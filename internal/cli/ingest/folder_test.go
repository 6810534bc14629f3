package ingest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/tableload"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/file/parquet"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// lake is a folder named lake in the working directory, and a stream with the topic t.
type lake struct {
	*testing.T
	stream source.Stream
}

func newLake(t *testing.T) *lake {
	t.Chdir(t.TempDir())
	return &lake{t, mem.New(mem.Config{})}
}

func (l *lake) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

// put writes lines to a file of the lake.
func (l *lake) put(name string, lines ...string) {
	l.Helper()
	name = filepath.Join("lake", name)
	l.must(errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(strings.Join(lines, "\n")+"\n"), 0o600)))
}

// putParquet writes a file with the column v, whose values are given in JSON.
func (l *lake) putParquet(name string, of arrow.DataType, values string) {
	l.Helper()
	column, _, err := array.FromJSON(memory.DefaultAllocator, of, strings.NewReader(values))
	l.must(err)
	rec := array.NewRecordBatch(arrow.NewSchema([]arrow.Field{{Name: "v", Type: of, Nullable: column.NullN() > 0}}, nil), []arrow.Array{column}, int64(column.Len()))
	var b bytes.Buffer
	w, err := parquet.NewWriter(&b, rec.Schema())
	l.must(err)
	l.must(errors.Join(w.Write(rec), w.Close(), os.MkdirAll("lake", 0o700)))
	l.must(os.WriteFile(filepath.Join("lake", name), b.Bytes(), 0o600))
}

// produce loads the folders or files in o.Config.Files, or else the lake.
func (l *lake) produce(o Options) (*Result, error) {
	if o.Config.Files == nil {
		o.Config.Files = []string{"lake"}
	}
	table, err := input.FindTable(l.Context(), o.Config.Files...)
	if err != nil {
		return nil, err
	}
	o.Config.Topic, o.Config.Table, o.Config.Files, o.Config.Read.Parquet = "t", table.Table, nil, parquet.Open
	return appendRows(l.Context(), l.stream, &o)
}

func (l *lake) wantProduced(o Options, appended, skipped int64) {
	l.Helper()
	res, err := l.produce(o)
	l.must(err)
	if res.Rows != appended || res.Skipped != skipped {
		l.Fatalf("%d rows were appended and %d skipped, want %d and %d", res.Rows, res.Skipped, appended, skipped)
	}
}

func (l *lake) wantRefused(o Options, what string) {
	l.Helper()
	if _, err := l.produce(o); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), what) {
		l.Fatalf("got %v, want a refusal with %q", err, what)
	}
}

// appendLines appends each row as its values in JSON, with commas between them.
func appendLines(lines []string, rec arrow.RecordBatch) []string {
	for i := range int(rec.NumRows()) {
		var values []string
		for _, column := range rec.Columns() {
			values = append(values, string(rows.AppendJSONValue(nil, column, i)))
		}
		lines = append(lines, strings.Join(values, ","))
	}
	return lines
}

// stored returns the rows of the topic, one partition after the other.
func (l *lake) stored() (lines []string) {
	l.Helper()
	topic, err := l.stream.Open(l.Context(), "t")
	l.must(err)
	info, err := topic.Info(l.Context())
	l.must(err)
	for p := range info.Partitions {
		for b, err := range source.Scan(l.Context(), topic, p, tidemill.Range{First: info.First[p], Next: info.Next[p]}, 1000) {
			l.must(err)
			lines = appendLines(lines, b.Rows)
		}
	}
	return lines
}

func (l *lake) wantStored(want string) {
	l.Helper()
	if got := strings.Join(l.stored(), " "); got != want {
		l.Fatalf("the topic has\n%s, want\n%s", got, want)
	}
}

// wantTable checks that produce and the commands without a topic get the same rows from the lake.
func (l *lake) wantTable(read file.Options, want string) {
	l.Helper()
	n := int64(len(strings.Fields(want)))
	l.wantProduced(Options{Config: produce.Config{Read: read}}, n, 0)
	l.wantProduced(Options{Config: produce.Config{Read: read}}, 0, n)
	l.wantStored(want)
	read.Parquet = parquet.Open
	table, err := tableload.Read(l.Context(), tableload.Config{Files: []string{"lake"}, Read: read})
	l.must(err)
	defer table.Close()
	var lines []string
	l.must(table.Set().Scan(l.Context(), func(rec arrow.RecordBatch) error {
		lines = appendLines(lines, rec)
		return nil
	}))
	if got := strings.Join(lines, " "); got != want {
		l.Fatalf("the table has\n%s, want\n%s", got, want)
	}
}

func TestPartitionColumns(t *testing.T) {
	l := newLake(t)
	l.put("n=10/zip=01067/dt=2026-01-02/p.csv", "id", "3")
	l.put("n=2/zip=a%2Fb/dt=NULL/p.csv", "id", "1")
	l.put("n=2/zip=__HIVE_DEFAULT_PARTITION__/dt=2026-01-01/p.csv", "id", "1")
	l.put("n=11/p.csv", "id,n", "4,12")
	l.wantTable(file.Options{}, `1,2,null,"2026-01-01" 1,2,"a/b",null 3,10,"01067","2026-01-02" 4,12,null,null`)
	l.wantProduced(Options{Config: produce.Config{Files: []string{"lake/n=10"}}}, 0, 1)
	l.put("n=x/p.csv", "id", "5")
	l.wantRefused(Options{}, `"n" the value "x"`)
}

func TestDeclaredPartitionColumns(t *testing.T) {
	l := newLake(t)
	l.put("a=1/b=2/p.csv", "id", "7")
	l.wantTable(file.Options{Columns: []file.ColumnType{{Name: "a", Type: arrow.BinaryTypes.String}, {Name: "b"}}}, `7,"1"`)
}

func TestPartsGetOneSchema(t *testing.T) {
	number, text := arrow.PrimitiveTypes, arrow.BinaryTypes
	for name, c := range map[string]struct {
		first, second arrow.DataType
		a, b, want    string
	}{
		"integers, then floats": {number.Int64, number.Float64, "[1]", "[2.5, null]", "1 2.5 null"},
		"floats, then integers": {number.Float64, number.Int32, "[2.5]", "[1]", "2.5 1"},
		"narrow integers":       {number.Int8, number.Int16, "[1]", "[300]", "1 300"},
		"narrow floats":         {number.Float32, number.Float64, "[0.5]", "[0.1]", "0.5 0.1"},
		"integers and float32":  {number.Int32, number.Float32, "[16777217]", "[0.5]", "16777217 0.5"},
		"no value at first":     {text.String, number.Float64, "[null]", "[2.5]", "null 2.5"},
		"no value later":        {text.String, number.Float64, `["a"]`, "[null]", `"a" null`},
		"widths of text":        {text.String, text.LargeString, `["a"]`, `["b"]`, `"a" "b"`},
		"equal parts":           {number.Int64, number.Int64, "[1]", "[1]", "1 1"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLake(t)
			l.putParquet("1.parquet", c.first, c.a)
			l.putParquet("2.parquet", c.second, c.b)
			l.wantTable(file.Options{}, c.want)
		})
	}
	t.Run("numbers and text", func(t *testing.T) {
		l := newLake(t)
		l.putParquet("1.parquet", number.Int64, "[1]")
		l.putParquet("2.parquet", text.String, `["a"]`)
		l.wantRefused(Options{}, "v: text")
		l.wantTable(file.Options{Columns: []file.ColumnType{{Name: "v", Type: text.String}}}, `"1" "a"`)
	})
	t.Run("long ids and floats", func(t *testing.T) {
		l := newLake(t)
		l.putParquet("1.parquet", number.Int64, `["123456789012345679"]`)
		l.putParquet("2.parquet", number.Float64, "[2, null]")
		l.wantRefused(Options{}, "16 or more digits")
	})
	t.Run("units", func(t *testing.T) {
		l := newLake(t)
		l.put("1.csv", "id,weight", "1,3")
		l.put("2.csv", "id,weight", "2,1.5 kg")
		l.put("3.csv", "id,weight", "3,2500 g")
		l.wantTable(file.Options{}, "1,3 2,1.5 3,2.5")
	})
	t.Run("zones", func(t *testing.T) {
		l := newLake(t)
		l.put("1.csv", "id,ts", "1,2026-01-01 10:00:00")
		l.put("2.csv", "id,ts", "2,2026-01-01T11:00:00+09:00")
		l.wantRefused(Options{}, "offset")
	})
	t.Run("text files", func(t *testing.T) {
		l := newLake(t)
		l.put("1.csv", "id,x", "1,")
		l.put("2.csv", "x,id,more", "2.5,2,a")
		l.wantTable(file.Options{}, `1,null,null 2,2.5,"a"`)
	})
	t.Run("encodings", func(t *testing.T) {
		l := newLake(t)
		l.put("1.csv", "id,place", "1,café")
		l.put("2.csv", "id,place", "2,caf\xe9")
		l.wantRefused(Options{}, "--encoding windows-1252")
		l.wantTable(file.Options{Encoding: "windows-1252"}, `1,"café" 2,"café"`)
	})
}

// A part is recognized when other parts come before it, with an ID too, and when it was loaded before it lay in its partition.
func TestPartsAreAppendedOnce(t *testing.T) {
	for _, id := range []string{"", "x"} {
		l := newLake(t)
		o := Options{Config: produce.Config{ID: id}}
		l.putParquet("2.parquet", arrow.PrimitiveTypes.Int64, "[2, 2]")
		l.wantProduced(o, 2, 0)
		l.putParquet("1.parquet", arrow.PrimitiveTypes.Int64, "[1]")
		l.wantProduced(o, 1, 2)
		l.wantStored("2 2 1")
	}
	l := newLake(t)
	l.put("p.csv", "id", "1")
	l.wantProduced(Options{}, 1, 0)
	l.must(errors.Join(os.Mkdir("lake/k=a", 0o700), os.Rename("lake/p.csv", "lake/k=a/p.csv")))
	l.wantProduced(Options{}, 0, 1)
}

var byTime = Options{Time: "ts"}

func TestByTime(t *testing.T) {
	l := newLake(t)
	l.put("day=1/a.csv", "ts,id", "13,1", "11,2", "11,2")
	l.put("day=1/b.csv", "ts,id", "12,3", "11,4", ",5")
	l.wantProduced(byTime, 6, 0)
	l.wantStored("null,5,1 11,2,1 11,2,1 11,4,1 12,3,1 13,1,1")

	l.put("day=2/a.csv", "ts,id,note", "22,6,a", "12,7,late")
	l.wantProduced(byTime, 2, 6)
	l.wantProduced(Options{}, 0, 8) // the topic keeps its column

	l.must(os.RemoveAll("lake/day=1")) // the day is compacted, and has one more of its equal rows
	l.put("day=1/all.csv", "ts,id", ",5", "11,2", "11,2", "11,2", "11,4", "12,3", "13,1")
	l.wantProduced(byTime, 1, 8)

	l.put("day=2/a.csv", "ts,id,note", "22,6,corrected", "12,7,late")
	l.wantRefused(byTime, "1 rows have the times of rows")
	l.wantRefused(Options{Time: "tz"}, `did you mean "ts"`)
	l.wantRefused(Options{Time: "note"}, "no readable time")
}

// Another source may have the same times. If it has as many rows at each, it looks like a changed table, and needs an ID.
func TestByTimeFromSeveralSources(t *testing.T) {
	l := newLake(t)
	l.put("k=a/p.csv", "ts", "2", "1", "1")
	l.put("k=b/p.csv", "ts", "2", "1")
	l.put("k=c/p.csv", "ts", "2", "2")
	only := func(k, id string) Options {
		return Options{Time: "ts", Config: produce.Config{Files: []string{"lake/k=" + k}, ID: id}}
	}
	l.wantProduced(only("a", ""), 3, 0)
	l.wantProduced(only("b", ""), 2, 0)
	l.wantRefused(only("c", ""), "--id")
	l.wantProduced(only("c", "c"), 2, 0)
	l.wantProduced(only("c", "c"), 0, 2)
	l.wantRefused(only("a", "c"), "is not the input")
}

// failingStream lets each topic take a number of appends.
type failingStream struct {
	source.Stream
	left *atomic.Int64
}

type failingTopic struct {
	source.Topic
	left *atomic.Int64
}

func (s failingStream) Open(ctx context.Context, name string) (source.Topic, error) {
	t, err := s.Stream.Open(ctx, name)
	return failingTopic{t, s.left}, err
}

func (s failingStream) Create(ctx context.Context, name string, partitions int, schema *arrow.Schema) (source.Topic, error) {
	t, err := s.Stream.Create(ctx, name, partitions, schema)
	return failingTopic{t, s.left}, err
}

func (t failingTopic) Append(ctx context.Context, p int, rec arrow.RecordBatch, key string) (tidemill.Range, error) {
	if t.left.Add(-1) < 0 {
		return tidemill.Range{}, tidemill.ErrUnavailable
	}
	return t.Topic.Append(ctx, p, rec, key)
}

// However runs are interrupted while the lake grows, the topic ends with each row once. Rows that are not late are in order.
func TestInterruptedRuns(t *testing.T) {
	for seed := range uint64(40) {
		l, random := newLake(t), rand.New(rand.NewPCG(seed, 0))
		whole, left := l.stream, new(atomic.Int64)
		o := Options{Time: []string{"ts", ""}[seed%2], Config: produce.Config{Partitions: 1 + random.IntN(3), BatchRows: 1 + random.IntN(8)}}
		lateness := random.IntN(2) * 5
		var want []string
		for day := range 4 {
			for part := range 1 + random.IntN(3) {
				lines := []string{"ts,v"}
				for range 1 + random.IntN(20) {
					lines = append(lines, fmt.Sprintf("%d,%d", 100+10*day+random.IntN(10)-lateness, random.IntN(2)))
					want = append(want, fmt.Sprintf("%s,%d", lines[len(lines)-1], day))
				}
				l.put(fmt.Sprintf("day=%d/%d.csv", day, part), lines...)
			}
			left.Store(random.Int64N(12))
			l.stream = failingStream{whole, left}
			if _, err := l.produce(o); err != nil && !errors.Is(err, tidemill.ErrUnavailable) {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		l.stream = whole
		_, err := l.produce(o)
		l.must(err)
		got := l.stored()
		inOrder := slices.IsSortedFunc(got, func(a, b string) int { return strings.Compare(a[:3], b[:3]) })
		if o.Time != "" && o.Config.Partitions == 1 && lateness == 0 && !inOrder {
			t.Fatalf("seed %d: the rows are out of order: %v", seed, got)
		}
		slices.Sort(got)
		if !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			t.Fatalf("seed %d: the topic has %d rows, and the lake %d", seed, len(got), len(want))
		}
	}
}

// Rows that retention has deleted are not appended again.
func TestByTimeAfterRetention(t *testing.T) {
	l := newLake(t)
	l.stream = mem.New(mem.Config{MaxBytes: 16_000})
	o := Options{Time: "ts", Config: produce.Config{BatchRows: 10}}
	for day := range 10 {
		lines := []string{"ts"}
		for i := range 100 {
			lines = append(lines, fmt.Sprint(100*day+i/3))
		}
		l.put(fmt.Sprintf("%d.csv", day), lines...)
		l.wantProduced(o, 100, int64(100*day))
		topic, err := l.stream.Open(t.Context(), "t")
		l.must(err)
		if day == 0 {
			l.must(topic.Retain(t.Context(), "job", tidemill.Cut{0}))
		}
		l.must(topic.Retain(t.Context(), "job", tidemill.Cut{int64(100*day + 50)}))
	}
	if n := len(l.stored()); n == 1000 {
		t.Fatal("the topic has deleted no row")
	}
}
