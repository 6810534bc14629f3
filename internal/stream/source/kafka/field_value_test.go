package kafka

import (
	"testing"
	"time"
)

func TestDigitsAreADateUnlessTheColumnHasAUnit(t *testing.T) {
	for unit, want := range map[time.Duration]time.Time{0: time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC), time.Second: time.Unix(20260301, 0)} {
		for _, v := range []fieldValue{{kind: kindInt32, i: 20260301}, {kind: kindText, b: []byte("20260301")}} {
			if err := v.toMicros(unit); err != nil || v.i != want.UnixMicro() || v.local != (unit == 0) {
				t.Errorf("unit %v: %+v, %v", unit, v, err)
			}
		}
	}
}
