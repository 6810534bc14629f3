package mixture

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/rules/task"
)

func name(item int) string { return "ü" + strconv.Itoa(item) }

// walks returns a log in which half of the events follow the user's last item. The others have a popularity that falls
// with the given power, and is flat for 1.
func walks(r *rand.Rand, users, items int, skew float64) func() (int, string) {
	last := make([]int, users)
	return func() (int, string) {
		u := r.IntN(users)
		last[u] = (last[u] + 1) % items
		if r.IntN(2) == 0 {
			last[u] = int(float64(items) * math.Pow(r.Float64(), skew))
		}
		return u, name(last[u])
	}
}

// The answer to any request equals that of asking for the probability of each item of the catalogue.
func TestTopItemsEqualThoseOfAScan(t *testing.T) {
	for _, skew := range []float64{1, 3} {
		r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
		x := newTrainer(t)
		x.train(7000, walks(r, 500, 2200, skew))
		known := x.knownItems()
		if len(known) < maxRankingLen+200 || x.state.catalogueSize() != int64(len(known)) {
			t.Fatalf("%d items are known, and the state counts %d", len(known), x.state.catalogueSize())
		}
		for k := range 16 {
			s := x.server(k%4 == 3)
			q := request{ms: x.now + r.Int64N(1e7), history: x.histories[r.IntN(600)], top: []int{0, 1, 100, 1000}[r.IntN(4)], noRepeats: r.IntN(2) == 0}
			if k%5 == 1 {
				q.among = append(slices.Clone(known[r.IntN(100):][:50]), "unknown", known[120], known[120])
			}
			for _, leader := range x.state.mostPopularItems[halfLives-1][:[]int{0, 5, maxRankingLen}[k%3]] {
				q.exclude = append(q.exclude, string(appendName(nil, x.tables[nameTable][leader.id])))
			}
			checkAnswer(t, x, s, q, known)
		}
		if x.scans == 0 {
			t.Error("no request has exhausted the leaders")
		}
	}
}

func checkAnswer(t *testing.T, x *trainer, s *Stepper, q request, known []string) {
	t.Helper()
	each := make([]request, len(known))
	for i := range each {
		each[i] = request{item: known[i], ms: q.ms, history: q.history}
	}
	var want []float64
	probability, sum := map[string]float64{}, 0.0
	for i, p := range x.predict(s, each...) {
		item := known[i]
		seen := slices.ContainsFunc(q.history, func(h request) bool { return h.item == item })
		sum += float64(p)
		if (!seen || !q.noRepeats) && !slices.Contains(q.exclude, item) && (q.among == nil || slices.Contains(q.among, item)) {
			probability[item], want = float64(p), append(want, float64(p))
		}
	}
	if sum > 1.0001 || sum < 0.5 {
		t.Errorf("the probabilities of all items add up to %v", sum)
	}
	slices.Sort(want)
	slices.Reverse(want)
	if q.top == 0 {
		want = want[:min(len(want), task.DefaultTop)]
	} else {
		want = want[:min(len(want), q.top)]
	}

	first := x.predict(s, q)[0]
	items, probabilities := x.output(s, task.ItemsOutput), x.output(s, task.ProbabilitiesOutput)
	if len(items) != len(want) || len(slices.Compact(slices.Sorted(slices.Values(items)))) != len(want) {
		t.Fatalf("the answer has %d items, want %d distinct ones", len(items), len(want))
	}
	near := func(a, b float64) bool { return math.Abs(a-b) <= 1e-6*b }
	for i, item := range items {
		p, _ := strconv.ParseFloat(probabilities[i], 64)
		if !near(probability[item], want[i]) || !near(p, want[i]) || i == 0 && !near(float64(first), p) {
			t.Fatalf("place %d has %s with %v, whose own probability is %v; a scan has %v there", i, item, p, probability[item], want[i])
		}
	}
}

// The weights move to the members that suit the log, and the reasons follow.
func TestLearnsWhatSuitsTheLog(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	place := make([]int, 100)
	for _, c := range []struct {
		name        string
		item        func(user int) int
		least, most float64 // of the loss, as a share of the baseline's
		why         string  // how the first reason begins
	}{
		{"sequences", func(u int) int { place[u] = (place[u] + 1) % 300; return (place[u] + 3*u) % 300 }, 0, 0.4, "follows "},
		// A user has a favourite among three items. With two equally likely items, each would also follow the other, and both
		// reasons would give the same probabilities.
		{"habits", func(u int) int { return 3*u + max(0, r.IntN(8)-5) }, 0, 0.2, "seen before"},
		{"noise", func(int) int { return int(300 * math.Pow(r.Float64(), 3)) }, 0.97, 1.02, ""},
	} {
		x := newTrainer(t)
		loss, baseline := x.train(12_000, func() (int, string) {
			u := r.IntN(len(place))
			return u, name(c.item(u))
		})
		if share := loss / baseline; share < c.least || share > c.most {
			t.Errorf("%s: the loss is %.3f, and the baseline's %.3f", c.name, loss, baseline)
		}
		s, history := x.server(false), x.histories[7]
		x.predict(s, request{ms: x.now, history: history})
		why := x.output(s, task.WhyOutput)[0]
		source, follows := strings.CutPrefix(why, "follows ")
		if !strings.HasPrefix(why, c.why) || follows && !slices.ContainsFunc(history, func(h request) bool { return h.item == source }) {
			t.Errorf("%s: the first reason is %q, want %q", c.name, why, c.why)
		}
		x.predict(s, request{ms: x.now})
		if why := x.output(s, task.WhyOutput); len(why) != task.DefaultTop || len(slices.Compact(why)) != 1 || why[0] != "popular" {
			t.Errorf("%s: a new user gets the reasons %q", c.name, why)
		}
		if x.scans > 0 {
			t.Errorf("%s: a request without filters has scanned the catalogue", c.name)
		}
	}
}

// An item leaves when its count has faded, and comes back without its old list.
func TestItemsFade(t *testing.T) {
	x, n := newTrainer(t), 0
	x.train(202, func() (int, string) {
		if n++; n <= 2 {
			return 0, name(n)
		}
		return 1, "hit"
	})
	pass := func(halfLives float64) {
		x.must(x.state.Merge((&update{rowCount: int64(halfLives * (1 << longestBits))}).appendEncoded(nil)))
	}
	check := func(want ...string) {
		t.Helper()
		s := x.server(false)
		x.predict(s, request{history: x.histories[0]})
		got := slices.Sorted(slices.Values(x.output(s, task.ItemsOutput)))
		if !slices.Equal(got, want) || !slices.Equal(x.knownItems(), want) || x.state.catalogueSize() != int64(len(want)) {
			t.Fatalf("the answer has %q, the tables %q and the state %d items, want %q", got, x.knownItems(), x.state.catalogueSize(), want)
		}
	}
	pass(1.9)
	check("hit", name(1), name(2))
	pass(0.2)
	check("hit")
	x.train(1, func() (int, string) { return 2, name(1) })
	check("hit", name(1))
	if id, _ := listOf(x.tables[listTable][idOf([]byte(name(1)))], x.state.trainedRows).entry(0); id != 0 {
		t.Error("an item that has faded keeps its list")
	}
	pass(10)
	check()
}

// A full table learns the present from the gradient of an item that it has no room for, so that its dead items fade.
func TestUnadmittedItemHasThePresentTick(t *testing.T) {
	const halfLives = 10
	x := newTrainer(t)
	x.must(x.state.Merge((&update{rowCount: halfLives << longestBits}).appendEncoded(nil)))
	id := idOf([]byte("new"))
	for k, table := range x.model.Tables() {
		x.tables[k][id] = make([]float32, table.Dim)
		engine.WriteRowForUnadmittedID(x.tables[k][id])
	}
	x.train(1, func() (int, string) { return 0, "new" })
	for k, table := range x.model.Tables() {
		row := x.tables[k][id]
		if tick := engine.DecayTickOf(row); tick != halfLives*engine.TicksPerHalving || isPresent(row, x.state.trainedRows) {
			t.Errorf("table %s has tick %d and count %v", table.Name, tick, row[engine.FadingHead])
		}
	}
}

// A list equals the one that its definition gives.
func TestListAgainstItsDefinition(t *testing.T) {
	type entry struct {
		id    uint64
		count float32
	}
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	l, want := make(neighbourList, listLen*entryLen), []entry(nil)
	for range 5000 {
		added := entry{idOf([]byte(name(int(200 * r.Float64() * r.Float64())))), 0.07 + r.Float32()}
		l.add(added.id, added.count)
		factor := 1 - added.count/listMemory
		at := slices.IndexFunc(want, func(e entry) bool { return e.id == added.id })
		if at >= 0 {
			added.count += want[at].count
		}
		for k := protectedEntries; len(want) == listLen && k < listLen && (at < 0 || want[at].id != added.id); k++ {
			if at < 0 || want[k].count <= want[at].count {
				at = k
			}
		}
		if at >= 0 {
			want = slices.Delete(want, at, at+1)
		}
		want = slices.Insert(want, 0, added)
		for k := range want {
			want[k].count *= factor
			if id, count := l.entry(k); id != want[k].id || count != float64(want[k].count) {
				t.Fatalf("entry %d is %d with %v, want %v", k, id, count, want[k])
			}
		}
	}
}

func TestFadeAndTotals(t *testing.T) {
	for k := range halfLives {
		sum := 0.0
		for rows := range int64(3000) {
			sum += fade(k, rows)
			far := rows * rows
			if got, want := fade(k, far), math.Exp2(-float64(far)/math.Exp2(float64(halfLifeBits(k)))); math.Abs(got-want) > 1e-12*want+1e-30 {
				t.Fatalf("half-life %d fades by %v in %d rows, want %v", k, got, far, want)
			}
		}
		if total := totalsAfter(3000)[k]; math.Abs(total-sum) > 1e-6*sum {
			t.Errorf("half-life %d has the total %v, want %v", k, total, sum)
		}
	}
}

func TestBadRequests(t *testing.T) {
	x := newTrainer(t)
	x.train(100, walks(rand.New(rand.NewPCG(1, 0)), 5, 20, 1))
	s := x.server(false)
	for _, top := range []int{-1, task.MaxTop + 1} {
		x.predict(s, request{top: top})
		if !errors.Is(s.Err(), tidemill.ErrInvalid) {
			t.Errorf("(top) %d gives the error %v", top, s.Err())
		}
	}
	if p := x.predict(s, request{among: []string{}}); s.Err() != nil || p[0] != 0 || len(x.output(s, task.ItemsOutput)) > 0 {
		t.Errorf("an empty (among) gives %v, %q and the error %v", p, x.output(s, task.ItemsOutput), s.Err())
	}
}

// Any bytes are either refused without a change, or give a state that can be stored and read again.
func FuzzState(f *testing.F) {
	x := newTrainer(f)
	x.train(20, walks(rand.New(rand.NewPCG(1, 0)), 5, 20, 1))
	whole, _ := x.state.AppendBinary(nil)
	f.Add(whole, x.step.result.Delta)
	f.Add(whole[:len(whole)-1], x.step.result.Delta[1:])
	f.Fuzz(func(t *testing.T, stored, delta []byte) {
		s, err := x.model.LoadLearned(stored)
		if err != nil {
			if !errors.Is(err, tidemill.ErrCorrupt) {
				t.Fatal(err)
			}
			return
		}
		mergeErr := s.Merge(delta)
		again, _ := s.AppendBinary(nil)
		if mergeErr != nil && (!errors.Is(mergeErr, tidemill.ErrCorrupt) || !bytes.Equal(again, stored)) {
			t.Fatalf("a refused update has changed the state, or has another error: %v", mergeErr)
		}
		if _, err := x.model.LoadLearned(again); err != nil {
			t.Fatalf("the state cannot be read again: %v", err)
		}
	})
}
