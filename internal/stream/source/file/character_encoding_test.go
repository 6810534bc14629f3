package file

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/text/encoding/htmlindex"

	"github.com/tidemill/tidemill"
)

// readAsCommands reads a text as the commands do: only the bad lines of a log are skipped. The result begins with the columns.
func readAsCommands(name string, r io.Reader, opts Options) ([]string, error) {
	opts.Bad = func(b BadRow) error {
		if b.InLog {
			return nil
		}
		return b.Err
	}
	rs, err := OpenRows(name, r, opts)
	if err != nil {
		return nil, err
	}
	defer rs.Close()
	rows, err := all(rs, 1000)
	return append([]string{types(rs.Schema())}, rows...), err
}

// A file that is not UTF-8 is refused with its line and the flag. With that flag, it has the rows of its UTF-8 form.
func TestOtherEncodingsNeedTheFlag(t *testing.T) {
	const logLine = "2026-05-14 10:00:00 INFO "
	for _, c := range []struct {
		name, text, encoding string
		line                 int
	}{
		{"header.csv", "größe,n\n1,2\n", "windows-1252", 1},
		{"title.csv", "Title\n\ngröße,n\n1,2\n", "windows-1252", 3},
		{"money.csv", "a,b\nx,5 €\n", "windows-1252", 2},
		{"late.csv", "a,b\n" + strings.Repeat("x,1\n", 30_000) + "Köln,2\n", "windows-1252", 30_002},
		{"name.jsonl", `{"a":1}` + "\n" + `{"größe":1}` + "\n", "windows-1252", 2},
		{"value.json", "[\n" + `{"a":"Köln"}]`, "windows-1252", 2},
		{"middle.log", logLine + "up\n" + logLine + "Köln is up\n", "windows-1252", 2},
		{"end.log", logLine + "up\n" + logLine + "café\n", "windows-1252", 2},
		{"little.csv", "a,b\n1,2\n", "utf-16le", 1},
		{"big.csv", "a,b\n1,2\n", "utf-16be", 1},
	} {
		enc, err := htmlindex.Get(c.encoding)
		if err != nil {
			t.Fatal(err)
		}
		encoded, err := enc.NewEncoder().String(c.text)
		if err != nil {
			t.Fatal(err)
		}
		_, err = readAsCommands(c.name, strings.NewReader(encoded), Options{})
		if in, ok := errors.AsType[*tidemill.InputError](err); !ok || in.Place.Line != c.line || !strings.Contains(in.Remedy, "--encoding "+c.encoding) {
			t.Errorf("%s: %v; want line %d and the flag", c.name, err, c.line)
		}
		want, _ := readAsCommands(c.name, strings.NewReader(c.text), Options{})
		if got, err := readAsCommands(c.name, strings.NewReader(encoded), Options{Encoding: c.encoding}); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s with the flag: %.200q, %v", c.name, got, err)
		}
	}
}

func TestByteOrderMarkBeatsTheFlag(t *testing.T) {
	for _, text := range []string{"\ufeffa\nü\n", "\xFF\xFEa\x00\n\x00\xfc\x00\n\x00", "\xFE\xFF\x00a\x00\n\x00\xfc\x00\n"} {
		for _, named := range []string{"", "utf-8", "utf-16le", "windows-1251"} {
			if got, err := readAsCommands("t.csv", strings.NewReader(text), Options{Encoding: named}); err != nil || fmt.Sprint(got) != "[a:utf8 0: ü]" {
				t.Errorf("%q as %q: %q, %v", text, named, got, err)
			}
		}
	}
}

func TestUndecodableBytes(t *testing.T) {
	for text, want := range map[string]string{"a,b\n1,x\n2,\x81\n": "t.csv:3:3: not shift_jis", "\xFF\xFE\x00\x00a\x00\x00\x00": "UTF-32"} {
		if _, err := readAsCommands("t.csv", strings.NewReader(text), Options{Encoding: "shift_jis"}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v; want %q", text, err, want)
		}
	}
}

// A stray byte costs only its line if the log is known to be UTF-8, or is being followed.
func TestStrayByteInLog(t *testing.T) {
	lines := []string{"2026-05-14 10:00:00 INFO a\n", "2026-05-14 10:00:01 INFO \xff b\n", "2026-05-14 10:00:02 INFO c\n"}
	if got, err := readAsCommands("x.log", strings.NewReader(strings.Join(lines, "")), Options{Encoding: "utf-8"}); err != nil || len(got[1:]) != 2 {
		t.Errorf("with the flag: %q, %v", got, err)
	}
	synctest.Test(t, func(t *testing.T) {
		if got, err := readAsCommands("pipe", slowly(lines, time.Second), Options{Wait: time.Millisecond}); err != nil || len(got[1:]) != 2 {
			t.Errorf("on a pipe: %q, %v", got, err)
		}
	})
}
