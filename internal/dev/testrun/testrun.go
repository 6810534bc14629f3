// Package testrun tells a test which of three runs it is part of, and prepares a test process.
//
// The default run, go test ./..., is short and repeatable: seeds are fixed, no test asserts how long something takes,
// and no test takes more than five seconds.
//
// TIDEMILL_TEST_SLOW=1 adds the slow tier: tests that take longer, and further sizes and variants of default tests. CI
// runs it after the default run.
//
// The long run, make full, sets TIDEMILL_TEST_LONG=1. It includes the slow tier, and adds the longest tests, the full
// sizes, new seeds and the time limits, so it needs a quiet machine.
package testrun

import (
	"flag"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// IsLongTier reports whether this is the long run.
func IsLongTier() bool { return os.Getenv("TIDEMILL_TEST_LONG") == "1" }

// SkipUnlessLong skips a test in the default run. why is the reason that the test is slow.
func SkipUnlessLong(t testing.TB, why string) {
	t.Helper()
	if !IsLongTier() {
		t.Skip(why + "; TIDEMILL_TEST_LONG=1 runs it")
	}
}

// SlowAttribute is the key of the attribute that marks, in the output of go test -json, a test that does more in the
// slow tier. CI runs these tests again with TIDEMILL_TEST_SLOW=1.
const SlowAttribute = "slow"

// markSlowAndCheckTier marks t with SlowAttribute, and reports whether this run includes the slow tier.
func markSlowAndCheckTier(t testing.TB) bool {
	t.Attr(SlowAttribute, "TIDEMILL_TEST_SLOW=1")
	return IsLongTier() || os.Getenv("TIDEMILL_TEST_SLOW") == "1"
}

// SkipUnlessSlow skips a test unless the run includes the slow tier. why is the reason that the test is slow.
func SkipUnlessSlow(t testing.TB, why string) {
	t.Helper()
	if !markSlowAndCheckTier(t) {
		t.Skip(why + "; TIDEMILL_TEST_SLOW=1 runs it")
	}
}

// SlowSize returns slow if the run includes the slow tier, and short otherwise.
func SlowSize[T any](t testing.TB, short, slow T) T {
	if markSlowAndCheckTier(t) {
		return slow
	}
	return short
}

// Size returns long in the long run, and short otherwise.
func Size[T any](short, long T) T {
	if IsLongTier() {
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

// LimitPropertyChecks limits each rapid property in t to n cases in the default run, and seeds them with Seed. Explicit rapid
// flags take precedence. t must not be parallel, because the flags are global to the process.
func LimitPropertyChecks(t *testing.T, n int) {
	t.Helper()
	if IsLongTier() {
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
