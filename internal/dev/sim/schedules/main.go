// Command schedules simulates random schedules and reports the first that violates an invariant:
//
//	go run ./internal/dev/sim/schedules -n 3000
//
// Schedule i has seed i, and the staleness cycles through 0, 2 and −1. After a violation, the command prints it and
// exits with status 1.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"

	"github.com/tidemill/tidemill/internal/dev/sim"
)

func main() { os.Exit(run(os.Args[1:], os.Stdout)) }

func run(args []string, out io.Writer) int {
	f := flag.NewFlagSet("schedules", flag.ContinueOnError)
	n := f.Uint64("n", 100, "schedules")
	from := f.Uint64("from", 1, "the first seed")
	events := f.Int("events", 200, "operations per schedule")
	stale := f.Int("staleness", 99, "run all schedules at this staleness")
	closer := f.String("closer", "", "concentrate the faults of all schedules on one role: w, p or t")
	if f.Parse(args) != nil {
		return 2
	}
	var steps, cuts int
	for i := *from; i < *from+*n; i++ {
		c := sim.MutationTestSchedule(i, *events)
		if *stale != 99 {
			c.Staleness = *stale
		}
		c = sim.RandomConfigForRole(i, c.Staleness, *events, *closer)
		w, err := sim.Check(c, nil)
		if err != nil {
			fmt.Fprintf(out, "schedule %d, staleness %d: %v\n", i, c.Staleness, err)
			return 1
		}
		steps, cuts = steps+w.EventCount(), cuts+w.SnapshotCount()
	}
	fmt.Fprintf(out, "%d schedules of %d operations passed: %d steps, %d snapshots\n", *n, *events, steps, cuts)
	return 0
}
