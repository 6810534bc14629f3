package tableload

import (
	"slices"

	"github.com/tidemill/tidemill"
)

// checkRelated refuses a file whose rows would be appended to those of a different table. own lists the file's columns, and earlier those
// of the files before it.
func (t *Table) checkRelated(name string, own, earlier []string) error {
	added := slices.DeleteFunc(slices.Clone(own), func(c string) bool { return slices.Contains(earlier, c) })
	shared := len(own) - len(added)
	neverTrained := slices.Contains(earlier, t.cfg.Label) && !slices.Contains(own, t.cfg.Label)
	if len(added) == 0 || !neverTrained && 2*shared > min(len(own), len(earlier)) {
		return nil
	}
	return tidemill.Invalid("%s has other columns than %s, such as %q, so its rows cannot follow those", "to look its columns up by a key, write --join "+name,
		name, t.parts.Parts[0].Name, added[0])
}
