// Package testrun tells a test which of the two runs it is part of.
//
// The default run, go test ./..., is short and repeatable: seeds are fixed, and no test asserts how long something takes. The long run,
// make full, sets TIDEMILL_TEST_LONG=1. It adds the longest tests, the full sizes, new seeds and the bounds on time, so it needs a quiet machine.
//
// The default run also leaves out tests of many seconds, most of which wait for leases or gossip. TIDEMILL_TEST_SLOW=1 adds these alone, as CI does.
package testrun

import (
	"flag"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// Long reports whether this is the long run.
func Long() bool { return os.Getenv("TIDEMILL_TEST_LONG") == "1" }

// OnlyLong skips a test in the default run. why says what makes the test slow.
func OnlyLong(t testing.TB, why string) {
	t.Helper()
	if !Long() {
		t.Skip(why + "; TIDEMILL_TEST_LONG=1 runs it")
	}
}

// Slow skips a test that takes many seconds, unless this is the long run or TIDEMILL_TEST_SLOW is 1. why says what takes the time.
func Slow(t testing.TB, why string) {
	t.Helper()
	if !Long() && os.Getenv("TIDEMILL_TEST_SLOW") != "1" {
		t.Skip(why + "; TIDEMILL_TEST_SLOW=1 runs it")
	}
}

// Size returns short in the default run and long in the long run.
func Size[T any](short, long T) T {
	if Long() {
		return long
	}
	return short
}

// Seed returns the seed for a test's random numbers, and logs it. It is TIDEMILL_TEST_SEED if that is set. Otherwise it is 1 in the default
// run and random in the long run.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed := Size(1, rand.Uint64())
	if text := os.Getenv("TIDEMILL_TEST_SEED"); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("TIDEMILL_TEST_SEED=%s: want a whole number, 0 or more", text)
		}
	}
	t.Logf("TIDEMILL_TEST_SEED=%d", seed)
	return seed
}

// FewChecks makes the properties of package rapid that t checks cheaper in the default run: n cases each, from the seed of Seed. Flags of
// rapid that are given take precedence. t must not be parallel, since the flags belong to the whole process.
func FewChecks(t *testing.T, n int) {
	t.Helper()
	if Long() {
		return
	}
	for name, value := range map[string]string{"rapid.checks": strconv.Itoa(n), "rapid.seed": strconv.FormatUint(Seed(t), 10)} {
		f := flag.Lookup(name)
		if f == nil {
			t.Fatalf("there is no flag %s: the test's package does not use rapid", name)
		}
		if f.Value.String() != f.DefValue {
			continue
		}
		if err := f.Value.Set(value); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = f.Value.Set(f.DefValue) }) // a default always parses
	}
}
