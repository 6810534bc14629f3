package spec

import "fmt"

// ObsoleteKeyNotes returns a note, with its position, for each key in the file that is still accepted but has no effect.
func (d *Document) ObsoleteKeyNotes() []string {
	var notes []string
	if d.SetsKey("gate.clip") {
		notes = append(notes, fmt.Sprintf("%s: gate.clip has no effect: versions are compared by their unclipped losses; leave it out", d.PositionOf("gate.clip")))
	}
	return notes
}
