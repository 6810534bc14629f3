package produce

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// storeInputs appends inputs to a new topic, as files or as requests. It returns the topic's rows as JSON without quotes, followed by
// the first error. An input is JSON if it begins with a brace, Arrow if it is not text, and otherwise CSV.
func storeInputs(t *testing.T, asRequests bool, inputs ...string) string {
	t.Helper()
	s := mem.New(mem.Config{})
	defer s.Close()
	var refusal error
	for i := 0; i < len(inputs) && refusal == nil; i++ {
		cfg := Config{Topic: "t", Read: file.Options{Format: file.CSV, Encoding: "utf-8", Header: true}}
		switch inputs[i][0] {
		case '{':
			cfg.Read = file.Options{Format: file.JSONL, Encoding: "utf-8"}
		case 0xFF:
			cfg.Read = file.Options{Format: file.Arrow}
		}
		if asRequests {
			_, refusal = Append(t.Context(), s, cfg, Request{Body: []byte(inputs[i])})
		} else {
			cfg.Files = []string{write(t, "input", inputs[i])}
			_, refusal = Run(t.Context(), s, cfg)
		}
	}
	topic, err := s.Open(t.Context(), "t")
	if err != nil {
		return fmt.Sprint(refusal)
	}
	defer topic.Close()
	info, err := topic.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var out []byte
	for b, err := range source.Scan(t.Context(), topic, 0, tidemill.Range{Next: info.Next[0]}, math.MaxInt) {
		if err != nil {
			t.Fatal(err)
		}
		for i := range int(b.Rows.NumRows()) {
			out = rows.AppendJSON(out, b.Rows, i)
		}
	}
	return fmt.Sprintf("%s %v", bytes.ReplaceAll(out, []byte(`"`), nil), refusal)
}

func TestTextIsStoredAsWhatItMeans(t *testing.T) {
	const local, instant = `{"t":"2026-01-01 12:00:00"}`, `{"t":"2026-01-01T12:00:00+09:00"}`
	for _, c := range []struct {
		inputs []string
		want   string
	}{
		{[]string{"w\n2 kg\n3 kg\n", "w\n2500 g\n", `{"w":"1 lb"}`, `{"w":4}`}, "{w:2.5}{w:0.45359237}{w:4} <nil>"},
		{[]string{"w\n2 kg\n300 g\n"}, "{w:2}{w:0.3} <nil>"},
		{[]string{"w,n\nkg,-\n2.5,1\n3.5,2\n", "w,n\ng,-\n2500,3\n70,4\n"}, "{w:2.5,n:3}{w:0.07,n:4} <nil>"},
		{[]string{"w\n2 kg\n3 kg\n", "w\n5 km\n"}, `"5 km" cannot be converted to kg`},
		{[]string{"p\n$2.50\n", "p\n3 USD\n", "p\n¥1200\n"}, `{p:2.5}{p:3} `},
		{[]string{`{"p":"$2.50"}`, `{"p":"¥1200"}`}, `"¥1200" cannot be converted to $`},
		{[]string{"p\n$12.50\n¥1200\n"}, "{p:$12.50}{p:¥1200} <nil>"},
		{[]string{"p\n20%\n0.2\n"}, "{p:20%}{p:0.2} <nil>"},
		{[]string{"p\n20%\n0\n", "p\n$5\n"}, `"$5" cannot be converted to %`},
		{[]string{"w\n2\n3\n", "w\n5 kg\n"}, "{w:2}{w:3}{w:5} <nil>"},

		{[]string{local, instant}, "write it as a local time"},
		{[]string{local, `{"t":"2026-01-01T12:00:00Z"}`}, "write it as a local time"},
		{[]string{local, `{"t":1767268800}`}, "write it as a local time"},
		{[]string{instant, local}, "has no offset from UTC"},
		{[]string{instant + "\n" + local}, "has no offset from UTC"},
		{[]string{instant, `{"t":1767268800}`, "t\n2026-01-02\n"}, "{t:2026-01-01T12:00:00Z}{t:2026-01-02T00:00:00Z} <nil>"},
		{[]string{local, "t,n\n,1\n"}, "{t:null,n:1} <nil>"},

		{[]string{`{"id":71234567890123400100001,"l":[71234567890123400100001,2]}`, `{"id":5,"l":[6]}`}, "{id:71234567890123400100001,l:[71234567890123400100001,2]}{id:5,l:[6]} <nil>"},
		{[]string{`{"i":[{"s":"a","d":{"w":1}},{"s":"b\u00e9"}]}`, `{"i":[]}` + "\n" + `{"i":[{"s":"c","d":{"w":2}}]}`}, "{i.s:[a,bé],i.d.w:[1,null]}{i.s:[],i.d.w:[]}{i.s:[c],i.d.w:[2]} <nil>"},
		{[]string{`{"i":[{"p":1}]}`, `{"i":[null,{"p":1.5,"gift":true}]}`}, "{i.p:[null,1.5],i.gift:[null,true]} <nil>"},
		{[]string{`{"i":[{"p":1,"q":2}]}{"i":[{"p":3}]}`}, "{i.p:[3],i.q:[null]} <nil>"},
		{[]string{`{"a":[[1,2],[3]],"b":[1,"x"],"c":[{"tags":["t"]}]}`}, "{a:[[1,2],[3]],b:[1,x],c.tags:[[\\t\\]]} <nil>"},
	} {
		for _, asRequests := range []bool{false, true} {
			if got := storeInputs(t, asRequests, c.inputs...); !strings.Contains(got, c.want) {
				t.Errorf("%q, as requests %v:\n%s, want\n%s", c.inputs, asRequests, got, c.want)
			}
		}
	}
}

// arrowInput returns an Arrow stream with the column a, whose values are given as a JSON list. metadata holds a key and its value.
func arrowInput(t *testing.T, typ arrow.DataType, values string, metadata ...string) string {
	t.Helper()
	a, _, err := array.FromJSON(memory.DefaultAllocator, typ, strings.NewReader(values))
	if err != nil {
		t.Fatal(err)
	}
	defer a.Release()
	md := arrow.NewMetadata(metadata[:len(metadata)/2], metadata[len(metadata)/2:])
	rec := array.NewRecordBatch(arrow.NewSchema([]arrow.Field{{Name: "a", Type: typ, Nullable: true, Metadata: md}}, &md), []arrow.Array{a}, int64(a.Len()))
	defer rec.Release()
	var out strings.Builder
	w := ipc.NewWriter(&out, ipc.WithSchema(rec.Schema()))
	if err := errors.Join(w.Write(rec), w.Close()); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestTypedFilesAreStoredAsWhatTheyMean(t *testing.T) {
	whole, numeric := &arrow.Decimal128Type{Precision: 38}, &arrow.Decimal128Type{Precision: 38, Scale: 9}
	ints, floats := arrow.PrimitiveTypes.Int64, arrow.PrimitiveTypes.Float64
	items := arrow.ListOf(arrow.StructOf(
		arrow.Field{Name: "s", Type: arrow.BinaryTypes.String, Nullable: true}, arrow.Field{Name: "n", Type: arrow.PrimitiveTypes.Int32, Nullable: true}))
	const id, index = `["712345678901234001"]`, `{"index_columns": [{"kind": "range", "name": "id", "start": 10, "stop": 13, "step": 2}]}`
	for i, c := range []struct {
		inputs []string
		want   string
	}{
		{[]string{arrowInput(t, whole, id), arrowInput(t, numeric, `["712345678901234002"]`)}, "{a:712345678901234001}{a:712345678901234002} <nil>"},
		{[]string{arrowInput(t, whole, `["71234567890123400100001"]`), arrowInput(t, whole, `["5"]`)}, "{a:71234567890123400100001}{a:5} <nil>"},
		{[]string{arrowInput(t, arrow.ListOf(whole), "["+id+"]")}, "{a:[712345678901234001]} <nil>"},
		{[]string{"a\n1.5\n", arrowInput(t, whole, `["7"]`), arrowInput(t, whole, id)}, `{a:1.5}{a:7} `},
		{[]string{"a\n1.5\n", arrowInput(t, whole, id)}, `row 1: column "a": "712345678901234001" would lose digits`},
		{[]string{`{"a":[1.5]}`, arrowInput(t, arrow.ListOf(whole), `[["7"]]`)}, "{a:[1.5]}{a:[7]} <nil>"},
		{[]string{arrowInput(t, arrow.PrimitiveTypes.Int32, "[1]"), arrowInput(t, ints, "[5000000000]")}, "{a:5000000000} <nil>"},
		{[]string{"a\n1\n", arrowInput(t, arrow.Null, "[null]")}, "{a:1}{a:null} <nil>"},
		{[]string{arrowInput(t, arrow.BinaryTypes.Binary, `["c2hvZXM="]`)}, "{a:shoes} <nil>"},
		{[]string{arrowInput(t, arrow.BinaryTypes.Binary, `["AAE="]`)}, "{a:AAE=} <nil>"},
		{[]string{arrowInput(t, items, `[[{"s":"x","n":1},null],null]`), `{"a":[{"s":"y","n":2}]}`}, "{a.s:[x,null],a.n:[1,null]}{a.s:null,a.n:null}{a.s:[y],a.n:[2]} <nil>"},
		{[]string{arrowInput(t, ints, "[1,2]", file.PandasKey, index)}, "{a:1,id:10}{a:2,id:12} <nil>"},
		{[]string{arrowInput(t, ints, "[1]", file.PandasKey, index)}, "{a:1} <nil>"},
		{[]string{"a\n1.5 kg\n2 kg\n", arrowInput(t, floats, "[70]", "tidemill.unit", "g")}, "{a:0.07} <nil>"},
		{[]string{"a\n$1.5\n", arrowInput(t, floats, "[70]", "tidemill.unit", "€")}, "is in € here, and in $"},
		{[]string{"a\n2026-01-01 12:00\n", arrowInput(t, arrow.FixedWidthTypes.Timestamp_ms, "[0]")}, "have a zone or an offset"},
		{[]string{"a\n2026-01-01 12:00\n", arrowInput(t, &arrow.TimestampType{Unit: arrow.Second}, "[0]")}, "{a:1970-01-01T00:00:00Z} <nil>"},
		{[]string{"a\n2026-01-01 12:00Z\n", arrowInput(t, &arrow.TimestampType{Unit: arrow.Second}, "[0]")}, "have no zone or offset"},
	} {
		if got := storeInputs(t, false, c.inputs...); !strings.Contains(got, c.want) {
			t.Errorf("case %d:\n%s, want\n%s", i, got, c.want)
		}
	}
}
