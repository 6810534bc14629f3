package graphfile

import (
	"slices"
	"testing"
)

// In the table of ops, inputs and outputs refer only to attributes that their op has, and these have the right kind.
func TestOpArgumentsNameAttributesOfTheirOp(t *testing.T) {
	if len(ops().allowed) == 0 || len(ops().refused) == 0 {
		t.Fatalf("the table has %d ops and %d refusals", len(ops().allowed), len(ops().refused))
	}
	for op, sig := range ops().allowed {
		kinds := map[string]string{}
		for _, a := range sig.attrs {
			kinds[a.name] = a.kind
		}
		for _, a := range slices.Concat(sig.in, sig.out) {
			if a.fixed == 0 && kinds[a.attr] != "type" && kinds[a.list] != "list(type)" {
				t.Errorf("op %s: %+v has no type", op, a)
			}
			if a.number != "" && kinds[a.number] != "int" {
				t.Errorf("op %s: %+v has no count", op, a)
			}
		}
	}
}
