package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/faultnet"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/system/process"
)

// fleet is a cluster of tidemill processes on this machine. Each node has its own data directory and fixed addresses,
// so that the others find it again after a restart.
type fleet struct {
	binary   string
	dir      string
	net      *faultnet.Network // fault-injecting network between the processes; nil if there is none
	nodes    []*fleetNode      // all nodes in start order; the first is the stream node
	disk     *disk             // the stream node's small disk; nil if it uses the ordinary file system
	reserved []net.Listener    // listeners that reserve ports until every node has its addresses
	// store is the URL of an object store that all nodes access directly, or of a directory hosted by the node with the
	// role stream or store. If it is empty, the stream node keeps the store in its data directory.
	store string
	// externalStream is the URL of a NATS cluster that stores the rows and records. If it is empty, the stream node
	// stores them.
	externalStream string
	// processors is the GOMAXPROCS of each worker and parameter server; 0 means all processors.
	processors int
	// limitTrainer applies the field processors to trainers too.
	limitTrainer bool
	// favorSupply runs workers and parameter servers at a lower priority than the trainer and the stream, which supply their rows.
	favorSupply bool
	// slots is the number of concurrent training loops per worker (--slots); 0 means the default.
	slots int
}

// roleWorkerAndPS is the role of a fleet's node that is both a worker and a parameter server.
const roleWorkerAndPS = node.RoleWorker + "," + node.RolePS

// fleetNode is one node of a fleet. It outlives restarts, and runs at most one process at a time.
type fleetNode struct {
	name string
	role string
	rpc, gossip,
	stream, grpc faultnet.ForwardedPort

	mu   sync.Mutex
	proc *launch.ChildNode // current process; nil if none is running
	info node.Info         // addresses reported by the last process that became ready
	up   bool              // true if the process became ready and has not been stopped since
	idle bool              // true if the node should not run at present
	logs *os.File
}

// newFleet sets up a cluster with counts[role] nodes of each role, including one stream node. It starts no process.
// Nodes with the role store stay idle until the stream node is lost. If broken is true and the system supports it, the
// processes communicate through a fault-injecting network. The caller must close the fleet.
func newFleet(binary, dir string, seed uint64, counts map[string]int, broken bool) (*fleet, error) {
	f := &fleet{binary: binary, dir: dir}
	defer f.releasePorts()
	var err error
	if broken && faultnet.IsSupported() {
		if f.net, err = faultnet.New(seed); err != nil {
			return nil, err
		}
	}
	if err = os.MkdirAll(filepath.Join(dir, "logs"), 0o755); err != nil {
		f.close()
		return nil, fmt.Errorf("cannot create the directory of the run: %w", err)
	}
	for _, role := range []string{node.RoleStream, node.RoleTrainer, node.RolePS, node.RoleWorker, roleWorkerAndPS, node.RoleServing, node.RoleStore} {
		n := counts[role]
		for i := range n {
			s := &fleetNode{name: strings.ReplaceAll(role, ",", "-"), role: role, idle: role == node.RoleStore}
			if n > 1 {
				s.name += strconv.Itoa(i + 1)
			}
			if err := f.prepareNode(s); err != nil {
				f.close()
				return nil, err
			}
			f.nodes = append(f.nodes, s)
		}
	}
	return f, nil
}

// prepareNode gives a node its addresses and its log file.
func (f *fleet) prepareNode(s *fleetNode) error {
	for _, p := range []struct {
		port *faultnet.ForwardedPort
		udp  bool
		has  bool
	}{{&s.rpc, false, true}, {&s.gossip, true, true}, {&s.stream, false, s.role == node.RoleStream}, {&s.grpc, false, s.role == node.RoleServing}} {
		if !p.has {
			continue
		}
		var err error
		if f.net != nil {
			*p.port, err = f.net.Listen(s.name, p.udp)
		} else {
			*p.port, err = f.reserveFreePort()
		}
		if err != nil {
			return err
		}
	}
	var err error
	s.logs, err = os.OpenFile(f.logFilePath(s.name), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	return err
}

func (f *fleet) logFilePath(name string) string { return filepath.Join(f.dir, "logs", name+".log") }

// A fleet uses ports below the ephemeral range, so that no outgoing connection takes the port of a process that is
// down.
const (
	firstPort = 10_000
	lastPort  = 32_767
)

// reserveFreePort finds a free port and reserves it until release is called, so that it is not chosen twice.
func (f *fleet) reserveFreePort() (faultnet.ForwardedPort, error) {
	var err error
	for range 1000 {
		var l net.Listener
		l, err = net.Listen("tcp4", fmt.Sprintf("127.0.0.1:%d", firstPort+rand.IntN(lastPort-firstPort+1)))
		if err == nil {
			f.reserved = append(f.reserved, l)
			addr := l.Addr().String()
			return faultnet.ForwardedPort{Inside: addr, Outside: addr}, nil
		}
	}
	return faultnet.ForwardedPort{}, fmt.Errorf("no free port: %w: %w", tidemill.ErrUnavailable, err)
}

// releasePorts frees the ports for the processes.
func (f *fleet) releasePorts() {
	for _, l := range f.reserved {
		_ = l.Close() // a close error does not matter, because the listener has no connections
	}
	f.reserved = nil
}

func (f *fleet) dataDir(name string) string { return filepath.Join(f.dir, "data", name) }

// launchAndAwaitReady launches a node's process and waits until it is ready. The node must not be running.
func (f *fleet) launchAndAwaitReady(ctx context.Context, s *fleetNode) error {
	if err := f.launch(s); err != nil {
		return err
	}
	return f.awaitReady(ctx, s)
}

// launch starts a node's process. Any flags are appended to its usual command line.
func (f *fleet) launch(s *fleetNode, flags ...string) error {
	args := []string{
		"--id", s.name, "--role", s.role,
		"--rpc", s.rpc.Inside, "--advertise-rpc", s.rpc.Outside, "--gossip", s.gossip.Inside, "--advertise", s.gossip.Outside,
	}
	switch {
	case f.externalStream != "":
		args = append(args, "--stream", f.externalStream)
	case s.role == node.RoleStream:
		args = append(args, "--stream-listen", s.stream.Inside, "--advertise-stream", s.stream.Outside)
	}
	if s.role == node.RoleServing {
		args = append(args, "--grpc", s.grpc.Inside)
	}
	if s.role == node.RoleWorker && f.slots > 0 {
		args = append(args, "--slots", strconv.Itoa(f.slots))
	}
	if to := f.gossipSeeds(s); len(to) > 0 {
		args = append(args, "--join", strings.Join(to, ","))
	}
	if f.store != "" && (f.accessesStoreDirectly() || s.role == node.RoleStream || s.role == node.RoleStore) {
		args = append(args, "--store", f.store)
	}
	c := launch.Command{Program: f.binary, DataDir: f.dataDir(s.name), Flags: append(args, flags...), Name: s.name, Logs: s.logs}
	trains := s.role == node.RoleWorker || s.role == node.RolePS || s.role == roleWorkerAndPS
	if f.processors > 0 && (trains || f.limitTrainer && s.role == node.RoleTrainer) {
		c.Wrapper = []string{"env", "GOMAXPROCS=" + strconv.Itoa(f.processors)}
	}
	if trains && f.favorSupply {
		c.Wrapper = append(c.Wrapper, "nice", "-n", "15")
	}
	if s == f.nodes[0] && f.disk != nil {
		// The other nodes read this node's tokens, so its data directory needs a path that they can open too.
		c.DataDir, c.Wrapper = f.disk.outside(), append(c.Wrapper, f.disk.enter()...)
	}
	p, err := launch.StartChild(c)
	if err != nil {
		return err
	}
	if f.net != nil {
		f.net.Host(s.name, p.PID())
	}
	s.mu.Lock()
	s.proc, s.up = p, false
	s.mu.Unlock()
	return nil
}

// accessesStoreDirectly reports whether all processes access the object store directly.
func (f *fleet) accessesStoreDirectly() bool {
	return f.store != "" && !strings.HasPrefix(f.store, "file:")
}

// gossipSeeds returns the gossip addresses that a node joins: the stream node's address, or the trainers' addresses once the
// stream node is permanently lost.
func (f *fleet) gossipSeeds(s *fleetNode) []string {
	if s == f.nodes[0] {
		return nil
	}
	if !f.nodes[0].shouldStayStopped() {
		return []string{f.nodes[0].gossip.Outside}
	}
	var out []string
	for _, t := range f.nodesWithRole(node.RoleTrainer) {
		if t != s {
			out = append(out, t.gossip.Outside)
		}
	}
	return out
}

func (s *fleetNode) shouldStayStopped() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.idle
}

// setShouldRun sets whether the node should run from now on.
func (s *fleetNode) setShouldRun(yes bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle = !yes
}

// awaitReady waits until a node's process reports that it is ready.
func (f *fleet) awaitReady(ctx context.Context, s *fleetNode) error {
	s.mu.Lock()
	p := s.proc
	s.mu.Unlock()
	if p == nil {
		return fmt.Errorf("node %s is not running: %w", s.name, tidemill.ErrNotReady)
	}
	if err := p.Ready(ctx); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.proc == p {
		s.info, s.up = p.Info(), true
	}
	return nil
}

// process returns the node's current process, its addresses, and whether it is up.
func (s *fleetNode) process() (*launch.ChildNode, node.Info, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.proc, s.info, s.up
}

// markDownAndTakeProcess marks the node as down and returns its process, which the caller is about to end.
func (s *fleetNode) markDownAndTakeProcess() *launch.ChildNode {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.proc
	s.proc, s.up = nil, false
	return p
}

// kill kills the node's process, which simulates a crash.
func (s *fleetNode) kill() {
	if p := s.markDownAndTakeProcess(); p != nil {
		p.Kill()
	}
}

// stop shuts the node's process down gracefully.
func (s *fleetNode) stop(ctx context.Context) error {
	if p := s.markDownAndTakeProcess(); p != nil {
		return p.Stop(ctx)
	}
	return nil
}

// signal sends a signal to the node's process.
func (s *fleetNode) signal(sig syscall.Signal) {
	if p, _, _ := s.process(); p != nil {
		p.Signal(sig)
	}
}

// totalCPUSeconds returns the CPU seconds that all processes have used so far, or 0 if that is unknown.
func (f *fleet) totalCPUSeconds() float64 { return sumOverProcesses(f.pids(), cpuSecondsOf) }

// sumOverProcesses calls the given function for each process id and returns the sum of the results.
func sumOverProcesses[T int64 | float64](pids []int, figure func(pid int) T) (sum T) {
	for _, pid := range pids {
		sum += figure(pid)
	}
	return sum
}

// pids returns the ids of the running processes.
func (f *fleet) pids() []int {
	var out []int
	for _, s := range f.nodes {
		if p, _, _ := s.process(); p != nil {
			out = append(out, p.PID())
		}
	}
	return out
}

// streamURL returns the URL at which this process reaches the stream.
func (f *fleet) streamURL() string {
	if f.externalStream != "" {
		return f.externalStream
	}
	return "nats://" + f.nodes[0].stream.Inside
}

// addressForCommands returns the address to pass to commands as --server.
func (f *fleet) addressForCommands() string {
	for _, s := range f.nodes {
		if _, _, up := s.process(); up && s.role == node.RoleTrainer {
			return s.rpc.Inside
		}
	}
	return f.nodes[0].rpc.Inside
}

// nodesWithRole returns the nodes that have the given role.
func (f *fleet) nodesWithRole(role string) []*fleetNode {
	var out []*fleetNode
	for _, s := range f.nodes {
		if s.role == role {
			out = append(out, s)
		}
	}
	return out
}

// startAll launches every active node that is not running, the stream node first, and then waits until all are ready.
func (f *fleet) startAll(ctx context.Context) error {
	var begun []*fleetNode
	for _, s := range f.nodes {
		if s.shouldStayStopped() {
			continue
		}
		if p, _, up := s.process(); p == nil {
			if err := f.launch(s); err != nil {
				return err
			}
		} else if up {
			continue
		}
		begun = append(begun, s)
	}
	for _, s := range begun {
		if err := f.awaitReady(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// stopAll shuts all nodes down gracefully, the stream node last.
func (f *fleet) stopAll(ctx context.Context) error {
	var all sync.WaitGroup
	errs := make([]error, len(f.nodes))
	for i, s := range f.nodes[1:] {
		all.Go(func() { errs[i+1] = s.stop(ctx) })
	}
	all.Wait()
	errs[0] = f.nodes[0].stop(ctx)
	return errors.Join(errs...)
}

// runCommand runs a tidemill command with --json and returns its output.
func (f *fleet) runCommand(ctx context.Context, args ...string) ([]byte, error) {
	return process.Run(ctx, f.binary, append(args, "--json")...)
}

// close kills the remaining processes and releases the fleet's resources.
func (f *fleet) close() {
	for _, s := range f.nodes {
		s.kill()
		if s.logs != nil {
			_ = s.logs.Close()
		}
	}
	if f.net != nil {
		f.net.Close()
	}
	if f.disk != nil {
		f.disk.close()
	}
}

// streamDir returns the path at which this process can access the stream node's data directory.
func (f *fleet) streamDir() string {
	if f.disk != nil {
		return f.disk.outside()
	}
	return f.dataDir(f.nodes[0].name)
}

// storeDir returns the path at which this process can access the object store's files.
func (f *fleet) storeDir() string { return filepath.Join(f.streamDir(), "store") }
