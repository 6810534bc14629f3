package cli_test

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/tidemill/tidemill/internal/cli/display"
)

func TestCount(t *testing.T) {
	for n, want := range map[int64]string{0: "0", 999: "999", 1000: "1,000", -123: "-123", -123456: "-123,456", -1234567: "-1,234,567", 1 << 40: "1,099,511,627,776"} {
		if got := display.Count(n); got != want {
			t.Errorf("count(%d) = %q, want %q", n, got, want)
		}
	}
}

func TestEscaper(t *testing.T) {
	for text, want := range map[string]string{
		"a\tb\nc é 中": "a\tb\nc é 中", "\x1b[2Jx": `\u001b[2Jx`, "\x07\r\x7f": `\u0007\u000d\u007f`, "\u009b31m": `\u009b31m`, "ab\u202edc": `ab\u202edc`, "\xff\x1b": "\xff" + `\u001b`,
	} {
		var b bytes.Buffer
		if n, err := (display.ControlCharEscaper{W: &b}).Write([]byte(text)); n != len(text) || err != nil || b.String() != want {
			t.Errorf("%q: %q, %d, %v; want %q", text, b.String(), n, err, want)
		}
	}
	in := "\u009b31m\x7f\x1b"
	text, err := json.Marshal(in)
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	_, _ = display.ControlCharEscaper{W: &b}.Write(text)
	var out string
	if err := json.Unmarshal(b.Bytes(), &out); err != nil || out != in {
		t.Errorf("JSON: %q is read as %q, %v", b.String(), out, err)
	}
}
