package spec

import (
	"fmt"
	"reflect"

	"github.com/goccy/go-yaml/ast"

	"github.com/tidemill/tidemill/internal/store/upgrade"
)

// Outdated returns a note, with its position, for each key in the file that is still accepted but has no effect.
func (d *Document) Outdated() []string {
	var notes []string
	if d.Says("gate.clip") {
		notes = append(notes, fmt.Sprintf("%s: gate.clip has no effect: versions are compared by their unclipped losses; leave it out", d.Place("gate.clip")))
	}
	return notes
}

// checkRulesKey checks the value of upgrade.RulesKey, which sets nothing.
func (d *decoder) checkRulesKey(pair *ast.MappingValueNode) {
	const path = upgrade.RulesKey
	at, value := d.pairValuePosition(pair), 0
	d.doc.places[path] = at
	d.decodeValue(path, pair.Value, reflect.ValueOf(&value).Elem())
	if what, remedy := upgrade.CheckRulesKey(value); what != "" && !d.hasProblemAlongPath(path) {
		d.fail(path, at, what, remedy)
	}
}
