package control

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
)

// planCuts returns the usual positions of a job on the rows from begin to end, and the result of fewGateCuts.
func planCuts(begin, end int64, delay tidemill.Delay) (usual, few []int64, proofRows int64) {
	s := &tidemill.Spec{Label: tidemill.LabelSpec{Delay: delay}}
	s.Stream.Offsets = []int64{begin}
	usual = addCutsForLabelDelay(s, gateCutsAtBacklogTenths(s, tidemill.Cut{end}), delay.Rows)
	few, proofRows = fewGateCuts(s, usual, delay.Rows)
	return usual, few, proofRows
}

func TestFewGateCuts(t *testing.T) {
	forever := tidemill.Delay{Forever: true}
	for _, c := range []struct {
		rows             int64
		delay            tidemill.Delay
		versions         int
		first, proofRows int64
	}{
		{rows: 5000, delay: forever, versions: 10, first: 500, proofRows: 1000},
		{rows: 12_000, delay: forever, versions: 4, first: 3000, proofRows: 3000},
		{rows: 18_000, delay: forever, versions: 3, first: 9000, proofRows: 4500},
		{rows: 60_000, delay: forever, versions: 3, first: 40_000, proofRows: 4500},
		{rows: 6_000_000, delay: forever, versions: 3, first: 4_000_000, proofRows: 25_000},
		{rows: 60_000, versions: 5, first: 36_000, proofRows: 2250},
		{rows: 80_000, delay: tidemill.Delay{Rows: 1400}, versions: 22, first: 32_000, proofRows: 6667},
		{rows: 80_000, delay: tidemill.Delay{Rows: 20_000}, versions: 7, first: 32_000, proofRows: 1500},
	} {
		_, few, proofRows := planCuts(0, c.rows, c.delay)
		if len(few) != c.versions || few[0] != c.first || proofRows != c.proofRows {
			t.Errorf("%+v: cuts at %v, each tested on %d rows", c, few, proofRows)
		}
	}
}

// With few versions, the gate gets at least the usual number of rows, and versions exist for the last third of the rows.
func TestFewGateCutsLeaveEnoughRows(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		begin := rapid.Int64Range(0, 1_000_000).Draw(t, "begin")
		rows := rapid.OneOf(rapid.Int64Range(20, 50_000), rapid.Int64Range(20, 1e10)).Draw(t, "rows")
		delay := tidemill.Delay{Forever: rapid.Bool().Draw(t, "forever")}
		if !delay.Forever {
			delay.Rows = rapid.Int64Range(0, rows).Draw(t, "delay")
		}
		usual, few, proofRows := planCuts(begin, begin+rows, delay)
		if !slices.IsSorted(few) || few[0] <= begin || few[len(few)-1] != begin+rows {
			t.Fatalf("cuts at %v", few)
		}
		if len(few) > len(usual) {
			t.Errorf("%d versions instead of %d", len(few), len(usual))
		}
		if got, want := countTestRows(few, proofRows), countTestRows(usual, jobrecord.DefaultProofRows); got < want {
			t.Errorf("the gate gets %d rows instead of %d", got, want)
		}
		if following := begin + rows - few[0]; following < rows/3+delay.Rows && few[0] > usual[0] {
			t.Errorf("only %d rows follow the first version", following)
		}
	})
}

func TestCanMakeFewVersions(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*tidemill.Spec)
		want   bool
	}{
		"all rows exist":      {func(*tidemill.Spec) {}, true},
		"no end":              {func(s *tidemill.Spec) { s.Train.End = nil }, false},
		"rows are to come":    {func(s *tidemill.Spec) { s.Train.End = tidemill.Cut{5, 11} }, false},
		"gate.every":          {func(s *tidemill.Spec) { s.Gate.Every = 1 }, false},
		"an interval in rows": {func(s *tidemill.Spec) { s.Train.Snapshot.Rows = 5 }, false},
	} {
		s := &tidemill.Spec{}
		s.Train.End = tidemill.Cut{10, 8}
		c.change(s)
		if got := canMakeFewVersions(s, tidemill.Cut{10, 10}); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
