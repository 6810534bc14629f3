package input

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	"github.com/tidemill/tidemill/internal/stream/source/folder"
)

func sortParts(parts []folder.Part) {
	slices.SortStableFunc(parts, func(a, b folder.Part) int { return compareNaturally(a.Name, b.Name) })
}

// compareNaturally compares two paths folder by folder. Digits count as numbers, so that day=2 comes before day=10.
func compareNaturally(a, b string) int {
	for a != "" && b != "" {
		m, n := leadingDigits(a), leadingDigits(b)
		var order int
		if m > 0 && n > 0 {
			x, y := strings.TrimLeft(a[:m], "0"), strings.TrimLeft(b[:n], "0")
			order = cmp.Or(cmp.Compare(len(x), len(y)), cmp.Compare(x, y))
		} else {
			m, n, order = 1, 1, cmp.Compare(rankOfByte(a[0]), rankOfByte(b[0]))
		}
		if order != 0 {
			return order
		}
		a, b = a[m:], b[n:]
	}
	return cmp.Compare(len(a), len(b))
}

func leadingDigits(s string) int { return len(s) - len(strings.TrimLeft(s, "0123456789")) }

// rankOfByte puts the end of a folder's name before all other bytes.
func rankOfByte(c byte) int {
	if c == '/' {
		return -1
	}
	return int(c)
}

// isExpandedPattern reports whether the arguments are what a shell makes of a pattern: three or more names in the order of text, which
// puts part-10 before part-2. Many locales ignore punctuation and case in that order.
func isExpandedPattern(given []string) bool {
	letters := make([]string, len(given))
	for i, name := range given {
		letters[i] = strings.Map(func(r rune) rune {
			if unicode.IsLetter(r) || unicode.IsDigit(r) {
				return unicode.ToLower(r)
			}
			return -1
		}, name)
	}
	return len(given) > 2 && (slices.IsSorted(given) || slices.IsSorted(letters))
}
