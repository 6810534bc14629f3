// Package leasetest is the conformance suite for lease.Store. Every implementation must pass it.
package leasetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
)

// Open returns an empty store, closed by the test's cleanup.
type Open func(t *testing.T, opts lease.Options) lease.Store

// waitTimeout is the time after which a test stops waiting for an event and fails.
const waitTimeout = 30 * time.Second

// TTL is the TTL of the suite's expiring stores. It is the shortest that all implementations support.
const TTL = time.Second

// Run runs the conformance suite. The last argument is a function that wraps each test: pass synctest.Test for a purely
// in-process store, and nil otherwise.
func Run(t *testing.T, open Open, in func(*testing.T, func(*testing.T))) {
	if in == nil {
		in = func(t *testing.T, f func(*testing.T)) { f(t) }
	}
	for _, c := range []struct {
		name string
		run  func(*testing.T, Open)
	}{
		{"CompareAndSet", testCompareAndSet},
		{"Refusals", testRejectsInvalidInput},
		{"OneWinner", testOneCreateWins},
		{"OneUpdater", testOneUpdateWins},
		{"WatchOrder", testWatchOrder},
		{"WatchEnds", testWatchEnds},
		{"Expiry", testExpiry},
		{"UpdateKeepsAlive", testUpdateKeepsAlive},
		{"Lasting", testLongerTTL},
		{"Fencing", testFencing},
		{"Incarnation", testStoreIncarnationID},
	} {
		t.Run(c.name, func(t *testing.T) { in(t, func(t *testing.T) { c.run(t, open) }) })
	}
	// The model test runs outside the wrapper. It needs no clock, and rapid reads the test's deadline, which a synctest
	// bubble forbids.
	t.Run("Model", func(t *testing.T) { testRandomOpsMatchMap(t, open) })
}

func testCompareAndSet(t *testing.T, open Open) {
	ctx, s := testContext(t), open(t, lease.Options{})
	r1, err := s.Create(ctx, "jobs/a", []byte("1"))
	must(t, err)
	_, err = s.Create(ctx, "jobs/a", []byte("x"))
	requireErrorKind(t, err, tidemill.ErrExists)
	r2, err := s.Update(ctx, "jobs/a", []byte("2"), r1)
	must(t, err)
	if r2 <= r1 {
		t.Fatalf("revision %d after %d", r2, r1)
	}
	_, err = s.Update(ctx, "jobs/a", []byte("x"), r1)
	requireErrorKind(t, err, tidemill.ErrConflict)
	e, err := s.Get(ctx, "jobs/a")
	must(t, err)
	if string(e.Value) != "2" || e.Revision != r2 || e.Key != "jobs/a" || e.Deleted {
		t.Fatalf("got %+v, want value 2 at revision %d", e, r2)
	}
	requireErrorKind(t, s.Delete(ctx, "jobs/a", r1), tidemill.ErrConflict)
	must(t, s.Delete(ctx, "jobs/a", r2))
	_, err = s.Get(ctx, "jobs/a")
	requireErrorKind(t, err, tidemill.ErrNotFound)
	requireErrorKind(t, s.Delete(ctx, "jobs/a", r2), tidemill.ErrConflict)
	_, err = s.Update(ctx, "jobs/a", nil, r2)
	requireErrorKind(t, err, tidemill.ErrConflict)
	r3, err := s.Create(ctx, "jobs/a", nil)
	must(t, err)
	if r3 <= r2 {
		t.Fatalf("revision %d after %d", r3, r2)
	}
	for _, k := range []string{"jobs/b", "jobs.c.d", "other"} {
		_, err := s.Create(ctx, k, []byte(k))
		must(t, err)
	}
	for prefix, want := range map[string]int{"": 4, "jobs": 3, "jobs/": 2, "jobs.c.": 1, "jobs.c.d": 1, "none": 0} {
		list, err := s.List(ctx, prefix)
		must(t, err)
		if len(list) != want {
			t.Errorf("List(%q) has %d entries, want %d: %v", prefix, len(list), want, list)
		}
		for i := 1; i < len(list); i++ {
			if list[i-1].Key >= list[i].Key {
				t.Errorf("List(%q) is not sorted: %v", prefix, list)
			}
		}
	}
}

func testRejectsInvalidInput(t *testing.T, open Open) {
	ctx, s := testContext(t), open(t, lease.Options{})
	for _, key := range []string{"", "_x", ".a", "a.", "a..b", "a b", "a*", ">", "ü", string(make([]byte, 257))} {
		_, err := s.Create(ctx, key, nil)
		requireErrorKind(t, err, tidemill.ErrInvalid)
		_, err = s.Get(ctx, key)
		requireErrorKind(t, err, tidemill.ErrInvalid)
		requireErrorKind(t, s.Delete(ctx, key, 1), tidemill.ErrInvalid)
	}
	_, err := s.Create(ctx, "big", make([]byte, lease.MaxValue+1))
	requireErrorKind(t, err, tidemill.ErrInvalid)
	big := bytes.Repeat([]byte{7}, 512<<10)
	_, err = s.Create(ctx, "big", big)
	must(t, err)
	e, err := s.Get(ctx, "big")
	must(t, err)
	if !bytes.Equal(e.Value, big) {
		t.Fatal("a value of half a MiB came back changed")
	}
	_, err = s.Update(ctx, "never", nil, 0)
	requireErrorKind(t, err, tidemill.ErrConflict)
}

// runConcurrently runs f in n goroutines at once, and returns the indexes of those that returned nil. The others must return an
// error of the given kind.
func runConcurrently(t *testing.T, n int, kind error, f func(i int) error) (winners []int) {
	t.Helper()
	errs := make([]error, n)
	var start, done sync.WaitGroup
	start.Add(1)
	for i := range n {
		done.Go(func() {
			start.Wait()
			errs[i] = f(i)
		})
	}
	start.Done()
	done.Wait()
	for i, err := range errs {
		if err == nil {
			winners = append(winners, i)
		} else if !errors.Is(err, kind) {
			t.Errorf("racer %d: %v, want %v", i, err, kind)
		}
	}
	return winners
}

func testOneCreateWins(t *testing.T, open Open) {
	ctx, s := testContext(t), open(t, lease.Options{})
	for round := range 20 {
		key := fmt.Sprint("lease.", round)
		won := runConcurrently(t, 16, tidemill.ErrExists, func(i int) error {
			_, err := s.Create(ctx, key, []byte{byte(i)})
			return err
		})
		if len(won) != 1 {
			t.Fatalf("round %d: racers %v all won", round, won)
		}
		e, err := s.Get(ctx, key)
		must(t, err)
		if int(e.Value[0]) != won[0] {
			t.Fatalf("round %d: racer %d won, racer %d is stored", round, won[0], e.Value[0])
		}
	}
}

func testOneUpdateWins(t *testing.T, open Open) {
	ctx, s := testContext(t), open(t, lease.Options{})
	rev, err := s.Create(ctx, "counter", nil)
	must(t, err)
	for range 20 {
		revs := make([]uint64, 16)
		won := runConcurrently(t, 16, tidemill.ErrConflict, func(i int) (err error) {
			revs[i], err = s.Update(ctx, "counter", []byte{byte(i)}, rev)
			return err
		})
		if len(won) != 1 {
			t.Fatalf("racers %v all updated revision %d", won, rev)
		}
		rev = revs[won[0]]
	}
}

func testWatchOrder(t *testing.T, open Open) {
	ctx, s := testContext(t), open(t, lease.Options{})
	a, err := s.Create(ctx, "w/a", []byte("1"))
	must(t, err)
	_, err = s.Create(ctx, "other", []byte("1"))
	must(t, err)
	gone, err := s.Create(ctx, "w/gone", nil)
	must(t, err)
	must(t, s.Delete(ctx, "w/gone", gone))
	w, err := s.Watch(ctx, "w/")
	must(t, err)
	if e := Next(t, w); e.Key != "w/a" || string(e.Value) != "1" || e.Revision != a {
		t.Fatalf("first came %+v, want w/a", e)
	}
	if e := Next(t, w); e.Key != "" {
		t.Fatalf("then came %+v, want the caught-up mark", e)
	}
	a, err = s.Update(ctx, "w/a", []byte("2"), a)
	must(t, err)
	if e := Next(t, w); e.Key != "w/a" || string(e.Value) != "2" || e.Revision != a {
		t.Fatalf("got %+v, want w/a at revision %d", e, a)
	}
	b, err := s.Create(ctx, "w/b", nil)
	must(t, err)
	if e := Next(t, w); e.Key != "w/b" || e.Revision != b || len(e.Value) != 0 {
		t.Fatalf("got %+v, want w/b", e)
	}
	must(t, s.Delete(ctx, "w/a", a))
	if e := Next(t, w); e.Key != "w/a" || !e.Deleted || e.Revision != a {
		t.Fatalf("got %+v, want w/a deleted, last revision %d", e, a)
	}
}

func testWatchEnds(t *testing.T, open Open) {
	s := open(t, lease.Options{})
	ctx, cancel := context.WithCancel(testContext(t))
	_, err := s.Create(ctx, "k", nil)
	must(t, err)
	w, err := s.Watch(ctx, "")
	must(t, err)
	cancel()
	drain(t, w)
	if _, err := s.Watch(ctx, ""); err == nil {
		t.Error("a watch began with an ended context")
	}
	w, err = s.Watch(testContext(t), "")
	must(t, err)
	must(t, s.Close())
	drain(t, w)
}

func testExpiry(t *testing.T, open Open) {
	ctx, s := testContext(t), open(t, lease.Options{TTL: TTL})
	if s.TTL() != TTL {
		t.Fatalf("TTL is %v", s.TTL())
	}
	rev, err := s.Create(ctx, "session", []byte("me"))
	must(t, err)
	w, err := s.Watch(ctx, "session")
	must(t, err)
	if e := Next(t, w); e.Key != "session" || e.Deleted {
		t.Fatalf("first came %+v", e)
	}
	if e := Next(t, w); e.Key != "" {
		t.Fatalf("then came %+v, want the caught-up mark", e)
	}
	if e := Next(t, w); e.Key != "session" || !e.Deleted {
		t.Fatalf("then came %+v, want the expiry", e)
	}
	_, err = s.Get(ctx, "session")
	requireErrorKind(t, err, tidemill.ErrNotFound)
	_, err = s.Update(ctx, "session", nil, rev)
	requireErrorKind(t, err, tidemill.ErrConflict)
	again, err := s.Create(ctx, "session", nil)
	must(t, err)
	if again <= rev {
		t.Fatalf("the second epoch %d is not above the first %d", again, rev)
	}
}

// testUpdateKeepsAlive checks that an entry that is updated regularly outlives its TTL, and still expires when the updates
// stop. The expiry of a second entry, which is never updated, shows that the TTL has passed.
func testUpdateKeepsAlive(t *testing.T, open Open) {
	ctx, s := testContext(t), open(t, lease.Options{TTL: 2 * TTL})
	w, err := s.Watch(ctx, "")
	must(t, err)
	rev, err := s.Create(ctx, "kept", nil)
	must(t, err)
	_, err = s.Create(ctx, "left", nil)
	must(t, err)
	tick := time.NewTicker(TTL / 4)
	defer tick.Stop()
	for left := true; left; {
		select {
		case <-tick.C:
			rev, err = s.Update(ctx, "kept", nil, rev)
			must(t, err)
		case e := <-w:
			left = !(e.Key == "left" && e.Deleted)
		}
	}
	rev, err = s.Update(ctx, "kept", nil, rev)
	must(t, err)
	for e := Next(t, w); e.Key != "kept" || !e.Deleted; e = Next(t, w) {
	}
	_, err = s.Update(ctx, "kept", nil, rev)
	requireErrorKind(t, err, tidemill.ErrConflict)
}

// testLongerTTL checks that entries written with a longer TTL outlive the store's other entries, and can be read and watched
// like them.
func testLongerTTL(t *testing.T, open Open) {
	ctx, s := testContext(t), open(t, lease.Options{TTL: TTL})
	w, err := s.Watch(ctx, "")
	must(t, err)
	long := s.Lasting(3 * TTL)
	if s.TTL() != TTL || long.TTL() != 3*TTL {
		t.Fatalf("the TTL are %v and %v", s.TTL(), long.TTL())
	}
	rev, err := long.Create(ctx, "long", nil)
	must(t, err)
	rev, err = long.Update(ctx, "long", []byte("2"), rev)
	must(t, err)
	_, err = s.Create(ctx, "short", nil)
	must(t, err)
	for e := Next(t, w); e.Key != "short" || !e.Deleted; e = Next(t, w) {
		if e.Deleted {
			t.Fatalf("%s expired first", e.Key)
		}
	}
	e, err := s.Get(ctx, "long")
	must(t, err)
	if string(e.Value) != "2" || e.Revision != rev {
		t.Fatalf("got %+v, want value 2 at revision %d", e, rev)
	}
	for e := Next(t, w); e.Key != "long" || !e.Deleted; e = Next(t, w) {
	}
}

// testFencing checks that a holder that lost its entry can neither renew nor delete its successor's entry.
func testFencing(t *testing.T, open Open) {
	ctx, s := testContext(t), open(t, lease.Options{})
	old, err := s.Create(ctx, "owner", []byte("old"))
	must(t, err)
	must(t, s.Delete(ctx, "owner", old))
	young, err := s.Create(ctx, "owner", []byte("young"))
	must(t, err)
	_, err = s.Update(ctx, "owner", []byte("old"), old)
	requireErrorKind(t, err, tidemill.ErrConflict)
	requireErrorKind(t, s.Delete(ctx, "owner", old), tidemill.ErrConflict)
	e, err := s.Get(ctx, "owner")
	must(t, err)
	if e.Revision != young || young <= old {
		t.Fatalf("got %+v, want the entry of epoch %d, above %d", e, young, old)
	}
}

func testStoreIncarnationID(t *testing.T, open Open) {
	ctx, a, b := testContext(t), open(t, lease.Options{}), open(t, lease.Options{})
	first, err := a.Incarnation(ctx)
	must(t, err)
	again, err := a.Incarnation(ctx)
	must(t, err)
	other, err := b.Incarnation(ctx)
	must(t, err)
	if first == "" || first != again || first == other {
		t.Fatalf("one store is called %q and %q, another %q", first, again, other)
	}
	list, err := a.List(ctx, "")
	must(t, err)
	if len(list) != 0 {
		t.Fatalf("an empty store lists %v", list)
	}
}

// testRandomOpsMatchMap applies random operations to the store and to a map. It compares their results, and the state that a watcher
// ends up with.
func testRandomOpsMatchMap(t *testing.T, open Open) {
	ctx, s := testContext(t), open(t, lease.Options{})
	round := 0
	rapid.Check(t, func(t *rapid.T) {
		round++
		prefix := fmt.Sprintf("m%d/", round)
		wctx, cancel := context.WithCancel(ctx)
		defer cancel()
		w, err := s.Watch(wctx, prefix)
		must(t, err)
		want := map[string]lease.Entry{}
		var last uint64
		key := func() string { return prefix + rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "key") }
		value := func() []byte { return rapid.SliceOfN(rapid.Byte(), 0, 8).Draw(t, "value") }
		// expect picks the revision for a compare-and-set: usually the entry's current one, otherwise any earlier
		// revision or 0.
		given := []uint64{0}
		expect := func(k string) uint64 {
			if e, ok := want[k]; ok && rapid.IntRange(0, 3).Draw(t, "stale") > 0 {
				return e.Revision
			}
			return rapid.SampledFrom(given).Draw(t, "at")
		}
		put := func(k string, v []byte, rev uint64) {
			if rev <= last {
				t.Fatalf("revision %d after %d", rev, last)
			}
			last, want[k] = rev, lease.Entry{Key: k, Value: v, Revision: rev}
			given = append(given, rev)
		}
		t.Repeat(map[string]func(*rapid.T){
			"create": func(t *rapid.T) {
				k, v := key(), value()
				rev, err := s.Create(ctx, k, v)
				if _, ok := want[k]; ok {
					requireErrorKind(t, err, tidemill.ErrExists)
					return
				}
				must(t, err)
				put(k, v, rev)
			},
			"update": func(t *rapid.T) {
				k, v := key(), value()
				at := expect(k)
				rev, err := s.Update(ctx, k, v, at)
				if e, ok := want[k]; !ok || e.Revision != at {
					requireErrorKind(t, err, tidemill.ErrConflict)
					return
				}
				must(t, err)
				put(k, v, rev)
			},
			"delete": func(t *rapid.T) {
				k := key()
				at := expect(k)
				err := s.Delete(ctx, k, at)
				if e, ok := want[k]; !ok || e.Revision != at {
					requireErrorKind(t, err, tidemill.ErrConflict)
					return
				}
				must(t, err)
				delete(want, k)
			},
			"": func(t *rapid.T) {
				k := key()
				got, err := s.Get(ctx, k)
				e, ok := want[k]
				if !ok {
					requireErrorKind(t, err, tidemill.ErrNotFound)
					return
				}
				must(t, err)
				if got.Revision != e.Revision || !bytes.Equal(got.Value, e.Value) {
					t.Fatalf("got %+v, want %+v", got, e)
				}
			},
		})
		end := prefix + "end"
		_, err = s.Create(ctx, end, nil)
		must(t, err)
		seen := map[string]lease.Entry{}
		for e := Next(t, w); e.Key != end; e = Next(t, w) {
			switch {
			case e.Deleted:
				delete(seen, e.Key)
			case e.Key != "":
				seen[e.Key] = e
			}
		}
		if len(seen) != len(want) {
			t.Fatalf("the watcher ended with %v, want %v", seen, want)
		}
		for k, e := range want {
			if got := seen[k]; got.Revision != e.Revision || !bytes.Equal(got.Value, e.Value) {
				t.Fatalf("the watcher ended with %+v, want %+v", got, e)
			}
		}
	})
}

type fataler interface {
	Helper()
	Fatalf(string, ...any)
}

// Next returns the next entry of a watch, failing the test when none comes.
func Next(t fataler, w <-chan lease.Entry) lease.Entry {
	t.Helper()
	timer := time.NewTimer(waitTimeout)
	defer timer.Stop()
	select {
	case e, ok := <-w:
		if !ok {
			t.Fatalf("the watch ended")
		}
		return e
	case <-timer.C:
		t.Fatalf("nothing came from the watch in %v", waitTimeout)
	}
	return lease.Entry{}
}

func drain(t fataler, w <-chan lease.Entry) {
	t.Helper()
	timer := time.NewTimer(waitTimeout)
	defer timer.Stop()
	for {
		select {
		case _, ok := <-w:
			if !ok {
				return
			}
		case <-timer.C:
			t.Fatalf("the watch did not end in %v", waitTimeout)
		}
	}
}

func must(t fataler, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%v", err)
	}
}

func requireErrorKind(t fataler, err, kind error) {
	t.Helper()
	if !errors.Is(err, kind) {
		t.Fatalf("got error %v, want %v", err, kind)
	}
}

func testContext(t *testing.T) context.Context { return t.Context() }
