package produce

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/text/colname"
)

func infoOf(t testing.TB, s source.Stream) source.Info {
	t.Helper()
	top, err := s.Open(t.Context(), "t")
	if err != nil {
		t.Fatal(err)
	}
	defer top.Close()
	info, err := top.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return info
}

func postJSON(t testing.TB, s source.Stream, body, key string) (RequestResult, error) {
	return Append(t.Context(), s, Config{Topic: "t", Read: file.Options{Format: file.JSONL, Encoding: "utf-8"}}, Request{Body: []byte(body), Key: key})
}

// However often a request fails, and whether or not the topic grows meanwhile, repeating it stores each row once.
func TestRepeatedRequestAddsEachRowOnce(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		s, n := mem.New(mem.Config{}), rapid.IntRange(1, 60).Draw(r, "rows")
		defer s.Close()
		partitions := rapid.IntRange(1, 4).Draw(r, "partitions")
		cfg := Config{Topic: "t", Partitions: partitions, KeyColumn: rapid.SampledFrom([]string{"", "user"}).Draw(r, "key"), Read: file.Options{Format: file.CSV, Header: true, Encoding: "utf-8"}}
		req := Request{Body: []byte(numbered(n)), Key: rapid.StringN(1, 10, -1).Draw(r, "idempotency key")}
		for range rapid.IntRange(0, 3).Draw(r, "failures") {
			cfg.BatchRows = rapid.IntRange(1, 20).Draw(r, "batch")
			broken := &failing{Stream: s, left: rapid.IntRange(0, 5).Draw(r, "appends"), after: rapid.Bool().Draw(r, "stored")}
			if _, err := Append(t.Context(), broken, cfg, req); err != nil && !errors.Is(err, errLost) {
				r.Fatal(err)
			}
			cfg.Partitions = 0
			if rapid.Bool().Draw(r, "grow") {
				partitions++
				top, err := s.Open(t.Context(), "t")
				if err != nil || top.Grow(t.Context(), partitions) != nil {
					r.Fatal("the topic did not grow: ", err)
				}
			}
		}
		for again := range 2 {
			res, err := Append(t.Context(), s, cfg, req)
			if err != nil || res.Rows+res.Skipped != int64(n) || again == 1 && res.Rows != 0 {
				r.Fatalf("%+v, %v", res, err)
			}
		}
		once(t, ids(t, s, "t"), n)
	})
}

func TestRefusedRequestChangesNothing(t *testing.T) {
	s := mem.New(mem.Config{})
	defer s.Close()
	if _, err := postJSON(t, s, `{"id":0}`+"\n"+`{"id":`, ""); !errors.Is(err, tidemill.ErrInvalid) {
		t.Fatal(err)
	}
	if all, _ := s.Topics(t.Context()); len(all) > 0 {
		t.Fatalf("a refused request has created %v", all)
	}
	if _, err := postJSON(t, s, `{"id":0}`, "first"); err != nil {
		t.Fatal(err)
	}
	many := strings.Repeat(`{"id":1,"new":1}`+"\n", 5000)
	for _, c := range []struct {
		body, key, says string
		kind            error
	}{
		{many + `{"id":"x"}`, "", "body:5001:", tidemill.ErrInvalid},
		{many + `{"id":2,"text":"` + strings.Repeat("x", 1000<<10) + `"}`, "", "row 5000 takes", tidemill.ErrInvalid},
		{`{"other":null}`, "", "no values", tidemill.ErrInvalid},
		{`{"id":1}`, "first", "different request", tidemill.ErrExists},
		{`{"id":0}` + "\n" + many, "first", "different request", tidemill.ErrExists},
	} {
		if _, err := postJSON(t, s, c.body, c.key); !errors.Is(err, c.kind) || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%.200v, want %q", err, c.says)
		}
		if info := infoOf(t, s); info.Next.Rows() != 1 || info.Schema.NumFields() != 1 {
			t.Fatalf("after %q the topic has %d rows of %v", c.says, info.Next.Rows(), info.Schema)
		}
	}
}

func TestRequestsExtendTheTopic(t *testing.T) {
	s := mem.New(mem.Config{})
	defer s.Close()
	for _, body := range []string{
		`{"id":0,"amount":1,"note":null,"tags":[]}`,
		`[{"ID":1,"Amount":2},{"ID":2,"Amount":2.5}]`,
		strings.Repeat(`{"id":3}`+"\n", 2000) + `{"id":4,"note":7,"tags":[1]}`,
	} {
		if _, err := postJSON(t, s, body, ""); err != nil {
			t.Fatal(err)
		}
	}
	var got []string
	for _, f := range infoOf(t, s).Schema.Fields() {
		got = append(got, f.Name+" "+f.Type.Name())
	}
	if want := []string{"id int64", "amount float64", "note int64", "tags list"}; !slices.Equal(got, want) {
		t.Errorf("columns %v, want %v", got, want)
	}
	if got := ids(t, s, "t")[0]; len(got) != 2004 || !slices.Equal(got[:4], []int64{0, 1, 2, 3}) {
		t.Errorf("%d rows that begin with %v", len(got), got[:4])
	}
}

// Concurrent first requests race to create the topic. Each has its own extra column and is sent twice. Requests of a
// single row are spread over all partitions.
func TestConcurrentRequests(t *testing.T) {
	s := mem.New(mem.Config{})
	defer s.Close()
	const n = 40
	var all sync.WaitGroup
	for i := range 2 * n {
		all.Go(func() {
			req := Request{Body: fmt.Appendf(nil, `{"id":%d,"c%d":1}`, i/2, i/2%3), Key: fmt.Sprint(i / 2)}
			if _, err := Append(t.Context(), s, Config{Topic: "t", Partitions: 3, Read: file.Options{Format: file.JSONL}}, req); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	parts := ids(t, s, "t")
	for p := range parts {
		slices.Sort(parts[p])
		if len(parts[p]) == 0 {
			t.Errorf("partition %d has no row", p)
		}
	}
	once(t, parts, n)
	if names := colname.ListFromSchema(infoOf(t, s).Schema); len(names) != 4 {
		t.Errorf("columns %v", names)
	}
}

// A body is stored completely and once, or refused as invalid without a change.
func FuzzRequest(f *testing.F) {
	f.Add([]byte(`[{"ID":1,"x":{"y":[1.5]}},{"id":2.5}]`), false)
	f.Add([]byte("id;day\n1,5;03.04.2026\n"), true)
	f.Add([]byte("0\n0\n,"), true)
	f.Add([]byte("a\n-\nb c"), true)
	f.Fuzz(func(t *testing.T, body []byte, csv bool) {
		s := mem.New(mem.Config{})
		defer s.Close()
		if _, err := postJSON(t, s, `{"id":0}`, ""); err != nil {
			t.Fatal(err)
		}
		cfg, req := Config{Topic: "t", Read: file.Options{Format: file.JSONL, Encoding: "utf-8"}}, Request{Body: body, Key: "k"}
		if csv {
			cfg.Read.Format, cfg.Read.Header = file.CSV, true
		}
		var first RequestResult
		var err error
		// A refused body takes memory in proportion to its size.
		if took := testrun.AllocatedBytes(func() { first, err = Append(t.Context(), s, cfg, req) }); err != nil && took > 8<<20+1024*len(body) {
			t.Fatalf("a body of %d bytes takes %d before it is refused: %v", len(body), took, err)
		}
		if err != nil && (!errors.Is(err, tidemill.ErrInvalid) || first.Rows > 0 || infoOf(t, s).Schema.NumFields() != 1) {
			t.Fatalf("%+v, %v", first, err)
		}
		if again, err := Append(t.Context(), s, cfg, req); again.Rows != 0 || again.Skipped != first.Rows {
			t.Fatalf("%+v, then %+v, %v", first, again, err)
		}
		if rows := infoOf(t, s).Next.Rows(); rows != 1+first.Rows {
			t.Fatalf("%d rows after %+v", rows, first)
		}
	})
}
