package sparse

import (
	"cmp"
	"math/bits"
	"slices"
)

// IDAndPosition pairs a row's id with its position in a table or list.
type IDAndPosition struct {
	ID  uint64
	Row uint32
}

// SortByID sorts a by id, using b as scratch memory. It sorts by the highest three bytes in which the ids differ, and
// then recursively sorts the few ids that tie. It returns the sorted slice and the scratch slice, which may be a and b
// in either order.
func SortByID(a, b []IDAndPosition) ([]IDAndPosition, []IDAndPosition) {
	var or, and uint64 = 0, ^uint64(0)
	sorted := true
	for i, r := range a {
		or |= r.ID
		and &= r.ID
		sorted = sorted && (i == 0 || a[i-1].ID <= r.ID)
	}
	if sorted {
		return a, b
	}
	if len(a) <= 32 {
		slices.SortFunc(a, func(x, y IDAndPosition) int { return cmp.Compare(x.ID, y.ID) })
		return a, b
	}
	b = slices.Grow(b[:0], len(a))[:len(a)]
	low := max(0, bits.Len64(or^and)-24)
	for shift := low; shift < low+24; shift += 8 {
		if byte(or>>shift) == byte(and>>shift) {
			continue
		}
		var at [256]int
		for _, r := range a {
			at[byte(r.ID>>shift)]++
		}
		n := 0
		for i, c := range at {
			at[i] = n
			n += c
		}
		for _, r := range a {
			k := byte(r.ID >> shift)
			b[at[k]] = r
			at[k]++
		}
		a, b = b, a
	}
	for i, j := 0, 0; low > 0 && i < len(a); i = j {
		for j = i + 1; j < len(a) && a[j].ID>>low == a[i].ID>>low; j++ {
		}
		if j > i+1 {
			same, _ := SortByID(a[i:j:j], b[i:j:j])
			copy(a[i:j], same)
		}
	}
	return a, b
}
