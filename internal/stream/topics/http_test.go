package topics

import (
	"bytes"
	"compress/gzip"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/httpbody"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// post sends a body to topic t. header holds alternating names and values.
func post(a *HTTPAppender, query, body string, header ...string) (AppendResponse, error) {
	r := httptest.NewRequest(http.MethodPost, "/?"+query, strings.NewReader(body))
	for i := 0; i < len(header); i += 2 {
		r.Header.Add(header[i], header[i+1])
	}
	return a.Append(httptest.NewRecorder(), r, "t")
}

func gzipped(text string) string {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	z.Write([]byte(text))
	z.Close()
	return b.String()
}

const contentType = "Content-Type"

func TestFormatsOfABody(t *testing.T) {
	const want = `{"city":"Köln","x":1.5,"at":"2026-04-03T00:00:00Z"}`
	for _, c := range []struct {
		query, body string
		header      []string
	}{
		{"", want, nil},
		{"", "[\n  " + want + "\n]\n", []string{contentType, "application/json; charset=UTF-8"}},
		{"key=city&partitions=2", want + "\n", []string{contentType, "application/x-ndjson"}},
		{"", gzipped(want), []string{contentType, "application/x-www-form-urlencoded", "Content-Encoding", "gzip"}},
		{"", "\ufeffcity,x,at\r\nKöln,1.5,2026-04-03\r\n", []string{contentType, "text/csv"}},
		{"dates=dmy&decimal=,", "city;x;at\nK\xf6ln;1,500;03/04/2026", []string{contentType, "text/csv; charset=windows-1252"}},
		{"", "city\tx\tat\nKöln\t1.5\t2026-04-03\n", []string{contentType, "text/tab-separated-values"}},
	} {
		s := mem.New(mem.Config{})
		res, err := post(NewHTTPAppender(s, rpc.NewRequestMemoryLimiter(1<<20)), c.query, c.body, c.header...)
		if err != nil || res.Rows != 1 || len(res.Notices) != 3 {
			t.Fatalf("%q: %+v, %v", c.body, res, err)
		}
		top, _ := s.Open(t.Context(), "t")
		info, _ := top.Info(t.Context())
		got := ""
		if err := source.SampleRows(t.Context(), top, info, 10, func(_ int, rec arrow.RecordBatch) { got += string(rows.AppendJSON(nil, rec, 0)) }); err != nil || got != want {
			t.Errorf("%q is stored as %s, %v", c.body, got, err)
		}
		s.Close()
	}
}

func TestRefusedBodies(t *testing.T) {
	s, bodies := mem.New(mem.Config{}), rpc.NewRequestMemoryLimiter(1<<20)
	defer s.Close()
	a := NewHTTPAppender(s, bodies)
	const row = `{"a":1}`
	for _, c := range []struct {
		query, body, says string
		header            []string
	}{
		{"", " ", "empty", nil},
		{"", "a\n1\n", "does not name a format", nil},
		{"", row, "does not name a format", []string{contentType, "text/plain", "Origin", "https://shop.example"}},
		{"", row, "not supported", []string{contentType, "application/xml"}},
		{"", gzipped(row), "Content-Encoding: gzip", []string{contentType, "text/csv"}},
		{"", "a,b1,2", "--data-binary", []string{contentType, "text/csv"}},
		{"", "a,b\nK\xf6ln,2\n", "not UTF-8", []string{contentType, "text/csv"}},
		{"", "a,b\n03/04/2026,2\n", "03/04/2026", []string{contentType, "text/csv"}},
		{"", row, "Idempotency-Key", []string{"Idempotency-Key", ""}},
		{"", row, "Idempotency-Key", []string{"Idempotency-Key", "a", "Idempotency-Key", "b"}},
		{"keys=a", row, `no parameter "keys"`, nil},
		{"key=b", row, "no key column", nil},
		{"partitions=0", row, "parameter partitions", nil},
		{"dates=dym", row, "order of dates", nil},
		{"dates=ymd", row, "is no log", nil},
	} {
		if _, err := post(a, c.query, c.body, c.header...); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%q, %q, %v: %v, want %q", c.query, c.body, c.header, err, c.says)
		}
	}
	r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(row))
	r.ContentLength = httpbody.DefaultMax + 1
	if _, err := a.Append(httptest.NewRecorder(), r, "t"); !errors.Is(err, httpbody.TooLargeError(httpbody.DefaultMax)) {
		t.Errorf("a large body: %v", err)
	}
	// A short body can decode to a large number of cells.
	wide := `{"a":1,"b":1,"c":1,"d":1,"e":1,"f":1,"g":1,"h":1,"i":1,"j":1}` + strings.Repeat("\n{}", 20_000)
	if _, err := post(a, "", wide); !errors.Is(err, tidemill.ErrUnavailable) {
		t.Errorf("more rows than there is memory for: %v", err)
	}
	if res, err := post(a, "", "[ ]"); err != nil || res.Rows != 0 {
		t.Errorf("an empty list: %+v, %v", res, err)
	}
	if all, _ := s.Topics(t.Context()); len(all) > 0 || bodies.Held() != 0 {
		t.Errorf("topics %v, and %d bytes are held", all, bodies.Held())
	}
}
