package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/faultnet"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Kinds of fault.
const (
	faultKill  = "kill"  // send SIGKILL, and restart the process after a while
	faultStop  = "stop"  // send SIGSTOP, and SIGCONT after a while; the process resumes with stale state
	faultTerm  = "term"  // send SIGTERM, and restart the process
	faultCut   = "cut"   // drop all packets to and from the node
	faultMute  = "mute"  // drop all packets that the node sends
	faultDeaf  = "deaf"  // drop all packets sent to the node
	faultSlow  = "slow"  // delay the node's packets and drop some of them
	faultReset = "reset" // break all of the node's connections at once
	faultFull  = "full"  // fill the disk of the stream and the store for a while
	faultAll   = "all"   // send SIGKILL to all nodes except the replicas, and restart them
	faultLose  = "lose"  // destroy a node with its disk, and replace it with an empty one

	faultBlock   = "block"   // drop all packets between a worker and one parameter server or trainer
	faultCopy    = "copy"    // start a second node on a copy of the stream's directory
	faultMove    = "move"    // stop the stream node and restart it at other addresses
	faultExpire  = "expire"  // keep the stream's disk full while retention deletes old rows
	faultRestore = "restore" // erase the stream's disk a few seconds after a backup, and restore the backup
)

// slowKinds are the faults that take ten seconds or more each. Runs shorter than slowFrom have them only on request.
var slowKinds = []string{faultBlock, faultCopy, faultMove, faultRestore, faultExpire}

const (
	slowFrom  = time.Minute
	slowShare = 6 // on average, one in this many faults is a slow fault (slowKinds)
)

// roleProducer names the process that appends rows. It is not a node role.
const roleProducer = "producer"

// fault is one planned fault.
type fault struct {
	wait  time.Duration // delay after the previous fault
	role  string
	pick  int // index of the target among the nodes of the role, modulo their number
	kind  string
	lasts time.Duration // duration of a pause or network fault; for kill and term, the delay before the restart
}

func (f fault) String() string {
	return fmt.Sprintf("%s %s for %v", f.kind, f.role, f.lasts.Round(10*time.Millisecond))
}

// faultPlanner draws random faults. The plan depends only on the seed, but the cluster's reaction depends on the machine.
type faultPlanner struct {
	r       *rand.Rand
	network bool
	disk    bool
	every   time.Duration // mean time between faults
	kinds   []string      // allowed kinds of fault; nil allows all
	slow    []string      // the subset of slowKinds to draw from
}

// weighted lists each role with its share of the faults, in percent, and the kinds of fault that it can get.
var weighted = []struct {
	role   string
	weight int
	kinds  []string
}{
	{node.RoleWorker, 24, []string{faultKill, faultKill, faultStop, faultTerm, faultCut, faultMute, faultDeaf, faultSlow, faultReset, faultLose}},
	{node.RolePS, 24, []string{faultKill, faultKill, faultStop, faultTerm, faultCut, faultMute, faultDeaf, faultSlow, faultReset, faultLose}},
	{node.RoleTrainer, 20, []string{faultKill, faultKill, faultStop, faultTerm, faultCut, faultMute, faultDeaf, faultSlow, faultReset, faultLose}},
	{node.RoleServing, 12, []string{faultKill, faultStop, faultTerm, faultCut}},
	{node.RoleStream, 8, []string{faultKill, faultStop, faultTerm, faultFull, faultSlow, faultReset}},
	{roleProducer, 8, []string{faultKill, faultStop}},
	{"", 4, []string{faultAll}},
}

// FaultKinds lists the kinds of fault that Chaos can inject.
func FaultKinds() []string {
	return append([]string{faultKill, faultStop, faultTerm, faultCut, faultMute, faultDeaf, faultSlow, faultReset, faultFull, faultAll, faultLose}, slowKinds...)
}

// enabledSlowFaultKinds returns the subset of slowKinds that a run injects. It returns an error if a requested kind is not
// possible.
func enabledSlowFaultKinds(cfg *ChaosConfig, network bool) ([]string, error) {
	var out []string
	for _, k := range slowKinds {
		asked := slices.Contains(cfg.Kinds, k)
		switch {
		case !network && asked:
			return nil, tidemill.Invalid("fault %q needs network fault injection", "run it on Linux", k)
		case k != faultBlock && (cfg.Stream != "" || cfg.Store != ""):
			if asked {
				return nil, tidemill.Invalid("fault %q needs the embedded stream and its store", "leave out --stream and --store", k)
			}
		case asked || network && cfg.Kinds == nil && cfg.Lasts >= slowFrom:
			out = append(out, k)
		}
	}
	return out, nil
}

// next draws the next fault.
func (p *faultPlanner) next() fault {
	f := p.draw()
	for wait := f.wait; p.kinds != nil && !slices.Contains(p.kinds, f.kind); f.wait = wait {
		f = p.draw()
	}
	return f
}

func (p *faultPlanner) draw() fault {
	f := fault{wait: p.every/4 + time.Duration(p.r.Float64()*1.5*float64(p.every)), pick: p.r.IntN(1 << 16)}
	if len(p.slow) > 0 && p.r.IntN(slowShare) == 0 {
		f.role, f.kind = node.RoleStream, p.slow[p.r.IntN(len(p.slow))]
		f.lasts = time.Duration(p.r.Float64() * float64(5*time.Second))
		if f.kind == faultBlock { // the link must stay blocked long enough for the work to be reassigned
			f.role, f.lasts = node.RoleWorker, 6*time.Second+2*f.lasts
		}
		if f.kind == faultExpire && !p.disk {
			f.kind = faultKill
		}
		return f
	}
	x := p.r.IntN(100)
	for _, w := range weighted {
		if x -= w.weight; x < 0 {
			f.role, f.kind = w.role, w.kinds[p.r.IntN(len(w.kinds))]
			break
		}
	}
	long, share := p.r.IntN(6) == 0, p.r.Float64()
	if !p.network && slices.Contains([]string{faultCut, faultMute, faultDeaf, faultSlow, faultReset}, f.kind) {
		f.kind = faultKill
	}
	if !p.disk && f.kind == faultFull {
		f.kind = faultKill
	}
	switch {
	case f.kind == faultReset:
	case f.kind == faultKill || f.kind == faultTerm || f.kind == faultAll || f.kind == faultLose:
		f.lasts = time.Duration(share * float64(2*time.Second))
	case long && f.role != node.RoleStream:
		f.lasts = 20 * time.Second
	default:
		f.lasts = 500*time.Millisecond + time.Duration(share*float64(6*time.Second))
	}
	return f
}

// stopTimeout limits a graceful shutdown. A slower shutdown is reported as a problem.
const stopTimeout = time.Minute

// readyTimeout limits a node's startup. It allows for a busy machine and for concurrent faults at other nodes.
const readyTimeout = 2 * time.Minute

// applyFault injects a fault into a node and later undoes it. It returns nil if the node is back in its previous state.
// Network faults can overlap; c.cutOff records which nodes are currently disconnected.
func (c *chaosRun) applyFault(ctx context.Context, f fault, s *fleetNode) error {
	lasts := func() { retry.Sleep(ctx, f.lasts) } // if the run ends early, the fault is still undone
	switch f.kind {
	case faultKill:
		s.kill()
		lasts()
		return c.restartNode(ctx, s)
	case faultLose:
		return c.replaceNode(ctx, f, s)
	case faultTerm:
		sctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
		err := s.stop(sctx)
		cancel()
		if err != nil {
			return fmt.Errorf("%s did not shut down cleanly: %w", s.name, err)
		}
		lasts()
		return c.restartNode(ctx, s)
	case faultStop:
		s.signal(syscall.SIGSTOP)
		lasts()
		s.signal(syscall.SIGCONT)
	case faultCut, faultMute, faultDeaf:
		c.disconnectNode(s, f.kind)
		lasts()
		c.disconnectNode(s, "")
	case faultSlow:
		c.fleet.net.DegradeLink(s.name, faultnet.Link{Delay: 20 * time.Millisecond, Loss: 0.05})
		lasts()
		c.fleet.net.DegradeLink(s.name, faultnet.Link{})
	case faultReset:
		c.fleet.net.Reset(s.name)
	case faultFull:
		return c.fillDisk(ctx, f, s)
	case faultExpire:
		return c.fillDiskDuringRetention(ctx, s)
	case faultBlock:
		others := append(c.fleet.nodesWithRole(node.RolePS), c.fleet.nodesWithRole(node.RoleTrainer)...)
		other := others[f.pick/8%len(others)]
		c.logf("      %s cannot reach %s", s.name, other.name)
		defer c.fleet.net.Block(s.name, other.name)()
		lasts()
	case faultCopy:
		return c.startNodeOnStreamCopy(ctx, s)
	}
	return nil
}

// replaceNode destroys a node and its disk, and starts an empty node in its place. The stream node is not replaced: if rows
// and models are stored elsewhere, the other nodes continue without it. If the models are in a directory, a node with
// the role store takes over that directory.
func (c *chaosRun) replaceNode(ctx context.Context, f fault, s *fleetNode) error {
	s.setShouldRun(s.role != node.RoleStream)
	s.kill()
	if err := os.RemoveAll(c.fleet.dataDir(s.name)); err != nil {
		return fmt.Errorf("cannot erase the disk of %s: %w", s.name, err)
	}
	retry.Sleep(ctx, f.lasts)
	if !s.shouldStayStopped() {
		return c.restartNode(ctx, s)
	}
	if next := c.fleet.nodesWithRole(node.RoleStore); len(next) > 0 {
		next[0].setShouldRun(true)
		return c.restartNode(ctx, next[0])
	}
	return nil
}

// fillDisk fills the stream's disk for a while. The node may exit because of that. fillDisk then restarts it as a
// supervisor would, which fails until the disk has free space again.
func (c *chaosRun) fillDisk(ctx context.Context, f fault, s *fleetNode) error {
	c.setDiskFull(true)
	defer c.setDiskFull(false)
	if err := c.fleet.disk.fill(ctx); err != nil {
		return fmt.Errorf("the disk could not be filled: %w", err)
	}
	over := time.Now().Add(f.lasts)
	undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), readyTimeout)
	defer cancel()
	full := true
	for {
		if full && (time.Now().After(over) || ctx.Err() != nil) {
			full = false
			if err := c.fleet.disk.free(undo); err != nil {
				return fmt.Errorf("the disk could not be freed: %w", err)
			}
			c.logf("      the disk has free space again")
		}
		if full && f.kind == faultExpire { // also take the space that the node has freed
			c.fleet.disk.crowd(undo)
		}
		p, _, up := s.process()
		select {
		case <-p.Done():
			if up {
				c.logf("      %s ended: %s", s.name, p.Tail(1))
			}
			if err := c.fleet.launch(s); err != nil {
				return err
			}
		default:
			if !full && up && (f.kind != faultExpire || time.Since(over) > exitWithin) {
				c.mu.Lock()
				c.sawFull = p
				c.mu.Unlock()
				return nil
			}
		}
		wait, stop := context.WithTimeout(undo, 500*time.Millisecond)
		if err := c.fleet.awaitReady(wait, s); err == nil {
			retry.Sleep(wait, 500*time.Millisecond)
		} else if undo.Err() != nil {
			stop()
			return fmt.Errorf("%s did not recover from its full disk: %w", s.name, err)
		}
		<-wait.Done()
		stop()
	}
}

func (c *chaosRun) setDiskFull(full bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.full = full
}

// disconnectNode disconnects a node with the given kind of network fault. An empty kind reconnects it.
func (c *chaosRun) disconnectNode(s *fleetNode, kind string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if kind != "" {
		c.cutOff[s.name] = kind
	} else {
		delete(c.cutOff, s.name)
	}
	by := map[string][]string{}
	for name, kind := range c.cutOff {
		by[kind] = append(by[kind], name)
	}
	net := c.fleet.net
	if len(c.cutOff) == 0 {
		net.Join()
		return
	}
	net.BlockOutgoing(by[faultMute]...)
	net.BlockIncoming(by[faultDeaf]...)
	net.Cut(by[faultCut]...)
}

// restartNode starts a node's process again, even if the fault schedule has ended in the meantime.
func (c *chaosRun) restartNode(ctx context.Context, s *fleetNode) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), readyTimeout)
	defer cancel()
	if err := c.fleet.launchAndAwaitReady(ctx, s); err != nil {
		return fmt.Errorf("cannot restart %s: %w", s.name, err)
	}
	return nil
}
