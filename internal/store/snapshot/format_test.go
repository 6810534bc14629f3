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
	}
}
