// Package testrun lets a test find out whether it is part of the default run or the long run.
//
// The default run, go test ./..., is short and repeatable: seeds are fixed, and no test asserts how long something
// takes. The long run, make full, sets TIDEMILL_TEST_LONG=1. It adds the longest tests, the full sizes, new seeds and
// the time limits, so it needs a quiet machine.
//
// The default run also skips tests that take many seconds, most of which wait for leases or gossip.
// TIDEMILL_TEST_SLOW=1 enables only these tests in addition, and CI sets it.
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

// OnlyLong skips a test in the default run. why is the reason that the test is slow.
func OnlyLong(t testing.TB, why string) {
	t.Helper()
	if !Long() {
		t.Skip(why + "; TIDEMILL_TEST_LONG=1 runs it")
	}
}

// Slow skips a test that takes many seconds, unless this is the long run or TIDEMILL_TEST_SLOW is 1. why is the reason
// that the test is slow.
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

// FewChecks limits each rapid property in t to n cases in the default run, and seeds them with Seed. Explicit rapid
// flags take precedence. t must not be parallel, because the flags are global to the process.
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
		t.Cleanup(func() { _ = f.Value.Set(f.DefValue) }) // setting a flag to its default cannot fail
	}
}
