package main

import (
	"slices"
	"testing"
)

// TestReplacementsFit checks that every replacement in the table still matches the source. It builds nothing, so it is
// fast.
func TestReplacementsFit(t *testing.T) {
	root, err := moduleRoot()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range mutants {
		if _, err := m.sources(root); err != nil {
			t.Errorf("%s: %v", m.name, err)
		}
	}
	for _, name := range quick {
		if !slices.ContainsFunc(mutants, func(m mutant) bool { return m.name == name }) {
			t.Errorf("there is no variant %q", name)
		}
	}
}
