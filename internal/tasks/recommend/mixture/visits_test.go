package mixture

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// trainOnBaskets trains on visits of three items with one time. The items of a basket belong together, and baskets are random.
func trainOnBaskets(t *testing.T) *trainer {
	x, r := newTrainer(t), rand.New(rand.NewPCG(1, 2))
	var line, user, basket int
	x.train(6000, func() (int, string) {
		if line%3 == 0 {
			user, basket = r.IntN(300), r.IntN(40)
		} else {
			x.now -= 10_000
		}
		line++
		return user, name(3*basket + line%3)
	})
	return x
}

// A row is scored as a request before its visit would be. A request that names the items so far still gets the rest of the basket.
func TestLinesOfOneVisit(t *testing.T) {
	x := trainOnBaskets(t)
	s, now := x.server(false), x.now+1e6
	earlier := []request{{item: name(60), ms: now - 1e6}}
	during := append([]request{{item: name(2), ms: now}, {item: name(1), ms: now}}, earlier...)
	p := x.predict(s, request{item: name(0), ms: now, history: during}, request{item: name(0), ms: now, history: earlier})
	if p[0] != p[1] || p[0] > 0.05 {
		t.Errorf("the probability is %v with the other lines of the visit, and %v without them", p[0], p[1])
	}
	x.predict(s, request{ms: now, history: during, top: 1, noRepeats: true})
	if got := x.output(s, "items"); !slices.Equal(got, []string{name(0)}) {
		t.Errorf("the basket is completed with %v", got)
	}
}

// Without repeats, an answer has no item of a long history, and says so if the history may have been cut.
func TestRepeatsOfLongHistories(t *testing.T) {
	x := trainOnBaskets(t)
	x.model.maxHistoryLen = 20
	s := x.server(false)
	for _, events := range []int{19, 20, 100} {
		q := request{ms: x.now, top: 120, noRepeats: true}
		for i := range events {
			q.history = append(q.history, request{item: name(i), ms: x.now - 1})
		}
		x.predict(s, q)
		items, reasons := x.output(s, "items"), x.output(s, "why")
		if len(items) != 120-events || strings.Contains(reasons[0], "cut to 20 events") != (events == 20) {
			t.Errorf("a history of %d events gets %d items, the first of them because: %s", events, len(items), reasons[0])
		}
	}
}

// Once the model's events span more than the window, any history may lack some of them.
func TestRepeatsBeyondTheWindow(t *testing.T) {
	x := trainOnBaskets(t)
	x.model.historyWindow = 48 * time.Hour
	s := x.server(false)
	for age, want := range map[time.Duration]bool{47 * time.Hour: false, 49 * time.Hour: true} {
		x.predict(s, request{ms: age.Milliseconds(), noRepeats: true})
		if why := x.output(s, "why")[0]; strings.HasSuffix(why, "cut to 2d") != want {
			t.Errorf("%v after the first event, the reason is: %s", age, why)
		}
	}
}
