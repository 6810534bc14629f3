package sim

import "testing"

// Under any faults, a snapshot with deltas applied counts every row below its offsets exactly once. If it reaches the
// offsets of the next snapshot, it equals that snapshot. The function Check verifies that deltas do not change the
// job's result.
func TestDeltasUnderFaults(t *testing.T) {
	for _, staleness := range stalenesses(t) {
		var laid, missed, equal int
		for seed := uint64(1); seed <= uint64(*schedules+1)/2; seed++ {
			if *onlySeed != 0 {
				seed = *onlySeed
			}
			c := RandomConfig(seed, staleness, *perSchedule)
			c.Deltas = true
			w, err := Check(c, nil)
			if err != nil {
				report(t, c, staleness, err)
			}
			laid, missed, equal = laid+w.checks.appliedDeltas, missed+w.checks.missed, equal+w.checks.equal
			if *onlySeed != 0 {
				return
			}
		}
		t.Logf("staleness %d: %d deltas were laid, %d missed; %d times one stood at a snapshot's cut", staleness, laid, missed, equal)
		if laid == 0 || missed == 0 || equal == 0 {
			t.Errorf("staleness %d: no delta was laid, none was missed, or none stood at a snapshot's cut", staleness)
		}
	}
}
