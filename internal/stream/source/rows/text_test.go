package rows

import (
	"slices"
	"testing"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"pgregory.net/rapid"
)

// The check of a whole column agrees with a check of each value, also if a character is split between two values.
func TestFirstBadText(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		values := rapid.SliceOf(rapid.SampledFrom([]string{"", "a", "ë", "\xc3", "\xab", "北", "\xe5\x8c", "\x97"})).Draw(t, "values")
		b := array.NewStringBuilder(memory.DefaultAllocator)
		defer b.Release()
		b.AppendValues(values, nil)
		all := b.NewArray()
		defer all.Release()
		from := rapid.IntRange(0, len(values)).Draw(t, "from")
		to := rapid.IntRange(from, len(values)).Draw(t, "to")
		part := array.NewSlice(all, int64(from), int64(to))
		defer part.Release()
		want := slices.IndexFunc(values[from:to], func(s string) bool { return !utf8.ValidString(s) })
		if got := firstInvalidUTF8(part); got != want {
			t.Fatalf("first bad value is %d, want %d", got, want)
		}
	})
}
