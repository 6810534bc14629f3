package topics

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/klauspost/compress/zstd"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/stream/refusals"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// newAppender returns an appender whose topic t has received the given bodies.
func newAppender(t *testing.T, bodies ...string) *HTTPAppender {
	t.Helper()
	s := mem.New(mem.Config{})
	t.Cleanup(func() { s.Close() })
	a := NewHTTPAppender(s, rpc.NewRequestMemoryLimiter(1<<28))
	for _, body := range bodies {
		if body == "" {
			continue
		}
		if _, err := post(a, "", body); err != nil {
			t.Fatal(err)
		}
	}
	return a
}

// stored returns the rows of a topic as JSON, or nil if it does not exist.
func stored(t *testing.T, a *HTTPAppender, name string) (all []string) {
	t.Helper()
	topic, err := a.stream.Open(t.Context(), name)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil
	}
	info, _ := topic.Info(t.Context())
	err = source.SampleRows(t.Context(), topic, info, 1<<20, func(_ int, rec arrow.RecordBatch) {
		for i := range int(rec.NumRows()) {
			all = append(all, string(rows.AppendJSON(nil, rec, i)))
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestMalformedRowsBecomeDeadLetters(t *testing.T) {
	for _, c := range []struct {
		name, first, body, kind string
		rows, bad               int64
		letter                  string // part of the first dead letter
	}{
		{"text in a number", `{"a":1}`, "{\"a\":2}\n{\"a\":\"1, 2\"}\n{\"a\":3}", "", 2, 1, `"row":1,"error":"field \"a\": whole number expected`},
		{"a list", `{"a":1}`, `[{"a":2}, 7, {"a":true}, {"a":3}]`, "", 2, 2, `"raw":"7`},
		{"a batch", `{"a":1}`, `{"batch":[{"a":"x"},{"a":3}]}`, "", 1, 1, `"raw":"{\"a\":\"x\"}"`},
		{"a new topic", "", "{\"a\":2}\n{\"a\":\n{\"a\":3}", "", 2, 1, `"raw":"{\"a\":"`},
		{"not UTF-8", "", "{\"a\":\"x\"}\n{\"a\":\"\xff\"}", "", 1, 1, `"raw_bytes":"`},
		{"a large id", `{"a":1}`, "{\"a\":18446744073709551615}\n{\"a\":3}", "", 1, 1, "64 bits"},
		{"only bad values", `{"a":1}`, `{"a":"x"}`, "", 0, 1, `"row":0`},
		{"only bad syntax", `{"a":1}`, "{\"a\"\n{\"a\":", "", 0, 2, `"row":0`},
		{"only bad syntax in a new topic", "", `{"a"`, "", 0, 1, `"row":0`},
		{"a fraction among stored ids", `{"a":9007199254740993}`, "{\"a\":2}\n{\"a\":0.5}", "", 1, 1, "0.5"},
		{"a fraction among new ids", `{"a":1}`, "{\"a\":9007199254740993}\n{\"a\":0.5}", "", 1, 1, "0.5"},
		{"an ambiguous date", `{"a":"2026-01-01"}`, "{\"a\":\"03/04/2026\"}\n{\"a\":\"2026-01-02\"}", "", 1, 1, "03/04/2026"},
		{"too large for an append", `{"a":"x"}`, `{"a":"` + strings.Repeat("x", rows.MaxAppend) + "\"}\n{\"a\":\"y\"}", "", 1, 1, "are kept"},
		{"too long a line", `{"a":"x"}`, `{"a":"` + strings.Repeat("x", 2<<20) + "\"}\n{\"a\":\"y\"}", "", 1, 1, "longer than"},
		{"CSV", `{"a":1,"b":1}`, "b,a\n1,2\n1,x\n3,4\n", "text/csv", 2, 1, `"raw":"1,x","header":"b,a"`},
		{"every second row", `{"a":1}`, strings.Repeat("{\"a\":2}\n{\"a\":\"x\"}\n", 5000), "", 5000, 5000, `"row":1,`},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := newAppender(t, c.first)
			before := int64(len(stored(t, a, "t")))
			header := []string{contentType, c.kind, "Idempotency-Key", "k"}
			res, err := post(a, "", c.body, header...)
			if !errors.Is(err, tidemill.ErrInvalid) || len(res.Refusals) != 1 || res.Refusals[0].Cause != refusals.Malformed {
				t.Fatalf("without the parameter: %+v, %v", res, err)
			}
			res, err = post(a, "dead-letter=true", c.body, header...)
			if err != nil || res.Rows != c.rows || res.Bad != c.bad || len(res.Refusals) != 1 || res.Refusals[0].Rows != c.bad {
				t.Fatalf("%+v, %v", res, err)
			}
			res, err = post(a, "dead-letter=true", c.body, header...)
			if err != nil || res.Rows != 0 || res.Skipped != c.rows || res.Bad != c.bad || res.Refusals != nil {
				t.Fatalf("repeated: %+v, %v", res, err)
			}
			good, letters := stored(t, a, "t"), stored(t, a, "t.rejected")
			if int64(len(good)) != before+c.rows || int64(len(letters)) != c.bad || !strings.Contains(letters[0], c.letter) {
				t.Errorf("%d rows and %d letters: %.200q", len(good), len(letters), letters[:1])
			}
		})
	}
}

func TestDeadLettersDoNotGoToAnotherTopic(t *testing.T) {
	a := newAppender(t, `{"a":1}`)
	if _, err := a.stream.Create(t.Context(), "t.rejected", 1, arrow.NewSchema([]arrow.Field{{Name: "a", Type: arrow.PrimitiveTypes.Int64}}, nil)); err != nil {
		t.Fatal(err)
	}
	res, err := post(a, "dead-letter=true", `[{"a":2},{"a":"x"}]`)
	if !errors.Is(err, tidemill.ErrInvalid) || len(stored(t, a, "t")) != 1 || res.Refusals[0].Rows != 2 {
		t.Errorf("%+v, %v", res, err)
	}
}

func TestListsOfEvents(t *testing.T) {
	const two = `{"a":1} {"a":2}`
	for _, c := range []struct{ query, body, want, cause string }{
		{"", `{"batch":[{"a":1},{"a":2}]}`, two, ""},
		{"", "{\"sentAt\": \"é\",\n \"batch\": [\n{\"a\":1},\n{\"a\":2}], \"context\": {\"b\": [1]}}\n", two, ""},
		{"", `{"Records":[{"a":1},{"a":2}]}`, two, ""},
		{"rows=events", `{"n":2,"events":[{"a":1},{"a":2}]}`, two, ""},
		{"", `{"a":1,"batch":[{"lot":7}]}`, `{"a":1,"batch.lot":[7]}`, ""},
		{"", `{"batch":[]}`, "", ""},
		{"", `{"batch":[1,2]}`, `{"batch":[1,2]}`, ""},
		{"", `{"n":2,"events":[{"a":1},{"a":2}]}`, `{"n":2,"events.a":[1,2]}`, ""},
		{"", `{"n":2,"":3}`, `{"n":2}`, refusals.LeftOut},
		{"rows=events", `{"n":2}`, "", refusals.Malformed},
	} {
		a := newAppender(t)
		res, err := post(a, c.query, c.body)
		cause := ""
		for _, r := range res.Refusals {
			cause += r.Cause
		}
		if got := strings.Join(stored(t, a, "t"), " "); got != c.want || cause != c.cause {
			t.Errorf("%q is stored as %s: %+v, %v", c.body, got, res, err)
		}
	}
	_, err := post(newAppender(t, `{"a":1}`), "", "{\"batch\":\n  [{\"a\":\"x\"}]}")
	if err == nil || !strings.Contains(err.Error(), ":2:9") {
		t.Errorf("the error lacks its position in the request: %v", err)
	}
}

func TestCloudEventsInBinaryMode(t *testing.T) {
	const attributes = `"id":"7","source":"/a b","specversion":1,"time":"2026-03-01T12:00:00Z"`
	const structured = `{"id":"7","source":"/a b","specversion":"1.0","time":"2026-03-01T12:00:00Z","data":{"id":1}}`
	send := func(a *HTTPAppender, kind, body string) (AppendResponse, error) {
		return post(a, "", body, contentType, kind, "Ce-Specversion", "1.0", "Ce-Id", "7", "Ce-Source", "/a%20b", "Ce-Time", "2026-03-01T12:00:00Z")
	}
	for _, c := range []struct {
		kind, body string
		want       []string
	}{
		{"application/cloudevents+json", structured, []string{`,"data.id":1`}},
		{"application/json", "{\n \"id\": 1\n}\n", []string{`,"data.id":1`}},
		{"application/json", `[{"id":1}, {"id":2}]`, []string{`,"data.id":1`, `,"data.id":2`}},
		{"application/json", `[1.5,2]`, []string{`,"data":[1.5,2]`}},
		{"text/plain", `say "hi"`, []string{`,"data":"say \"hi\""`}},
		{"application/octet-stream", "\xff\xfe", []string{`,"data_base64":"//4="`}},
		{"", "", []string{""}},
	} {
		a := newAppender(t)
		_, err := send(a, c.kind, c.body)
		var want []string
		for _, data := range c.want {
			want = append(want, "{"+attributes+data+"}")
		}
		if got := stored(t, a, "t"); !slices.Equal(got, want) {
			t.Errorf("%q is stored as %s, %v", c.body, got, err)
		}
	}
	// The jobs of a topic that has the data's own columns keep their inputs.
	a := newAppender(t, `{"id":1}`)
	for range 2 {
		_, err := send(a, "application/json", `{"id":2}`)
		if got := stored(t, a, "t"); err != nil || !strings.HasPrefix(got[len(got)-1], `{"id":2,"ce.id":"7",`) {
			t.Errorf("%s, %v", got, err)
		}
	}
	if res, err := send(a, "text/csv", "id\n3\n"); err != nil || res.Rows != 1 || len(res.Notices) != 1 || res.Refusals[0].Cause != refusals.LeftOut {
		t.Errorf("a table: %+v, %v", res, err)
	}
	if _, err := send(a, "application/json", `{"id":`); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("malformed data: %v", err)
	}
}

func TestListsWiden(t *testing.T) {
	a := newAppender(t, `[{"v":[0,0]},{"v":null,"n":1}]`, `[{"v":[1]},{"v":[0.25,1]}]`, `{"v":[2,3]}`)
	want := `[{"v":[0,0],"n":null} {"v":null,"n":1} {"v":[1],"n":null} {"v":[0.25,1],"n":null} {"v":[2,3],"n":null}]`
	if got := fmt.Sprint(stored(t, a, "t")); got != want {
		t.Errorf("got %s", got)
	}
	if _, err := post(newAppender(t, `{"v":[9007199254740993]}`), "", `{"v":[0.5]}`); err == nil || !strings.Contains(err.Error(), "lose digits") {
		t.Errorf("a list of ids: %v", err)
	}
}

func TestContentEncodings(t *testing.T) {
	const row = `{"a":1}`
	compress := func(text string, window int) string {
		var b strings.Builder
		z, _ := zstd.NewWriter(&b, zstd.WithWindowSize(window), zstd.WithEncoderConcurrency(1))
		z.Write([]byte(text))
		z.Flush() // the frame then states its window
		z.Close()
		return b.String()
	}
	whole := compress(row, 1<<20)
	for _, c := range []struct{ encoding, body, says string }{
		{"x-gzip", gzipped(row), ""},
		{"zstd", whole, ""},
		{"zstd", whole[:len(whole)-5], "not a complete zstd stream"},
		{"zstd", compress(row, 16<<20), "window"},
	} {
		res, err := post(newAppender(t), "", c.body, "Content-Encoding", c.encoding)
		if (res.Rows == 1) != (c.says == "") || !strings.Contains(fmt.Sprint(err), c.says) {
			t.Errorf("%s: %+v, %v, want %q", c.encoding, res, err, c.says)
		}
	}
}

func TestACloudEventIsStoredOnce(t *testing.T) {
	a := newAppender(t)
	for _, c := range []struct {
		source, id, partitionKey, data string
		rows                           int64
	}{
		{"/shop", "1", "12", `{"n":1}`, 1},
		{"/shop", "1", "12", `{"n":1}`, 0},
		{"/shop", "2", "u12", `{"n":1}`, 1},
		{"/till", "1", "12", `{"n":1}`, 1},
		{"/shop", "1", "12", `{"n":2}`, 1}, // the sender reuses its ids
	} {
		got, err := post(a, "", c.data, "ce-specversion", "1.0", "ce-source", c.source, "ce-id", c.id, "ce-partitionkey", c.partitionKey)
		if err != nil || got.Rows != c.rows {
			t.Errorf("%+v: %+v: %v", c, got, err)
		}
	}
}
