package snapshot

import (
	"testing"

	"github.com/tidemill/tidemill"
)

// A manifest gets the lowest format that holds it, so that as many older programs as possible can read it.
func TestManifestFormat(t *testing.T) {
	for _, c := range []struct {
		table       TableLayout
		lanes       tidemill.Cut
		given, want int
	}{
		{given: Format, want: 2},
		{given: WholeSumsFormat, want: 2},
		{table: TableLayout{Uses: true}, given: WholeSumsFormat, want: 3},
		{table: TableLayout{Lasts: 1}, given: WholeSumsFormat, want: 4},
		{table: TableLayout{Lasts: 1}, given: Format, want: 5},
		{table: TableLayout{Lasts: 1}, want: 5},
		{table: TableLayout{Lasts: 1}, lanes: tidemill.Cut{0}, given: WholeSumsFormat, want: 6},
	} {
		m := Manifest{Format: c.given, Lanes: c.lanes, Layout: Layout{Tables: []TableLayout{c.table}}}
		if got := m.minFormat(); got != c.want {
			t.Errorf("%+v: format %d", c, got)
		}
		m.Layout.Tensors = []TensorLayout{{BlockSize: minBlockSize}}
		if got := m.minFormat(); got != 7 {
			t.Errorf("%+v with small blocks: format %d", c, got)
		}
	}
}

// Stored jobs depend on these sizes.
func TestSpreadingBlockSize(t *testing.T) {
	for n, want := range map[int]int{1: 0, 1024: 0, 1025: 1024, 221 * 64: 1024, 32 << 10: 1024, 32<<10 + 1: 2048, 256 << 10: 8192, 256<<10 + 1: 0} {
		if got := SpreadingBlockSize(n); got != want {
			t.Errorf("a tensor of %d values gets blocks of %d, want %d", n, got, want)
		}
	}
}
