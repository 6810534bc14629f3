package bench

import (
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/attacklog"
)

func TestCountPerKey(t *testing.T) {
	row := func(second int64, incident int, values ...string) attacklog.Row {
		return attacklog.Row{Time: time.Unix(second, 0), Values: values, Attack: attacklog.Attack{Incident: incident}}
	}
	log := attacklog.Log{
		Columns: []string{"user", "ip"},
		Keys:    [][]string{{"user"}, {"ip"}, {"user", "ip"}, {"user", "ip=1"}},
		Rows: []attacklog.Row{
			row(0, 0, "a", "1"),
			row(0, 0, "a", "2"),
			row(599, 0, "a", "1"),
			row(600, 0, "a", "3"),
			row(700, 1, "b", "1"),
			row(701, 1, "c", "1"),
			row(702, 0, "b1", ""),
			row(5000, 0, "a", "1"),
		},
	}
	want := [][]float64{{1, 2, 3, 2, 1, 1, 1, 1}, {1, 1, 2, 1, 2, 3, 1, 1}, {1, 1, 2, 1, 1, 1, 1, 1}, {1, 0, 2, 0, 1, 1, 0, 1}}
	for i, key := range log.Keys {
		if got := countPerKey(log, key); !slices.Equal(got, want[i]) {
			t.Errorf("counts by %v: got %v, want %v", key, got, want[i])
		}
	}
	key, counts, _, err := bestCountPerKey(log, "")
	if err != nil || !slices.Equal(key, []string{"ip"}) || !slices.Equal(counts, want[1]) {
		t.Errorf("the best key is %v with the counts %v, error %v", key, counts, err)
	}
}

// The peer must be a real rival on the generated bursts. It cannot see a changed level, which adds no rows.
func TestCountPerKeyOnGeneratedLogs(t *testing.T) {
	burst, level := [2]float64{0.85, 1}, [2]float64{0.3, 0.7}
	ranges := map[string][2]float64{
		"brute force": burst, "distributed brute force": burst, "early brute force": burst, "password spraying": burst,
		"path scan": burst, "request flood": burst, "tripled latency": level, "errors after zeros": level,
	}
	for _, log := range attacklog.All(1) {
		results, err := measureAttacks(log, make([]float64, len(log.Rows)), nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range results {
			auc := r.Peers[CountPerKey].AUC
			if want, ok := ranges[r.Kind]; ok && (auc < want[0] || auc > want[1]) {
				t.Errorf("%s: the count by %v has an AUC of %.3f, want %v", r.Kind, r.CountKey, auc, want)
			}
			delete(ranges, r.Kind)
		}
	}
	if len(ranges) > 0 {
		t.Errorf("no log has the kinds %v", ranges)
	}
}

func TestMeasureAttacks(t *testing.T) {
	rows := make([]attacklog.Row, 8)
	rows[1].Attack = attacklog.Attack{Kind: "burst", Incident: 1}
	rows[2].Attack = rows[1].Attack
	rows[4].Attack = attacklog.Attack{Kind: "burst", Incident: 2}
	rows[6].Attack = attacklog.Attack{Kind: "slow", Incident: 3}
	own := []float64{0, 9, 8, 1, 7, 2, 3, 4}
	// The peer's three alerts are rows 1, 2 and 3. With one false alert it also gets row 4, but not row 6.
	peer := []float64{0, 9, 8, 7, 7, 5, 4, 0}
	got, err := measureAttacks(attacklog.Log{Rows: rows, Keys: [][]string{{}}}, own, []int{1, 6, 7}, map[string][]float64{"peer": peer})
	if err != nil || len(got) != 2 {
		t.Fatalf("got %v, error %v", got, err)
	}
	if got[0].Kind != "burst" || got[0].Incidents != 2 || got[1].Kind != "slow" || got[1].Incidents != 1 {
		t.Fatalf("got %+v", got)
	}
	for name, c := range map[string][2]AttackDetection{
		"burst":       {got[0].AttackDetection, {Detection{1, 1}, 1, 1, 1}},
		"slow":        {got[1].AttackDetection, {Detection{0.75, 0.5}, 1, 1, 1}},
		"peer, burst": {got[0].Peers["peer"], {Detection{11.5 / 12, 2.75 / 3}, 1, 1, 2}},
		"peer, slow":  {got[1].Peers["peer"], {Detection{0.5, 1.0 / 3}, 0, 1, 0}},
	} {
		got, want := c[0], c[1]
		if math.Abs(got.AUC-want.AUC)+math.Abs(got.AveragePrecision-want.AveragePrecision) < 1e-9 {
			got.Detection = want.Detection
		}
		if got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}

func TestReadScoredRows(t *testing.T) {
	read := func(text string) (scoredRows, error) {
		path := filepath.Join(t.TempDir(), "scored.csv")
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return readScoredRows(path, 1)
	}
	got, err := read("alert,label,prediction\ntrue,1,9\nfalse,0,0.5\ntrue,1,4\n")
	if want := (scoredRows{[]float64{0, 1}, []float64{0.5, 4}, []int{1}}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, error %v, want %v", got, err, want)
	}
	for text, want := range map[string]string{
		"label,prediction\n0,1\n1,2\n":                  "need the columns",
		"alert,label,prediction\ntrue,1,9\nfalse,0,x\n": "row 2",
	} {
		if _, err := read(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got the error %v, want %q", text, err, want)
		}
	}
}
