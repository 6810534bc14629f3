package spec

import "fmt"

// Outdated returns a note, with its position, for each key in the file that is still accepted but has no effect.
func (d *Document) Outdated() []string {
	var notes []string
	if d.Says("gate.clip") {
		notes = append(notes, fmt.Sprintf("%s: gate.clip has no effect: versions are compared by their unclipped losses; leave it out", d.Place("gate.clip")))
	}
	return notes
}
