package file

import (
	"reflect"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
)

// FuzzInferenceShortcuts compares the shortcuts of type inference with the general rules, on values separated by |.
func FuzzInferenceShortcuts(f *testing.F) {
	for _, seed := range []string{
		"0|-0|-12|0.25|-0.5|1.234|1.2345|007|999999999999999|9007199254740993|1.|.5|1e3|1.5e3",
		"1|2|3|12A|4|5|6|7", "5 kg|6kg|7 kg", "5kg|6kg|7kg|NA", "12A|2026-01-02|true|1,5", "5kg|A1|6kg|7kg",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, values string) {
		all, stopping := columnTypeEvidence{}, columnTypeEvidence{mayBeText: true}
		for v := range strings.SplitSeq(values, "|") {
			var quick, general columnTypeEvidence
			if quick.addIfPlainNumber([]byte(v)) && (!general.addIfNumber([]byte(v)) || !reflect.DeepEqual(quick, general)) {
				t.Fatalf("%q counts as %+v, want %+v", v, quick, general)
			}
			all.addText([]byte(v))
			stopping.addText([]byte(v))
		}
		all.resolveUnit()
		stopping.resolveUnit()
		want, wantWhy := all.chooseType()
		if got, why := stopping.chooseType(); !arrow.TypeEqual(got, want) || why != wantWhy {
			t.Fatalf("%q: %s (%s), want %s (%s)", values, got, why, want, wantWhy)
		}
	})
}
