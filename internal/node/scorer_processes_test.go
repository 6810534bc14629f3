package node

import (
	"maps"
	"testing"
	"time"
)

func TestCrashesAreReportedForAWhile(t *testing.T) {
	var c scorerCrashes
	began := time.Date(2026, 1, 2, 3, 0, 0, 0, time.UTC)
	c.add("a", RoleServing, "first", began)
	c.add("b", RoleServing, "only", began)
	c.add("a", RoleTrainer, "second", began.Add(time.Minute))
	want := map[string]string{"a": "crash 2 was at 2026-01-02T03:01:00Z, in role trainer: second"}
	if got := c.describe(began.Add(crashReportedFor + time.Second)); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
