package main

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/overlay"
)

// The command takes minutes, so this test only keeps its table in step with the source and the docs.
func TestTable(t *testing.T) {
	root, err := overlay.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join(root, "docs", "design", "gate.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range rules {
		if _, err := overlay.Apply(root, r.disablingEdits()); err != nil {
			t.Errorf("%s: %v", r.name, err)
		}
		if !regexp.MustCompile(`(?m)^\| ` + r.name + ` \|.*` + regexp.QuoteMeta("`"+r.needs+"`")).Match(page) {
			t.Errorf("docs/design/gate.md has no row for the rule %q with the case %s", r.name, r.needs)
		}
	}
}
