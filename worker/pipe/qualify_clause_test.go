package pipe

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// As in DuckDB, a name in QUALIFY refers to the input's column, and to a selected column only if the input has none.
func TestQualifyPrefersTheInput(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.fill(1, 100)
	p, _ := w.join("a")
	for i, c := range []struct {
		query string
		rows  int64
		noted bool
	}{
		{"n * 2 AS n FROM m QUALIFY n >= 90", 10, true},
		{"n * 2 AS N FROM m QUALIFY N >= 90", 10, true},
		{"part AS n FROM m QUALIFY n >= 90", 10, true},
		{"n FROM m QUALIFY n >= 90", 10, false},
		{"n * 2 AS twice FROM m QUALIFY twice >= 90", 55, false},
		{"COUNT(*) OVER (PARTITION BY part ORDER BY ts RANGE BETWEEN INTERVAL '1' DAY PRECEDING AND CURRENT ROW) AS seen FROM m QUALIFY seen > 90", 10, false},
	} {
		name := fmt.Sprint("kept", i)
		_, notes, err := p.Submit(t.Context(), &wire.PipeOrder{SQL: []byte("INSERT INTO " + name + " SELECT " + c.query), UntilEnd: true}, nameIsFree)
		if err != nil {
			t.Fatal(c.query, err)
		}
		noted := strings.Contains(strings.Join(notes, "\n"), "QUALIFY reads")
		if st := w.reach(p, name, tidemill.JobFinished); st.Written != c.rows || noted != c.noted {
			t.Errorf("%s: %d rows, with the notes %q", c.query, st.Written, notes)
		}
	}
}

// A pipe that an earlier release has started goes on reading the selected column.
func TestQualifyOfAnEarlierRecord(t *testing.T) {
	if got := new(Record).selectedForQualify(topic(), topic()); !got.Equal(topic()) {
		t.Error(got)
	}
}
