package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The contents of an untrusted file cannot inject escape sequences or extra lines into the output.
func TestCheckOfAStrangersFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "sent.csv")
	rows := "a,\x1b[31mb\n\x1b[2J\x1b]0;title\ax,1\n\"two\n9,999 rows would be produced, 0 refused\",2\n\"tab\there\",\"x\ny\"\n"
	if err := os.WriteFile(name, []byte(rows), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, more := range [][]string{nil, {"--json"}} {
		var out, errs bytes.Buffer
		run(t.Context(), append([]string{"produce", "--check", name}, more...), strings.NewReader(""), &out, &errs)
		all := out.String() + errs.String()
		if strings.ContainsAny(all, "\x1b\a") || strings.Contains(all, "\n9,999") || out.Len() == 0 {
			t.Errorf("%v: %q", more, all)
		}
	}
}
