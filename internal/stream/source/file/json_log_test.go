package file

import (
	"strings"
	"testing"
)

func TestPlainLinesAmongJSON(t *testing.T) {
	const (
		entry     = `{"time":"2026-05-14T10:02:03Z","msg":"up","n":1}` + "\n"
		event     = `{"level":"info","event":"up"}` + "\n"
		body      = `{"id":1}` + "\n"
		timed     = "2026-05-14 10:02:03 INFO sent\n"
		panicLine = "panic: no\n"
	)
	for _, c := range []struct {
		name, text    string
		format        Format
		rows, skipped int
		refused       bool
	}{
		{"x.log", entry + panicLine + strings.Repeat("\tmain.go:1\n", 20) + entry, JSONL, 2, 21, false},
		{"x.jsonl", panicLine + entry + entry[:20] + "\n" + "{1 2}\n", JSONL, 1, 3, false},
		{"x.jsonl", "[INFO] starting\n" + entry, JSONL, 1, 1, false},
		{"x.jsonl", event + panicLine, JSONL, 1, 1, false},
		{"x", body + body + panicLine, JSONL, 2, 1, false},
		{"x.log", timed + entry + entry, JSONL, 2, 1, false},
		{"x.log", strings.Repeat(timed+timed+body, 3), GeneralLog, 6, 0, false},
		{"x.log", strings.Repeat(timed+body+body, 3), GeneralLog, 3, 0, false},
		{"x.log", strings.Repeat(timed+entry, 3), GeneralLog, 3, 0, false},
		{"x.jsonl", body + panicLine, JSONL, 1, 0, true},
		{"x.jsonl", entry + `{"msg":"a","msg":"b"}` + "\n", JSONL, 1, 0, true},
	} {
		skipped, refused := 0, false
		rs, err := OpenRows(c.name, strings.NewReader(c.text), Options{Bad: func(b BadRow) error {
			skipped += boolToInt(b.InLog)
			refused = refused || !b.InLog
			return nil
		}})
		if err != nil {
			t.Fatal(err)
		}
		rows, err := all(rs, 100)
		if format := DetectedLayoutOf(rs).Format; err != nil || format != c.format || len(rows) != c.rows || skipped != c.skipped || refused != c.refused {
			t.Errorf("%s, %q: %s, %d rows, %d skipped, refused: %v, %v", c.name, c.text, format, len(rows), skipped, refused, err)
		}
		rs.Close()
	}
}
