package sim

import (
	"fmt"
	"math/rand/v2"
	"sort"
	"strings"
)

// RandomConfig returns the configuration for a seed: a small cluster, and a schedule with the given number of faults and
// client requests. The seed also selects these variations:
//   - Two seeds in three append rows while the job runs. The others have a bounded job on a pre-filled stream.
//   - One seed in four has hot shards, which makes shards move.
//   - One seed in eight has disks whose fsync lies. The other disks keep all acknowledged data.
//   - Four seeds in seven have a job with 1 to 4 lanes. The others train each partition by itself.
func RandomConfig(seed uint64, staleness, events int) Config {
	return RandomConfigForRole(seed, staleness, events, "")
}

// RandomConfigForRole is like RandomConfig, but concentrates the faults on one role: "w" (workers), "p" (parameter servers) or "t"
// (trainers). If role is empty, the focus is chosen at random.
func RandomConfigForRole(seed uint64, staleness, events int, role string) Config {
	r := rand.New(rand.NewPCG(seed, 0x736368656475))
	c := Config{
		Seed: seed, Staleness: staleness, Partitions: 1 + int(seed%4), Batch: [...]int64{1, 8, 3, 12, 5}[seed%5], Every: 20 + r.Int64N(60),
		Shards: 8, Workers: 3, PS: 3, Trainers: 2, Servings: 2, Loss: 0.01, Duplicate: 0.02, MaxSteps: 2_000_000,
		Bounded: seed%3 == 0,
	}
	c.Rows = 20
	if c.Bounded {
		c.Rows = 20 + 8*events/c.Partitions
	}
	if seed%4 == 2 {
		c.Heat = seed
	}
	c.Ops = randomOps(r, &c, events, seed%8 == 5, role)
	if lanes := [...]int{4, 2, 0, 3, 1, 0, 0}[seed%7]; lanes > 0 {
		c.useLanes(r, lanes)
	}
	return c
}

// opsPerBreak is the number of operations between two pauses in a fault schedule. Only jobs that merge their partitions
// get such pauses, which leave time to commit a snapshot.
const opsPerBreak = 40

// useLanes makes the job merge its partitions into one log with the given number of parallel readers, or
// lanes. It also adapts the fault schedule. The topic of an unbounded job gains partitions. Most bounded jobs get no
// replayed rows, so that Check can compare their results. The schedule gets pauses that are long enough for a commit,
// so that the merge restarts from many different offsets.
func (c *Config) useLanes(r *rand.Rand, lanes int) {
	c.Lanes = lanes
	if lanes > 1 {
		c.Round, c.FirstBatch = r.IntN(2)*(lanes*int(c.Batch)-r.IntN(int(c.Batch))), r.IntN(2)
	}
	if !c.Bounded {
		c.Rows *= 1 + r.IntN(4)
	}
	partitions, replays := c.Partitions, !c.Bounded || r.IntN(3) == 0
	for i := range c.Ops {
		o := &c.Ops[i]
		o.At += int64(i/opsPerBreak) * 2 * leaseTTL
		switch {
		case o.Verb == "grow" && !replays:
			o.Verb, o.Args = "savepoint", nil
		case o.Verb == "produce" && i >= len(c.Ops)/3 && r.IntN(10) == 0:
			o.Verb, o.Args = "widen", o.Args[1:]
			partitions++
		case o.Verb == "produce":
			o.Args[0] = fmt.Sprint(r.IntN(partitions))
		}
	}
}

// randomOps draws random operations. Every lasting fault ends by itself, so any subset of a schedule is also a valid
// schedule.
func randomOps(r *rand.Rand, c *Config, events int, lies bool, closer string) []Op {
	name := func(role string, n int) string { return fmt.Sprintf("%s%d", role, 1+r.IntN(n)) }
	// Three schedules in four concentrate their faults on one role.
	focus := []string{"w", "p", "t", ""}[r.IntN(4)]
	if closer != "" {
		focus = closer
	}
	// Schedules that focus on workers leave longer gaps, so that the effects of each fault can play out. A rewind for
	// another reason would hide them.
	compoundPercent, gap := 6, int64(120*ms)
	if focus == "w" {
		compoundPercent, gap = 15, 400*ms
	}
	count := map[string]int{"w": c.Workers, "p": c.PS, "t": c.Trainers}
	process := func() string {
		if focus != "" && r.IntN(8) > 0 {
			return name(focus, count[focus])
		}
		switch x := r.IntN(c.Workers + c.PS + c.Trainers + c.Servings); {
		case x < c.Workers:
			return name("w", c.Workers)
		case x < c.Workers+c.PS:
			return name("p", c.PS)
		case x < c.Workers+c.PS+c.Trainers:
			return name("t", c.Trainers)
		}
		return name("s", c.Servings)
	}
	service := func() string { return services[r.IntN(len(services))] }
	anyone := func() string {
		if r.IntN(10) == 0 {
			return service()
		}
		return process()
	}
	ten := func(d int64) int64 { return d * ms }
	var ops []Op
	at := int64(300 * ms)
	for len(ops) < events {
		at += r.Int64N(gap)
		o := Op{At: at}
		if r.IntN(100) < compoundPercent && len(ops)+maxCompoundOps <= events {
			ops = append(ops, randomCompoundFault(r, c, at, name)...)
			at += r.Int64N(300 * ms)
			continue
		}
		switch x := r.IntN(100); {
		case x < 34:
			o.Verb, o.Args = "produce", []string{fmt.Sprint(r.IntN(c.Partitions)), fmt.Sprint(1 + r.IntN(40))}
			if c.Bounded {
				o.Verb, o.Args = "predict", []string{name("s", c.Servings)}
			}
		case x < 45:
			o.Verb, o.Args, o.For = "crash", []string{process()}, ten(r.Int64N(2*leaseTTL/ms))
		case x < 46:
			o.Verb, o.Args, o.For = "crash", []string{service()}, ten(1+r.Int64N(500))
		case x < 55:
			o.Verb, o.Args, o.For = "pause", []string{process()}, ten(20+r.Int64N(1500))
		case x < 57:
			o.Verb, o.Args, o.For = "pause", []string{service()}, ten(20+r.Int64N(400))
		case x < 66:
			o.Verb, o.Args, o.For = "cut", []string{anyone(), anyone()}, ten(20+r.Int64N(1200))
		case x < 69:
			o.Verb, o.Args, o.For = "slow", []string{anyone()}, ten(50+r.Int64N(600))
		case x < 72:
			o.Verb, o.For = "storm", ten(20+r.Int64N(300))
		case x < 78:
			o.Verb, o.For = "disk", ten(20+r.Int64N(700))
			o.Args = []string{[]string{"full", "failing", "partial", "slow"}[r.IntN(4)]}
			if lies && r.IntN(2) == 0 {
				o.Args[0] = "lying"
			}
		case x == 78:
			o.Verb, o.Args = "jump", []string{service(), fmt.Sprint(r.Int64N(4000) - 2000)}
		case x < 83:
			o.Verb, o.Args = "jump", []string{process(), fmt.Sprint(r.Int64N(4000) - 2000)}
		case x < 84:
			o.Verb, o.Args, o.For = "drain", []string{process()}, ten(r.Int64N(900))
		case x < 85:
			o.Verb, o.Args, o.For = "leave", []string{process()}, ten(100+r.Int64N(1500))
		case x < 87:
			o.Verb, o.Args, o.For = "upgrade", []string{process()}, ten(10+r.Int64N(200))
		case x < 88:
			o.Verb, o.Args = "join", []string{[]string{"w4", "p4", "t3", "s3"}[r.IntN(4)]}
		case x < 89:
			o.Verb, o.Args = "grow", []string{fmt.Sprint(1 + r.IntN(40))}
		case x < 92:
			o.Verb, o.For = "promote", ten(int64(x-88)*600)
		case x < 94:
			o.Verb, o.Args = "stray", []string{name("p", c.PS), fmt.Sprint(r.IntN(c.Partitions))}
		case x < 95:
			o.Verb, o.Args = "predict", []string{name("s", c.Servings)}
		case x < 96:
			o.Verb = "savepoint"
		case x < 98:
			o.Verb = []string{"keep", "keep", "unkeep"}[r.IntN(3)]
		case x < 99:
			o.Verb, o.Args = "evict", []string{process()}
		default:
			o.Verb, o.For = "hold", ten(20+r.Int64N(200))
		}
		ops = append(ops, o)
	}
	sort.SliceStable(ops, func(i, k int) bool { return ops[i].At < ops[k].At })
	return ops
}

// maxCompoundOps is the maximum number of operations in a compound fault.
const maxCompoundOps = 9

// randomCompoundFault draws a harmful combination of operations that independent draws would rarely produce.
func randomCompoundFault(r *rand.Rand, c *Config, at int64, name func(string, int) string) []Op {
	w, p, t := name("w", c.Workers), name("p", c.PS), name("t", c.Trainers)
	soon := at + ms + r.Int64N(60*ms)
	long := (1000 + r.Int64N(800)) * ms
	zombie := func(n string, at int64) []Op {
		// While the node is paused, its work is reassigned. The clock jump makes it believe that it still holds its
		// lease.
		return []Op{{At: at, For: long, Verb: "pause", Args: []string{n}}, {At: soon, Verb: "jump", Args: []string{n, "-4000"}}}
	}
	switch r.IntN(12) {
	case 0, 1, 6, 7: // a worker crashes after its last pushes have reached only some of the servers
		return []Op{{At: at, For: long, Verb: "cut", Args: []string{w, p, "push"}}, {At: soon, For: long, Verb: "crash", Args: []string{w}}}
	case 2, 9, 10: // an evicted worker gets no updates, and completes a push after its successor has started
		ops := []Op{
			{At: at, For: long / 3, Verb: "cut", Args: []string{w, p, "push"}}, {At: at, For: long, Verb: "cut", Args: []string{w, "kv"}},
			{At: at, For: long, Verb: "cut", Args: []string{"kv", w}}, {At: soon, Verb: "evict", Args: []string{w}}, {At: soon, Verb: "jump", Args: []string{w, "-4000"}},
		}
		for i := 0; i < c.Partitions && !c.Bounded; i++ {
			ops = append(ops, Op{At: at, Verb: "produce", Args: []string{fmt.Sprint(i), fmt.Sprint(1 + r.IntN(40))}})
		}
		return ops
	case 8: // savepoints are created while a collector runs, both on a slow disk
		ops := []Op{{At: at, Verb: "savepoint"}, {At: soon, For: long, Verb: "disk", Args: []string{"slow"}}}
		for range 3 {
			ops = append(ops, Op{At: at + r.Int64N(long), Verb: "keep"})
		}
		return ops
	case 3:
		return zombie(w, at)
	case 4:
		return zombie(p, at)
	}
	// The leader pauses during a snapshot, and resumes after another trainer has taken over.
	if r.IntN(2) == 0 {
		return append([]Op{{At: at, Verb: "savepoint"}}, zombie(t, at+(soon-at)/4)...)
	}
	// When the old leader resumes, its successor has rewound the job but has not committed a new snapshot.
	ops := append([]Op{{At: at + 15*ms, Verb: "savepoint"}}, zombie(t, at+15*ms+r.Int64N(25*ms))...)
	ops = append(ops, Op{At: at + 60*ms, Verb: "evict", Args: []string{t}}, Op{At: at + 60*ms, For: 200 * ms, Verb: "crash", Args: []string{p}})
	if !c.Bounded {
		ops = append(ops, Op{At: at, Verb: "produce", Args: []string{fmt.Sprint(r.IntN(c.Partitions)), fmt.Sprint(1 + r.IntN(40))}})
	}
	return ops
}

// MutationTestSchedule returns schedule i of the sequence that the mutation tests use. It has seed i, and the staleness cycles
// through 0, 2 and −1.
func MutationTestSchedule(i uint64, events int) Config {
	return RandomConfig(i, [...]int{0, 2, -1}[i/3%3], events)
}

// WithoutFaults returns the same job on the same stream without faults, and with one worker, one parameter server and one
// trainer.
func (c Config) WithoutFaults() Config {
	c.Loss, c.Duplicate, c.Ops, c.Deltas = 0, 0, nil, false
	c.Workers, c.PS, c.Trainers = 1, 1, 1
	return c
}

// Check runs the schedule of a configuration and returns the final state of the World. If the result must not depend on
// faults, Check compares it with that of a fault-free run. If the job merges its partitions, that run reads
// the same rows from one partition, sorted by time.
func Check(c Config, trace func(format string, args ...any)) (*World, error) {
	w := New(c)
	defer w.Close()
	if trace != nil {
		w.SetTracer(trace)
	}
	if err := w.Run(); err != nil {
		return w, err
	}
	if c.Staleness != 0 || !c.Bounded || w.final == nil || len(w.records.asg.Origins) > 0 {
		return w, nil
	}
	calm, log, cause := c.WithoutFaults(), w.log, "faults"
	if c.Lanes > 0 {
		calm.Partitions, log, cause = 1, [][]uint64{w.sortedByTime()}, "faults or partitions"
	}
	ref := New(calm)
	defer ref.Close()
	ref.log = log
	if err := ref.Run(); err != nil {
		return w, fmt.Errorf("without faults: %w", err)
	}
	a, ok := w.Final()
	b, ok2 := ref.Final()
	if ok != ok2 || a != b {
		return w, fmt.Errorf("seed %d: %s have changed the result from %x to %x", c.Seed, cause, b, a)
	}
	return w, nil
}

// failureSignature returns an error's message without digits and state details, so that similar failures compare equal.
func failureSignature(err error) string {
	s, _, _ := strings.Cut(err.Error(), " (")
	return strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' {
			return -1
		}
		return r
	}, s)
}

// ShrinkSchedule searches for a shorter schedule that fails in the same way, using at most tries runs. It removes halves, then
// quarters, and so on down to single operations.
func ShrinkSchedule(c Config, why error, tries int) Config {
	fails := func(ops []Op) bool {
		x := c
		x.Ops = ops
		_, err := Check(x, nil)
		return err != nil && failureSignature(err) == failureSignature(why)
	}
	for size := (len(c.Ops) + 1) / 2; size > 0 && tries > 0; {
		shorter := false
		for from := 0; from < len(c.Ops) && tries > 0; {
			to := min(from+size, len(c.Ops))
			ops := append(append([]Op(nil), c.Ops[:from]...), c.Ops[to:]...)
			tries--
			if fails(ops) {
				c.Ops, shorter = ops, true
			} else {
				from = to
			}
		}
		if !shorter || size > len(c.Ops) {
			size /= 2
		}
	}
	return c
}
