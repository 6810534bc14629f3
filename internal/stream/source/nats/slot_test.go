package nats

import (
	"fmt"
	"testing"
)

func TestSlotRemembersTheWindow(t *testing.T) {
	const step, n = 1000, 3 * requestWindow / 1000
	var s requestKeyIndex
	for i := range n {
		k := lastKeyedAppend{number: int64(i), seq: uint64(1 + i*step)}
		s.add(fmt.Sprint(i), k)
		s.add(fmt.Sprint(i), k) // a second reader indexes the same message again
	}
	for i := range n {
		want := int64(i)
		if (n-1-i)*step > requestWindow {
			want = -1
		}
		if got := s.find(fmt.Sprint(i)).number; got != want {
			t.Fatalf("key %d of %d has number %d, want %d", i, n, got, want)
		}
	}
	if len(s.keys) != requestWindow/step+1 {
		t.Errorf("%d keys are held", len(s.keys))
	}
}
