package windowed_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// userHistoryJob returns a job that recommends the values of cents to each card.
func userHistoryJob(n int, within time.Duration) *tidemill.Spec {
	by := []string{"card"}
	s := job(tidemill.MemorySpec{Name: task.HistoryColumn, Recent: "cents", N: n, By: by, Within: within})
	s.Label, s.Recommend = tidemill.LabelSpec{}, &tidemill.RecommendSpec{Column: "cents", By: by, Type: tidemill.ItemsInt64}
	return s
}

// A log reader, a worker and a request get the user's items and their times, while the pages grow through all sizes. Rows without a
// user have no history.
func TestUserHistories(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	log := steady(r, 900)
	for i := range log {
		if r.IntN(10) == 0 {
			log[i].card = ""
		}
	}
	const within = 3 * time.Hour
	for _, n := range []int{3, 70} {
		p := compile(t, userHistoryJob(n, within))
		table, pages, looker := remembered(t, p, p.Pages(), r, log), p.Pages(), windowed.Looker{Request: true}
		sameForWorker(t, p, r, log, table)
		longest := 0
		for i, row := range log {
			asked, err := p.Look(&looker, []*windowed.Pages{pages}, asRequest([]payment{row, row}), 0)
			if err != nil {
				t.Fatal(err)
			}
			for name, value := range map[string]func(payment) int64{
				task.HistoryColumn:      func(p payment) int64 { return p.cents },
				task.HistoryTimesColumn: func(p payment) int64 { return p.ms },
			} {
				want := recent(log, i, n, row.ms-within.Milliseconds(), row.ms, func(p payment) string {
					if p.cents < 0 || p.card == "" {
						return ""
					}
					return fmt.Sprint(value(p))
				})
				longest = max(longest, len(want))
				for _, got := range [][]string{listAt(t, table, name, i), listAt(t, asked, name, 0), listAt(t, asked, name, 1)} {
					if !slices.Equal(got, want) {
						t.Fatalf("n %d, row %d: %s is %v, want %v", n, i, name, got, want)
					}
				}
			}
			if _, err := p.Batch(pages, record(log[i:i+1])); err != nil {
				t.Fatal(err)
			}
		}
		if longest != n {
			t.Errorf("the longest history has %d items, want %d", longest, n)
		}
	}
}

// A user with few events takes a small page, in a reader and on the servers.
func TestShortHistoriesTakeLittleMemory(t *testing.T) {
	p := compile(t, userHistoryJob(256, time.Hour))
	var log []payment
	for i := range 300 {
		log = append(log, payment{card: fmt.Sprint(i % 100), ms: int64(i), cents: 1})
	}
	pages := p.Pages()
	if _, err := p.Batch(pages, record(log)); err != nil {
		t.Fatal(err)
	}
	var asked windowed.Asked
	newFakeServer(p).batch(t, &asked, 0, record(log))
	kept, pushed := 0, 0
	pages.Export(0, func(_ int, _ uint64, row []float32) { kept += 4 * len(row) })
	for table, written := range asked.Written {
		pushed += 4 * len(written) * p.Tables()[table].Dim
		if name := p.Tables()[table].Name; !strings.HasPrefix(name, "history.") || !windowed.HoldsWindows(name) {
			t.Errorf("the pages of table %s would not expire", name)
		}
	}
	if kept != pushed || kept > 100*200 {
		t.Errorf("100 users take %d bytes in a reader and %d on the servers, want at most 20,000 in both", kept, pushed)
	}
}
