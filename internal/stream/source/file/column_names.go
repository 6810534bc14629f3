package file

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tidemill/tidemill/internal/text/colname"
)

// makeNamesUnique makes column names unique. A repeated name gets a number (id, id_1), and an unnamed column gets its positional
// name (c3). A name stays empty if the callback reports that its column is omitted. Each renaming produces a warning.
func makeNamesUnique(names []string, out func(i int) bool) (renamed, warnings []string) {
	// The first set holds all names in use, and the second holds the names assigned to earlier columns.
	taken, given := make(map[string]bool, len(names)), make(map[string]bool, len(names))
	for _, n := range names {
		taken[n] = true
	}
	next := map[string]int{} // last numeric suffix used for each name
	free := func(name string) bool { return !taken[name] }
	for i, n := range names {
		switch {
		case n == "" && out(i):
		case n == "":
			n = fmt.Sprintf("c%d", i)
			for !free(n) {
				n += "_"
			}
			warnings = append(warnings, fmt.Sprintf("column %d has no name, and is called %s", i+1, n))
		case given[n] && n != "":
			again := n
			for !free(again) {
				next[n]++
				again = fmt.Sprintf("%s_%d", n, next[n])
			}
			warnings = append(warnings, fmt.Sprintf("two columns are called %s: column %d is called %s", n, i+1, again))
			n = again
		}
		renamed, taken[n], given[n] = append(renamed, n), true, true
	}
	return renamed, warnings
}

// knownColumnNames returns the column names that the caller has supplied in Names, Types and Schema.
func (o *Options) knownColumnNames() colname.Set {
	names := slices.AppendSeq(slices.Clone(o.Names), maps.Keys(o.Types))
	if o.Schema != nil {
		names = append(names, colname.ListFromSchema(o.Schema)...)
	}
	return colname.NewSet(names...)
}

// matchKnownNames renames each column whose name is another spelling of a known column, such as Amount for amount (see package
// colname). It returns a warning for each such name.
func matchKnownNames(names []string, opts *Options) (warnings []string) {
	known := opts.knownColumnNames()
	for i, n := range names {
		switch column, _ := known.Find(n); {
		case n == "" || column == n:
		case slices.Contains(names, column):
			warnings = append(warnings, fmt.Sprintf("column %q is kept apart from %s, although their names are alike", n, column))
		default:
			warnings = append(warnings, fmt.Sprintf("column %q is renamed %s", n, column))
			names[i] = column
		}
	}
	return warnings
}

// renameMembersToKnownColumns renames the JSON members whose names are other spellings of known columns. It records their original
// names, by which they are still looked up in the file. A member that Options.Columns declares keeps its name.
func (d *DetectedLayout) renameMembersToKnownColumns(names []string, opts *Options) {
	with := *opts
	with.Names = slices.Clone(opts.Names)
	for _, c := range opts.Columns {
		if slices.Contains(names, c.Name) {
			with.Names = append(with.Names, c.Name)
		}
	}
	members := slices.Clone(names)
	d.Warnings, d.members = append(d.Warnings, matchKnownNames(names, &with)...), map[string]string{}
	for i, column := range names {
		if column != members[i] {
			d.members[column] = members[i]
		}
	}
}
