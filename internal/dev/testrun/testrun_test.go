package testrun

import "testing"

func TestRuns(t *testing.T) {
	t.Setenv("TIDEMILL_TEST_LONG", "")
	t.Setenv("TIDEMILL_TEST_SEED", "")
	if seed := Seed(t); Size(2, 3) != 2 || seed != 1 {
		t.Errorf("the default run has size %d and seed %d", Size(2, 3), seed)
	}
	t.Setenv("TIDEMILL_TEST_LONG", "1")
	if a, b := Seed(t), Seed(t); Size(2, 3) != 3 || a == b {
		t.Errorf("the long run has size %d and seeds %d and %d", Size(2, 3), a, b)
	}
	t.Setenv("TIDEMILL_TEST_SEED", "7")
	if seed := Seed(t); seed != 7 {
		t.Errorf("seed %d, want the one that is given", seed)
	}
}

func TestSlow(t *testing.T) {
	for _, c := range []struct {
		long, slow string
		runs       bool
	}{{"", "", false}, {"1", "", true}, {"", "1", true}} {
		t.Setenv("TIDEMILL_TEST_LONG", c.long)
		t.Setenv("TIDEMILL_TEST_SLOW", c.slow)
		ran := false
		t.Run("", func(t *testing.T) {
			SkipUnlessSlow(t, "an example")
			ran = true
		})
		if ran != c.runs {
			t.Errorf("%+v: ran is %t", c, ran)
		}
		if large := SlowSize(t, false, true); large != c.runs {
			t.Errorf("%+v: the slow size is used: %t", c, large)
		}
	}
}
