package sim

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
)

// Script plays a scenario in a World in which every message takes one millisecond. Each line of a scenario is a comment
// (#), an operation (see Op), or one of these commands:
//
//	world staleness=0 partitions=2 rows=24 batch=4 lanes=0 every=16 workers=2 ps=2 trainers=2 servings=1
//	run MILLISECONDS
//	until CONDITION        round N, NODE round N, snapshot N, generation N, NODE leads,
//	                       NODE serves N, published N, torn, recorded (the job's
//	                       record has the state finished), finished
//	finish                 heal all faults, and run the job to its end
//
// Play returns the World's trace, one line per event, without times.
type Script struct {
	world      *World
	transcript []string
}

// Close releases the resources of the script's World.
func (s *Script) Close() {
	if s.world != nil {
		s.world.Close()
	}
}

// RunLine executes one line of a scenario, and returns the trace lines that it produced.
func (s *Script) RunLine(line string) (transcript []string, err error) {
	words := strings.Fields(line)
	if len(words) == 0 || words[0][0] == '#' {
		return nil, nil
	}
	s.transcript = nil
	if words[0] == "world" {
		return nil, s.createWorld(words[1:])
	}
	if s.world == nil {
		return nil, tidemill.Invalid("a scenario must begin with a world line", "")
	}
	w := s.world
	switch words[0] {
	case "run":
		d, err := strconv.ParseInt(words[1], 10, 64)
		if err != nil {
			return nil, tidemill.Invalid("run %q", "give milliseconds", words[1])
		}
		until := w.now + d*ms
		w.scheduleAfter(d*ms, func() {})
		w.run(func() bool { return w.now >= until })
	case "until":
		cond, err := s.parseCondition(words[1:])
		if err != nil {
			return nil, err
		}
		limit := w.now + 60_000*ms
		w.run(func() bool { return cond() || w.now > limit })
		if w.err == nil && !cond() {
			return s.transcript, fmt.Errorf("the condition was not reached: %s (%s)", line, w.describeStall())
		}
	case "finish":
		w.healAllFaults()
		w.run(w.hasEnded)
		if w.err == nil {
			w.checks.checkEndOfRun(w)
		}
	default:
		o, err := ParseOp(line)
		if err != nil {
			return nil, err
		}
		w.applyOp(o)
	}
	return s.transcript, w.err
}

func (s *Script) createWorld(args []string) error {
	c := Config{
		Partitions: 2, Rows: 24, Exactly: true, Batch: 4, Every: 16, Shards: 4, Workers: 2, PS: 2, Trainers: 2, Servings: 1,
		Bounded: true, Steady: true, MaxSteps: 1_000_000, Seed: 1,
	}
	for _, a := range args {
		key, value, _ := strings.Cut(a, "=")
		n, err := strconv.ParseInt(value, 10, 64)
		if err != nil {
			return tidemill.Invalid("the value in %q is not a number", "", a)
		}
		switch key {
		case "staleness":
			c.Staleness = int(n)
		case "partitions":
			c.Partitions = int(n)
		case "rows":
			c.Rows = int(n)
		case "batch":
			c.Batch = n
		case "lanes":
			c.Lanes = int(n)
		case "every":
			c.Every = n
		case "shards":
			c.Shards = int(n)
		case "workers":
			c.Workers = int(n)
		case "ps":
			c.PS = int(n)
		case "trainers":
			c.Trainers = int(n)
		case "servings":
			c.Servings = int(n)
		case "bounded":
			c.Bounded = n != 0
		default:
			return tidemill.Invalid("unknown world setting %q", "", key)
		}
	}
	s.world = New(c)
	s.world.SetTracer(func(format string, args ...any) { s.transcript = append(s.transcript, fmt.Sprintf(format, args...)) })
	s.world.startCluster()
	return nil
}

func (s *Script) parseCondition(words []string) (func() bool, error) {
	w := s.world
	last := words[len(words)-1]
	n, _ := strconv.ParseInt(last, 10, 64)
	round := func(x *node) bool { return x.up && x.ps != nil && x.ps.core.Round() >= n }
	switch {
	case len(words) == 2 && words[0] == "round":
		return func() bool { return slices.ContainsFunc(w.runningNodes("p"), round) }, nil
	case len(words) == 3 && words[1] == "round":
		return func() bool { return round(w.nodes[words[0]]) }, nil
	case words[0] == "snapshot":
		return func() bool { return w.checks.last != nil && w.checks.last.manifest.Number >= n }, nil
	case words[0] == "generation":
		return func() bool { return w.records.asg.Generation >= uint64(n) }, nil
	case words[0] == "published":
		return func() bool { return w.checks.published[n] }, nil
	case words[0] == "recorded":
		return func() bool { return w.records.asg.State == tidemill.JobFinished }, nil
	case words[0] == "finished":
		return w.hasEnded, nil
	case words[0] == "torn":
		return func() bool {
			return slices.ContainsFunc(s.transcript, func(t string) bool { return strings.HasSuffix(t, "torn") })
		}, nil
	case len(words) == 2 && last == "leads":
		return func() bool {
			x := w.nodes[words[0]]
			return x.trainer != nil && x.trainer.leads
		}, nil
	case len(words) == 3 && words[1] == "serves":
		return func() bool {
			x := w.nodes[words[0]]
			return x.serving != nil && x.serving.serves >= n
		}, nil
	}
	return nil, tidemill.Invalid("%q is not a valid condition", "see Script for the list of conditions", strings.Join(words, " "))
}
