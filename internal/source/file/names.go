package file

import (
	"fmt"
	"slices"
	"strings"
)

// unique gives names that come again a number (id, id_1), and columns without a name the one that they would have without a
// header (c3). "" stays where out says that the column is left out. warnings tell of it.
func unique(names []string, out func(i int) bool) (renamed, warnings []string) {
	taken, given := make(map[string]bool, len(names)), make(map[string]bool, len(names)) // given: to a column before
	for _, n := range names {
		taken[n] = true
	}
	next := map[string]int{} // the number that a name's next column may get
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

// respell gives columns that differ from known ones in the case of letters alone the names of these: Amount is the amount
// that a topic has.
func respell(names []string, opts *Options) (warnings []string) {
	known := slices.Clone(opts.Names)
	for n := range opts.Types {
		known = append(known, n)
	}
	if opts.Schema != nil {
		for _, f := range opts.Schema.Fields() {
			known = append(known, f.Name)
		}
	}
	slices.Sort(known)
	known = slices.Compact(known)
	for i, n := range names {
		if _, there := slices.BinarySearch(known, n); n == "" || there {
			continue
		}
		like := ""
		for _, k := range known {
			if strings.EqualFold(k, n) && !slices.Contains(names, k) {
				if like != "" {
					like = ""
					break
				}
				like = k
			}
		}
		if like != "" {
			warnings = append(warnings, fmt.Sprintf("column %q is renamed %s, as it is called there", n, like))
			names[i] = like
		}
	}
	return warnings
}
