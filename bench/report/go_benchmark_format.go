package report

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// sortedMetricUnits returns the units of a result: ns/op first, and the others sorted by name.
func (x *Result) sortedMetricUnits() []string {
	return slices.SortedFunc(maps.Keys(x.Metrics), func(a, b string) int {
		if (a == "ns/op") != (b == "ns/op") {
			if a == "ns/op" {
				return -1
			}
			return 1
		}
		return strings.Compare(a, b)
	})
}

// GoLines writes reports in the Go benchmark format: configuration lines, and then one line per result. It skips
// results without metrics.
func GoLines(w io.Writer, reports ...*Report) error {
	var err error
	print := func(format string, args ...any) {
		if err == nil {
			_, err = fmt.Fprintf(w, format, args...)
		}
	}
	for i, r := range reports {
		if i == 0 {
			print("goos: %s\ngoarch: %s\ncpu: %s\ncores: %d\nlevel: %s\n", r.Machine.OS, r.Machine.Arch, r.Machine.CPU, r.Machine.Cores, r.Machine.Level)
		}
		for _, x := range r.Results {
			if len(x.Metrics) == 0 {
				continue
			}
			print("Benchmark%s-%d\t%8d", goBenchmarkName(x.Name), r.Machine.Cores, x.N)
			for _, u := range x.sortedMetricUnits() {
				print("\t%s %s", formatDecimal(x.Metrics[u]), u)
			}
			print("\n")
		}
	}
	return err
}

// goBenchmarkName converts a result's name to a Go benchmark name, which starts with an upper-case letter and has no spaces.
func goBenchmarkName(s string) string {
	s = strings.Map(func(r rune) rune {
		if unicode.IsSpace(r) {
			return '_'
		}
		return r
	}, s)
	return strings.ToUpper(s[:1]) + s[1:]
}

// formatDecimal formats a number with at least four significant digits and no exponent.
func formatDecimal(v float64) string {
	switch a := max(v, -v); {
	case a == 0 || a >= 1000:
		return strconv.FormatFloat(v, 'f', 0, 64)
	case a >= 100:
		return strconv.FormatFloat(v, 'f', 1, 64)
	case a >= 10:
		return strconv.FormatFloat(v, 'f', 2, 64)
	case a >= 0.1:
		return strconv.FormatFloat(v, 'f', 4, 64)
	}
	s := strconv.FormatFloat(v, 'g', 4, 64)
	if strings.ContainsAny(s, "eE") {
		s = strconv.FormatFloat(v, 'f', 12, 64)
	}
	return s
}
