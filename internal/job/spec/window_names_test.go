package spec_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/input/windowed"
)

// However a window spells the label, it never holds the row's own.
func TestWindowsReadTheLabelInAnyCase(t *testing.T) {
	for window, refused := range map[string]bool{"sum: Class * 2, within: 30d": true, "mean: CLASS, within: 30d": false, "lag: CLASS IGNORE NULLS": false} {
		doc := parse(t, "{model: m, stream: {topic: t}, time: {column: ts}, label: {column: class}, features: [{column: x}, {column: z}],"+
			" columns: [{name: x, "+window+"}, {name: z, max: NSWPRICE, within: 1h}]}")
		doc.SeparateWindowNames(schema())
		s, err := doc.Spec, doc.Check(schema())
		holdsEarlierLabels := err == nil && windowed.DependsOnLabel(s, &s.Columns[0]) && s.Columns[0].Within == 30*24*time.Hour
		if holdsEarlierLabels == refused || (refused && !strings.Contains(fmt.Sprint(err), "is the label")) {
			t.Errorf("%s: %+v, %v", window, s.Columns[0], err)
		}
	}
}
