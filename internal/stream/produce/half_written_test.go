package produce

import (
	"bytes"
	"errors"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

// growingFiles has files in three parts: the lines before the one that is cut, that line, and the rest.
var growingFiles = map[string][3]string{
	"a.csv":    {"id,note,amount\n1,a,100\n2,b,200\n", "3,\"c, \"\"é\"\"\",300\n", "4,d,400\n"},
	"crlf.csv": {"id,amount,note\r\n1,100,a\r\n2,200,b\r\n", "3,300,café\r\n", "4,400,d\r\n"},
	"a.tsv":    {"id\tamount\n1\t100\n2\t200\n", "3\t300\n", "4\t400\n"},
	"a.jsonl":  {"{\"id\":1,\"s\":\"a\"}\n{\"id\":2,\"s\":\"b\"}\n", "{\"id\":3,\"s\":\"é\"}\n", "{\"id\":4,\"s\":\"d\"}\n"},
	"app.log":  {"2024-05-01 10:00:00 INFO up\n2024-05-01 10:00:01 INFO on\n", "2024-05-01 10:00:02 INFO café\n", "2024-05-01 10:00:03 INFO down\n"},
}

// contents returns the rows of a topic's first partition as JSON.
func contents(t *testing.T, s source.Stream, name string) string {
	t.Helper()
	top, err := s.Open(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	info, err := top.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var text bytes.Buffer
	for b, err := range source.Scan(t.Context(), top, 0, tidemill.Range{Next: info.Next[0]}, 100) {
		if err != nil {
			t.Fatal(err)
		}
		if err := array.RecordToJSON(b.Rows, &text); err != nil {
			t.Fatal(err)
		}
	}
	return text.String()
}

// rewrite replaces the text of a file, and makes it look long finished.
func rewrite(t *testing.T, name, text string) {
	t.Helper()
	past := time.Now().Add(-time.Hour)
	if err := errors.Join(os.WriteFile(name, []byte(text), 0o600), os.Chtimes(name, past, past)); err != nil {
		t.Fatal(err)
	}
}

// A run meets a line that is cut at any byte, and a later run finds the whole file. If the writer has the file open, the topic
// ends up with the file's rows. If not, the later run may refuse instead.
func TestHalfWrittenLine(t *testing.T) {
	for name, parts := range growingFiles {
		s, whole := mem.New(mem.Config{}), strings.Join(parts[:], "")
		path := write(t, name, whole)
		cfg := Config{Topic: "whole", Files: []string{path}, Read: file.Options{Growing: true}}
		if _, err := Run(t.Context(), s, cfg); err != nil {
			t.Fatal(err)
		}
		want := contents(t, s, "whole")
		for cut := range len(parts[1]) {
			for _, open := range []bool{false, runtime.GOOS == "linux"} {
				s := mem.New(mem.Config{})
				rewrite(t, path, parts[0]+parts[1][:cut])
				writer, err := os.OpenFile(path, map[bool]int{true: os.O_WRONLY, false: os.O_RDONLY}[open], 0)
				if err != nil {
					t.Fatal(err)
				}
				_, first := Run(t.Context(), s, cfg)
				writer.Close()
				rewrite(t, path, whole)
				res, err := Run(t.Context(), s, cfg)
				lacksText := cut < len(strings.TrimRight(parts[1], "\r\n"))
				if !open && lacksText && errors.Is(err, tidemill.ErrInvalid) && strings.Contains(err.Error(), "half written") && res.Rows == 0 {
					continue
				}
				if got := contents(t, s, "whole"); err != nil || (open && first != nil) || got != want {
					t.Errorf("%s cut after %q, open %v: %v, %v\n%s", name, parts[1][:cut], open, first, err, got)
				}
			}
		}
	}
}

func TestFinishedFileWithoutLineEnding(t *testing.T) {
	for name, parts := range growingFiles {
		s, path := mem.New(mem.Config{}), write(t, name, "")
		for i, want := range []int64{2, 1, 1} {
			rewrite(t, path, strings.TrimRight(strings.Join(parts[:i+1], ""), "\r\n"))
			if res, err := Run(t.Context(), s, Config{Topic: "t", Files: []string{path}, Read: file.Options{Growing: true}}); err != nil || res.Rows != want {
				t.Errorf("%s, run %d: %+v, %v; want %d rows", name, i, res, err, want)
			}
		}
	}
}

// A writer that has closed the file for the moment leaves only the text as evidence.
func TestLastValueThatIsCutShort(t *testing.T) {
	lines := "id,amount\n" + strings.Repeat("1,1000\n", 1000)
	for _, c := range []struct {
		last string
		age  time.Duration
		want int64
	}{{"2,10", 5 * time.Second, 1000}, {"2,1000", 5 * time.Second, 1001}, {`2,"1"`, 5 * time.Second, 1001}, {"2,10", time.Hour, 1001}} {
		path, changed := write(t, "a.csv", lines+c.last), time.Now().Add(-c.age)
		if err := os.Chtimes(path, changed, changed); err != nil {
			t.Fatal(err)
		}
		if res, err := Run(t.Context(), mem.New(mem.Config{}), Config{Topic: "t", Files: []string{path}, Read: file.Options{Growing: true}}); err != nil || res.Rows != c.want {
			t.Errorf("%+v: %+v, %v", c, res, err)
		}
	}
}

// After a half-written line was stored, one run with dead letters gets past it for good.
func TestGoesOnAfterAStoredHalfLine(t *testing.T) {
	for _, cfg := range []Config{{}, {ID: "sales"}, {Partitions: 3}} {
		s, path := mem.New(mem.Config{}), write(t, "a.csv", "id,amount\n0,100\n1,200\n2,3")
		cfg.Topic, cfg.Files = "t", []string{path}
		if _, err := Run(t.Context(), s, cfg); err != nil {
			t.Fatal(err)
		}
		text := "id,amount\n0,100\n1,200\n2,300\n3,400\n"
		rewrite(t, path, text)
		if _, err := Run(t.Context(), s, cfg); err == nil || !strings.Contains(err.Error(), "--dead-letter") || !strings.Contains(err.Error(), "a.csv:4") {
			t.Fatalf("%+v: %v", cfg, err)
		}
		var dead bytes.Buffer
		with := cfg
		with.DeadLetter = &dead
		if res, err := Run(t.Context(), s, with); err != nil || res.Rows != 1 || res.Bad != 1 || strings.Count(dead.String(), `"2,300"`) != 1 {
			t.Fatalf("%+v: %+v, %v, dead letters %q", cfg, res, err, &dead)
		}
		rewrite(t, path, text+"4,500\n")
		if _, err := Run(t.Context(), s, cfg); err != nil {
			t.Fatal(err)
		}
		once(t, ids(t, s, "t"), 5)
	}
}

func TestHalfWrittenFirstRow(t *testing.T) {
	for first, want := range map[string]error{"id,amount\n0,1": tidemill.ErrInvalid, "id,amount\n0,100": nil} {
		s := mem.New(mem.Config{})
		_, _ = Run(t.Context(), s, Config{Topic: "t", Files: []string{write(t, "a.csv", first)}})
		if _, err := Run(t.Context(), s, Config{Topic: "t", Files: []string{write(t, "a.csv", "id,amount\n0,100\n1,200\n")}}); !errors.Is(err, want) {
			t.Errorf("after %q: %v, want %v", first, err, want)
		}
	}
}

func TestChangedFileIsNoted(t *testing.T) {
	s := mem.New(mem.Config{})
	for want, text := range []string{"id,n\n0,1\n1,2\n", "id,n\n0,1\n1,3\n"} {
		notes := 0
		res, err := Run(t.Context(), s, Config{Topic: "t", Files: []string{write(t, "a.csv", text)}, Warn: func(_, _ string) { notes++ }})
		if err != nil || notes != want || res.Rows != 2 {
			t.Errorf("%+v, %d notes, %v; want %d", res, notes, err, want)
		}
	}
}

func TestChangedFileWithTimesIsRefused(t *testing.T) {
	s := mem.New(mem.Config{})
	produce := func(last, id string) (Result, error) {
		return Run(t.Context(), s, Config{Topic: "t", Files: []string{write(t, "a.csv", "day,n\n2026-03-01,1\n2026-03-02,"+last+"\n")}, ID: id})
	}
	if _, err := produce("2", ""); err != nil {
		t.Fatal(err)
	}
	if res, err := produce("3", ""); !errors.Is(err, tidemill.ErrInvalid) || res.Rows != 0 {
		t.Errorf("a changed file: %+v, %v", res, err)
	}
	if res, err := produce("3", "corrected"); err != nil || res.Rows != 2 {
		t.Errorf("with an id: %+v, %v", res, err)
	}
}
