package bench

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// maxBusy is the maximum number of nodes with a fault in progress.
const maxBusy = 3

// injectFaults runs the fault schedule. It returns when the time is up and every fault has been undone.
func (c *chaosRun) injectFaults(ctx context.Context, prog *progressTracker) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Lasts)
	defer cancel()
	var faults sync.WaitGroup
	defer faults.Wait()
	plan := &faultPlanner{r: rand.New(rand.NewPCG(c.cfg.Seed, 3)), network: c.fleet.net != nil, disk: c.fleet.disk != nil, kinds: c.cfg.Kinds, slow: c.slow, every: c.cfg.Every}
	for first := true; ; first = false {
		f := plan.next()
		if first && plan.disk && slices.Contains(c.slow, faultExpire) { // chance alone would leave it out of most runs
			f.role, f.kind, f.lasts = node.RoleStream, faultExpire, expireLasts
		}
		if !retry.Sleep(ctx, f.wait) {
			return
		}
		switch {
		case f.role == roleProducer:
			if c.reserveFaultTarget(roleProducer, "") {
				faults.Go(func() { c.disruptProducer(ctx, f) })
			}
		case f.kind == faultAll || f.kind == faultMove || f.kind == faultRestore:
			// All nodes must be up, either to be killed or to learn the stream's new address.
			for !c.reserveNonReplicasForFault() {
				if !retry.Sleep(ctx, 50*time.Millisecond) {
					return
				}
			}
			if f.kind == faultAll {
				c.killAndRestartNonReplicas(ctx, f, prog)
			} else {
				c.moveOrRestoreStream(ctx, f, prog)
			}
		default:
			nodes := c.fleet.nodesWithRole(f.role)
			s := nodes[f.pick%len(nodes)]
			if !s.shouldStayStopped() && c.reserveFaultTarget(s.name, f.role) {
				faults.Go(func() { c.injectFault(ctx, f, s, prog) })
			}
		}
	}
}

// reserveFaultTarget marks a node as the target of a fault. It returns false if the node already has a fault, if too many nodes
// have one, or if the node is the last working replica.
func (c *chaosRun) reserveFaultTarget(name, role string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.busy[name] || len(c.busy) >= maxBusy {
		return false
	}
	if role == node.RoleServing {
		for _, s := range c.fleet.nodesWithRole(role) {
			if c.busy[s.name] {
				return false
			}
		}
	}
	c.busy[name] = true
	c.faults++
	return true
}

// reserveNonReplicasForFault reserves every node except the replicas. It returns false if any fault is in progress.
func (c *chaosRun) reserveNonReplicasForFault() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.busy) > 0 {
		return false
	}
	for _, s := range c.fleet.nodes {
		if s.role != node.RoleServing {
			c.busy[s.name] = true
		}
	}
	c.faults++
	return true
}

func (c *chaosRun) releaseFaultTargets(names ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range names {
		delete(c.busy, n)
	}
}

// recordFault records a fault in the result, and returns the number of faults started so far.
func (c *chaosRun) recordFault(role, kind string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.res.Kills[role] == nil {
		c.res.Kills[role] = map[string]int{}
	}
	c.res.Kills[role][kind]++
	return c.faults
}

// injectFault injects a fault into a reserved node, measures the recovery from a kill, and releases the node.
func (c *chaosRun) injectFault(ctx context.Context, f fault, s *fleetNode, prog *progressTracker) {
	nth := c.recordFault(f.role, f.kind)
	gone := prog.membersWorkingOnJob(s.name)
	c.logf("%-5s %s, %v", f.kind, s.name, f.lasts.Round(10*time.Millisecond))
	begun := time.Now()
	var measured <-chan time.Duration
	giveUp := func() {}
	if f.kind == faultKill && f.role != node.RoleServing && len(gone) > 0 {
		measured, giveUp = prog.beginRecoveryWait(begun, gone)
	}
	if err := c.applyFault(ctx, f, s); err != nil {
		giveUp()
		c.recordViolation("%v", err)
		c.releaseFaultTargets(s.name)
		return
	}
	if f.kind == faultKill || f.kind == faultTerm || f.kind == faultLose && !s.shouldStayStopped() {
		c.logf("      %s is ready again after %v", s.name, time.Since(begun).Round(10*time.Millisecond))
	}
	if f.kind == faultKill && f.role == node.RoleStream {
		// Workers can train prefetched rows without the stream, so only batches from now on show recovery.
		measured, giveUp = prog.beginRecoveryWait(begun, nil)
	}
	if measured != nil {
		c.measureRecovery(ctx, f.role, nth, measured)
	}
	giveUp()
	if f.role == node.RoleServing {
		c.awaitReplica(ctx, s)
	}
	c.releaseFaultTargets(s.name)
}

// measureRecovery waits for training to resume. It records the recovery time only if no other fault has started in the
// meantime.
func (c *chaosRun) measureRecovery(ctx context.Context, role string, nth int, measured <-chan time.Duration) {
	late := time.NewTimer(20 * time.Second)
	defer late.Stop()
	select {
	case d := <-measured:
		c.mu.Lock()
		alone := c.faults == nth && len(c.busy) <= 1 || role == ""
		if alone {
			role = cmp.Or(role, faultAll)
			c.recovered[role] = append(c.recovered[role], d)
		}
		c.mu.Unlock()
		c.logf("      training resumed %v after the %s was killed", d.Round(10*time.Millisecond), role)
	case <-ctx.Done():
	case <-late.C:
	}
}

// awaitReplica waits until a replica answers again after a fault, so that the other replica is not disrupted before
// that.
func (c *chaosRun) awaitReplica(ctx context.Context, s *fleetNode) {
	l, err := newLoadGenerator([]string{s.grpc.Inside}, c.queries)
	if err != nil {
		return
	}
	defer l.close()
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	if l.awaitReplicas(ctx) == nil {
		c.logf("      %s answers again", s.name)
	}
}

// killAndRestartNonReplicas kills all nodes except the replicas, and restarts them.
func (c *chaosRun) killAndRestartNonReplicas(ctx context.Context, f fault, prog *progressTracker) {
	nth := c.recordFault(faultAll, faultKill)
	var hit []*fleetNode
	var names []string
	for _, s := range c.fleet.nodes {
		if s.role != node.RoleServing && !s.shouldStayStopped() {
			hit, names = append(hit, s), append(names, s.name)
		}
	}
	defer c.releaseFaultTargets(names...)
	c.logf("kill  all nodes except serving, %v", f.lasts.Round(10*time.Millisecond))
	measured, giveUp := prog.beginRecoveryWait(time.Now(), prog.membersWorkingOnJob(names...))
	defer giveUp()
	var killed sync.WaitGroup
	for _, s := range hit {
		killed.Go(s.kill)
	}
	killed.Wait()
	retry.Sleep(ctx, f.lasts)
	rctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), readyTimeout)
	err := c.fleet.startAll(rctx)
	cancel()
	if err != nil {
		c.recordViolation("cannot restart the nodes: %v", err)
		return
	}
	c.logf("      all are ready again")
	c.measureRecovery(ctx, "", nth, measured)
}

// disruptProducer kills and restarts the producer, or pauses it.
func (c *chaosRun) disruptProducer(ctx context.Context, f fault) {
	defer c.releaseFaultTargets(roleProducer)
	c.mu.Lock()
	p := c.producer
	c.mu.Unlock()
	select {
	case <-p.Done():
		return // the producer has already finished
	default:
	}
	c.recordFault(roleProducer, f.kind)
	c.logf("%-5s producer, %v", f.kind, f.lasts.Round(10*time.Millisecond))
	if f.kind == faultStop {
		p.Signal(syscall.SIGSTOP)
		retry.Sleep(ctx, min(f.lasts, 5*time.Second))
		p.Signal(syscall.SIGCONT)
		return
	}
	p.Kill()
	retry.Sleep(ctx, f.lasts)
	if err := c.startProducer(); err != nil {
		c.recordViolation("cannot restart the producer: %v", err)
	}
}

// readChampionRecords reads all champion records of a model, in order.
func readChampionRecords(ctx context.Context, b *blob.Bucket, model string) ([]tidemill.Champion, error) {
	chain, err := registry.ChampionChain(b, model)
	if err != nil {
		return nil, err
	}
	numbers, err := chain.List(ctx, 0)
	if err != nil {
		return nil, err
	}
	slices.Sort(numbers)
	var out []tidemill.Champion
	for _, n := range numbers {
		rec, err := registry.ReadChampion(ctx, chain, n)
		if err != nil {
			return out, err
		}
		out = append(out, rec)
	}
	return out, nil
}
