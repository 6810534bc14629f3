// Package numtext formats numbers for messages, tables and charts.
package numtext

import "strconv"

// Count formats n with commas as thousands separators.
func Count(n int64) string {
	s := strconv.FormatInt(n, 10)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}
