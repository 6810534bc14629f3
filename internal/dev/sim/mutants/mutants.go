package main

// mutant is a deliberately broken variant of the product. It consists of small, exact source replacements, and selects
// the test that must detect them.
type mutant struct {
	name  string
	edits []sourceEdit
	args  []string // flags that select the schedules to run; for a variant tested by package roles, they select the test
	// roles is true if the broken code is outside the protocol state machines, so that only the tests of package roles
	// can detect it.
	roles bool
}

// sourceEdit replaces old with new in file. old must occur there exactly once.
type sourceEdit struct {
	file, old, new string
}

// mutants are the broken variants.
var mutants = []mutant{
	{"acknowledge before apply", []sourceEdit{{"ps/core/core.go",
		`		c.applyPush(e, ev.Floor, false)
		c.emit(Effect{Kind: Accept, ID: ev.ID})
		c.answerWaitingRequests()
`, `		n := len(c.out)
		c.applyPush(e, ev.Floor, false)
		late := slices.Clone(c.out[n:])
		c.out = c.out[:n]
		c.emit(Effect{Kind: Accept, ID: ev.ID})
		c.answerWaitingRequests()
		c.out = append(c.out, late...)
`}}, nil, false},
	{"no epoch check", []sourceEdit{{"ps/core/core.go",
		`	if !c.hasPartition(ev) {
		return false
	}
	if ev.Epoch < c.epochs[ev.Partition] {`,
		`	if !c.hasPartition(ev) {
		return false
	}
	if false {`}}, nil, false},
	{"no generation check", []sourceEdit{
		{"ps/core/core.go", `	case ev.Generation < c.generation:`, `	case false:`},
		{"ps/core/core.go", `	case ev.Generation > c.generation:`, `	case false && ev.ID > 0:`},
		// Also disable the check of the shard routes. Routes belong to a generation, so that check would mask the
		// missing one.
		{"ps/core/core.go", `	case ev.Routes < c.routes:`, `	case false && ev.ID > 1:`},
		{"ps/core/core.go", `	case ev.Routes > c.routes:`, `	case false && ev.ID > 2:`}}, nil, false},
	{"manifest before blobs", []sourceEdit{{"trainer/core/core.go",
		`			c.snapshot.marked[ev.Member] = true
`, `			c.snapshot.marked[ev.Member] = true
			c.handleSnapshotPartWritten(ev)
`}}, nil, false},
	{"version before blobs", []sourceEdit{{"internal/store/snapshot/version_write.go",
		`	if err := g.Wait(); err != nil {
		return err
	}
	to.sums.finish()
	m.Blobs = `,
		`	_ = g.Wait()
	to.sums.finish()
	m.Blobs = `}}, nil, false},
	{"marks outside the snapshot", []sourceEdit{
		{"ps/core/core.go", `	c.ledger = make([]ledgerEntry, len(ev.Epochs))
`, `	c.growLedger(len(ev.Epochs) - 1)
`},
		{"ps/core/core.go", `		c.ledger[p] = ledgerEntry{floor: next, next: next}
`, `		if c.ledger[p].next < next {
			c.ledger[p] = ledgerEntry{floor: next, next: next}
		}
`}}, nil, false},
	{"successor without fence", []sourceEdit{{"worker/core/core.go",
		`			if c.asked.wait == 0 {
				c.findResumePoint()`,
		`			if c.asked.wait == c.cfg.PS-1 {
				for i := range c.held {
					c.held[i] = ev.Held
				}
				c.findResumePoint()`}}, []string{"-closer", "w"}, false},
	// Catching this variant needs a commit that is delayed past a rewind. Only about one schedule in a hundred has
	// that.
	{"rewind without fence record", []sourceEdit{
		{"internal/store/snapshot/manifest.go", `	return c.Append(ctx, m.Number, data)`,
			`	if m.Fence != nil {
		return nil
	}
	return c.Append(ctx, m.Number, data)`},
		{"trainer/core/rewind.go", `	c.nextChainNumber, c.lastCommitted = ev.Number, r.Snapshot`, `	c.nextChainNumber, c.lastCommitted = ev.Number-1, r.Snapshot`}},
		[]string{"-n", "400"}, false},
	{"floor advanced too early", []sourceEdit{{"ps/core/core.go",
		`	m.next = e.rng.Next
`, `	m.next = e.rng.Next
	m.raiseFloor(m.next)
`}}, nil, false},
	{"overlapping range skipped silently", []sourceEdit{{"ps/core/core.go",
		`	return false, true
}`, `	return true, false
}`}}, nil, false},
	{"GC by age alone", []sourceEdit{{"internal/store/snapshot/deletion_plan.go",
		`		if ok && number <= last && !needed[name] {`, `		if ok && number < last-2 {`}}, nil, false},
	{"commit without all parts", []sourceEdit{{"trainer/core/rounds.go",
		`len(b.written) == len(c.shardServers) && !b.committing`, `len(b.written) > 0 && !b.committing`}}, nil, false},
	{"serving an unpublished version", []sourceEdit{{"serving/choose_served_version.go",
		`	return rec.Version, true`, `	return rec.Version + 1, true`}}, nil, false},
	{"duplicate push applied twice", []sourceEdit{{"ps/core/core.go",
		`m.isApplied(ev.Range); applied {`, `m.isApplied(ev.Range); applied && ev.ID == 0 {`}}, nil, false},
	{"torn round not noticed", []sourceEdit{
		{"worker/core/core.go", `			if h.Applied > least {`, `			if h.Applied > least && c.phase == phaseNew {`},
		{"ps/core/core.go", `	if c.staleness == 0 && ev.Round <= c.round {
		// The pull`, `	if c.staleness == 0 && ev.Round <= c.round {
		c.emit(Effect{Kind: Serve, ID: ev.ID})
		return
		// The pull`}}, []string{"-staleness", "0"}, false},
	{"pull served before its round", []sourceEdit{{"ps/core/core.go",
		`		return w.round == c.round+1`, `		return w.round >= c.round+1`}}, nil, false},
	{"pull served before its own push", []sourceEdit{{"ps/core/core.go",
		`	return c.ledger[w.partition].next >= w.after`, `	return true`}}, []string{"-staleness", "2"}, false},
	{"computed before the last push is acknowledged", []sourceEdit{{"worker/core/core.go",
		`c.asked.wait == 0 && c.pushes.wait == 0:`, `c.asked.wait == 0:`}}, nil, false},
	{"round applied in order of arrival", []sourceEdit{{"ps/core/core.go",
		`	c.gathered = slices.Insert(c.gathered, at, e)`, `	c.gathered = append(c.gathered, e)`}}, nil, false},
	{"rewind keeps the schedule", []sourceEdit{{"trainer/core/rewind.go",
		`	c.snapshot, c.unfinishedRuns, c.runsSinceCut, c.rowsSinceCut, c.cutRequested = nil, nil, nil, 0, false`, `	c.snapshot, c.unfinishedRuns, c.rowsSinceCut, c.cutRequested = nil, nil, 0, false`}}, nil, false},
	{"rewind within the generation", []sourceEdit{{"trainer/core/rewind.go",
		`	c.assignment.Generation = max(c.assignment.Generation, r.Generation) + 1`, `	c.assignment.Generation = max(c.assignment.Generation, r.Generation, 1)`}}, nil, false},
	{"capture before the cut", []sourceEdit{{"ps/core/core.go",
		`		if p >= len(c.ledger) || c.ledger[p].next < next {
			return false, nil
		}`, `		if p >= len(c.ledger) {
			return false, nil
		}`}}, nil, false},
	{"partition moves within its epoch", []sourceEdit{{"trainer/core/assignment.go",
		`			*o = tidemill.Owner{Member: m, Epoch: seq}
			changed = true`, `			*o = tidemill.Owner{Member: m, Epoch: max(1, o.Epoch)}
			changed = true`}}, nil, false},
	{"records can be replaced", []sourceEdit{{"internal/store/snapshot/chain.go",
		`IfNotExist: true}`, `IfNotExist: false}`}}, nil, false},
	{"GC keeps a snapshot's own blobs only", []sourceEdit{{"internal/store/snapshot/deletion_plan.go",
		`		for _, b := range r.Blobs {
			needed[b] = true
		}
	}
	for number`, `		for _, b := range r.Blobs {
			if n, ok := snapshotNumberOf(b, prefix); ok && n == r.Number {
				needed[b] = true
			}
		}
	}
	for number`}}, nil, false},
	{"savepoint of what was collected", []sourceEdit{{"internal/store/snapshot/savepoint.go",
		`	if err := checkSnapshotStillExists(ctx, b, m); err != nil {`, `	if err := checkSnapshotStillExists(ctx, b, m); err != nil && false {`}}, nil, false},
	{"base of the newest layer alone", []sourceEdit{{"internal/store/snapshot/table_writer.go",
		`	for _, b := range base {`, `	for _, b := range base[max(0, len(base)-1):] {`}}, nil, false},
	{"job taken up unconfirmed", []sourceEdit{{"internal/dev/sim/trainer.go",
		`	lease.confirmLease(func() {`, `	func(f func()) { f() }(func() {`}}, []string{"-closer", "t"}, false},
	{"insert on pull", []sourceEdit{{"ps/table.go",
		`		t.layout.Init.Fill(dst, t.seed, t.name, id, 0)
		return`, `		t.layout.Init.Fill(dst, t.seed, t.name, id, 0)
		t.insertRow(id, t.initialRow(id, 0))
		return`}}, nil, true},
	{"deposed run stays deposed", []sourceEdit{{"trainer/leadership.go",
		`	if !r.deposed && `, `	if r.deposed || `}}, nil, true},
	{"decision without evidence", []sourceEdit{{"trainer/judge/gate/line.go",
		`By: byGate, Evidence: checks,`, `By: byGate, Evidence: checks[:0],`},
		// A takeover replaces one check of the evidence, and would panic on an empty list.
		{"trainer/judge/gate/line.go", `checks[slices.IndexFunc(checks, func(c tidemill.Check) bool { return c.Name == CheckLine })] = evidence`, `_ = checks`},
	}, nil, false},
	{"interrupted step left incomplete", []sourceEdit{{"trainer/judge/gate/interrupted_step.go", `	if !l.interrupted {`, `	if true {`}}, nil, false},
	{"anchor retired", []sourceEdit{{"internal/store/registry/retention_rule.go", `	stay[anchor] = true`, `	_ = anchor`}}, nil, false},
	{"manual choice forgotten in a restart", []sourceEdit{{"trainer/judge/gate/line.go",
		`l.s.Kept, l.s.ByHand = c, true`, `l.s.Kept, l.s.ByHand = c, false`}}, nil, false},
	{"optimizer step per push", []sourceEdit{{"ps/core/core.go",
		`c.ledger[e.partition].floor, i+1 < len(c.gathered))`, `c.ledger[e.partition].floor, i < 0)`}}, []string{"-staleness", "0"}, false},
	{"sequencer restarts at the generation's cut", []sourceEdit{{"trainer/core/lanes.go",
		`	c.startSequencer(c.mergedLog.queue.Rank(), slices.Concat(at, all[len(at):]))`, `	c.startSequencer(c.mergedLog.queue.Rank(), all)`}}, nil, false},
	{"results of a former sequencer", []sourceEdit{{"trainer/core/lanes.go",
		`ev.Number == m.sequencer {`, `ev.Number <= m.sequencer {`}}, nil, false},
	{"regrant with the first run's span", []sourceEdit{{"trainer/core/rounds.go",
		`			span, spans = spans[0], spans[1:]`, `			span = spans[0]`}}, nil, false},
	{"merge ignores a starved partition", []sourceEdit{{"internal/stream/order/merge.go",
		`		if q.needsMoreRows() {
			return
		}
`, ``}}, nil, false},
	{"short rounds in a backlog", []sourceEdit{{"trainer/core/lanes.go",
		`last || q.Rank() < due)`, `last || q.Rank() < due || q.Rows() > 0)`}}, []string{"-staleness", "0"}, false},
	{"pages stored in descending order of lanes", []sourceEdit{{"ps/core/core.go",
		`		for i, e := range c.gathered {`, `		slices.Reverse(c.gathered)
		for i, e := range c.gathered {`}}, nil, false},
	{"a lane misses the round's first row", []sourceEdit{{"internal/stream/order/round_sizes.go",
		`Share{Rows: s.Skip, Every: s.Every}`, `Share{Skip: 1, Rows: max(0, s.Skip-1), Every: s.Every}`}}, nil, false},
	{"lanes one round too stale", []sourceEdit{{"trainer/core/lanes.go",
		`int64(c.cfg.Staleness)+1-c.unfinishedRounds()`, `int64(c.cfg.Staleness)+2-c.unfinishedRounds()`}}, []string{"-staleness", "2"}, false},
	{"lanes keep their epochs when the topic grows", []sourceEdit{{"trainer/core/lanes.go",
		`		c.assignment.Partitions[lane].Epoch = c.assignment.Seq + 1`, `		_ = lane`}}, nil, false},
	{"second partition is not merged", []sourceEdit{{"trainer/core/planned_changes.go",
		`order.InitialLaneOffsets(&c.assignment) != nil {`, `len(order.InitialLaneOffsets(&c.assignment)) < 0 {`}}, nil, false},
	{"gate: publishes without evidence", []sourceEdit{
		{"trainer/judge/gate/line.go", `tidemill.Published, why, l.evidence(Passed))`, `tidemill.Published, why, nil)`},
		// A takeover replaces one check of the evidence, and would panic on an empty list.
		{"trainer/judge/gate/line.go", `checks[slices.IndexFunc(checks, func(c tidemill.Check) bool { return c.Name == CheckLine })] = evidence`, `_ = slices.Clone(checks)`},
	}, gateTest, true},
	{"gate: a restart loses the count of rows", []sourceEdit{{"trainer/judge/gate/line.go",
		`		l.s = s.clone()
`, `		l.s = s.clone()
		l.s.Judged /= 2
`}}, gateTest, true},
	{"gate: the baseline never gives way again", []sourceEdit{{"trainer/judge/gate/line_losses.go",
		`debtShare*s.Debt`, `1e9*s.Debt`}}, gateTest, true},
	{"gate: a worse challenger takes over", []sourceEdit{{"trainer/judge/gate/challenger.go",
		`		own := nats(losses[row])`, `		own := nats(losses[row]) / 4`}}, gateTest, true},
	{"gate: rows are scored by the first version for good", []sourceEdit{{"trainer/judge/internal/line/gate_driver.go",
		`	p.heads = append(p.heads, versionScoringTurn{newest, from, p.cutOfLoadedVersion(newest)})`, `	if len(p.heads) == 0 {
		p.heads = append(p.heads, versionScoringTurn{newest, from, p.cutOfLoadedVersion(newest)})
	}`}}, gateTest, true},
}

// gateTest selects the test that runs the default gate.
var gateTest = []string{"-test.run", "TestGateUnderFaults"}

// quick lists the variants that CI tests on every run.
var quick = []string{"acknowledge before apply", "successor without fence", "commit without all parts", "optimizer step per push"}
