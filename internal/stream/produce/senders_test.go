package produce

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

// A value that its column's type would alter is refused, in a request and in a file, as JSON and as CSV.
func TestCodesAreNotAltered(t *testing.T) {
	for _, c := range []struct {
		first, later string
		refused      bool
	}{
		{"10115", "01067", true}, {"1200", "12e2", true}, {"4915112345678", "+4915112345679", true}, {"1.5", "007", true},
		{"1.5", "9007199254740993", true}, {"10115", "0", false}, {"10115", "0.5", false}, {"1.5", "12e2", false}, {"1", "-1e-3", false},
	} {
		for format, text := range map[file.Format]string{file.JSONL: `{"a": "%s", "b": 1}`, file.CSV: "a,b\n%s,1\n"} {
			s := mem.New(mem.Config{})
			defer s.Close()
			if _, err := postJSON(t, s, fmt.Sprintf(`{"a": "%s", "b": 1}`, c.first), ""); err != nil {
				t.Fatal(err)
			}
			later := fmt.Sprintf(text, c.later)
			cfg := Config{Topic: "t", Read: file.Options{Format: format, Encoding: "utf-8", Header: format == file.CSV}}
			cfg.Files = []string{write(t, "later", later)}
			_, ofFile := Run(t.Context(), s, cfg)
			cfg.Files = nil
			_, ofRequest := Append(t.Context(), s, cfg, Request{Body: []byte(later)})
			if (ofFile != nil) != c.refused || (ofRequest != nil) != c.refused {
				t.Errorf("%s after %s as %s: %v in a file, and %v in a request", c.later, c.first, format, ofFile, ofRequest)
			}
		}
	}
}

func TestWhatSendersSend(t *testing.T) {
	for body, want := range map[string]string{
		`{"x":1}{"x":2} {"x":"3"}`: `3 rows; column "x" is new, and has type int64`,
		`{"x":"}{"}`:               `1 rows`,
		`[{"x":1,"items":[]},{"x":2,"items":[{"sku":"a"}]}]`: `column "items.sku" is new`,
		`{"x":1,"o":{"points":[[1,2]],"flags":[true]}}`:      `column "o.points" is new, and has type text; column "o.flags" is new`,
		`{"x":1,"":2}`:      `field "" is left out`,
		`{"amount":"j3g="}`: `column "amount" looks like decimals in base64`,
		`[{"to":"infinity"},{"to":"2026-01-01T00:00:00Z"}]`: `2 rows; column "to" is new, and has type timestamp`,
		`[{"x":1},{"x":[{}]}]`:                              `field "x": number expected, found a list`,
	} {
		s := mem.New(mem.Config{})
		defer s.Close()
		said := ""
		cfg := Config{Topic: "t", Read: file.Options{Format: file.JSONL, Encoding: "utf-8"}, Warn: func(_, what string) { said += "; " + what }}
		res, err := Append(t.Context(), s, cfg, Request{Body: []byte(body)})
		if got := fmt.Sprint(res.Rows, " rows", said, err); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", body, got, want)
		}
	}
}

// A body beyond a limit is refused before it has taken much memory.
func TestLimitsHoldWhileReading(t *testing.T) {
	repeat := func(format string, n int) string {
		var b strings.Builder
		for i := range n {
			fmt.Fprintf(&b, format, i)
		}
		return b.String()
	}
	nested := func(name, members int) string {
		return `{"` + strings.Repeat("n", name) + `":{` + repeat(`"%d":1,`, members) + `"z":1}}`
	}
	for _, c := range []struct{ body, want string }{
		{nested(100_000, 1000), "name is longer than 4096 bytes"},
		{nested(4000, 1000), "more than 524288 bytes together"},
		{nested(1, 10_000), "more than 4096 different fields"},
		{repeat(`{"k%d":1}`+"\n", 100_000), "more than 4096 different fields"},
		{nested(1, 2000) + strings.Repeat("\n{}", 100_000), "more than 268435456 bytes in memory"},
	} {
		s := mem.New(mem.Config{})
		defer s.Close()
		var err error
		took := testrun.AllocatedBytes(func() {
			_, err = Append(t.Context(), s, Config{Topic: "t", Read: file.Options{Format: file.JSONL, Encoding: "utf-8"}}, Request{Body: []byte(c.body), MaxBytes: 256 << 20})
		})
		if err == nil || !strings.Contains(err.Error(), c.want) || took > 24<<20 {
			t.Errorf("%.20s…: %v after %d bytes, want %s", c.body, err, took, c.want)
		}
	}
}
