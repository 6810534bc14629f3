package attribution

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

func TestWords(t *testing.T) {
	row, _, err := array.RecordFromJSON(memory.DefaultAllocator,
		arrow.NewSchema([]arrow.Field{{Name: "text", Type: arrow.BinaryTypes.String}}, nil), strings.NewReader(`[{"text": "replaced"}]`))
	if err != nil {
		t.Fatal(err)
	}
	defer row.Release()
	// The word "good" adds 2 to the score. If "not" is present too, the two words together add -1.
	score := func(dst []float64, rows arrow.RecordBatch) ([]float64, error) {
		for i := range int(rows.NumRows()) {
			words, x := strings.Fields(rows.Column(0).ValueStr(i)), 5.0
			if slices.Contains(words, "good") {
				x += 2
				if slices.Contains(words, "not") {
					x -= 3
				}
			}
			dst = append(dst, x)
		}
		return dst, nil
	}
	long := strings.Fields("it is not good not")
	for i := range 3000 {
		long = append(long, fmt.Sprint("w", i))
	}
	for _, text := range [][]string{long[:5], long} {
		scored := 0
		got, err := WordContributions(row, 0, text, " ", score, func(n int) error { scored += n; return nil })
		if err != nil || scored > WordsScored {
			t.Fatalf("%d rows were scored: %v", scored, err)
		}
		if got[0].Word != "not" || got[1].Word != "good" || math.Abs(got[0].Values[0]+1.5)+math.Abs(got[1].Values[0]-0.5) > 1e-12 || got[2].Values[0] != 0 {
			t.Errorf("of %d words: %v", len(text), got[:3])
		}
	}
}
