package main

import (
	"testing"

	"github.com/tidemill/tidemill/internal/dev/overlay"
)

// The command takes minutes, so this test only keeps its table in step with the source.
func TestTable(t *testing.T) {
	root, err := overlay.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range rules {
		if _, err := overlay.Apply(root, r.disablingEdits()); err != nil {
			t.Errorf("%s: %v", r.name, err)
		}
	}
}
