package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/faultnet"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/process"
)

// fleet is a cluster of processes of one program on this machine. Each has a data directory
// and fixed addresses of its own, so that one that is started again is found again.
type fleet struct {
	binary string
	dir    string
	net    *faultnet.Network // between the processes; nil where there can be none
	seats  []*seat           // in the order of starting; the first has the stream
	disk   *disk             // of the seat with the stream; nil: the same as everybody's
	kept   []net.Listener    // what keeps ports until the fleet is furnished
	// store is the URL of an object store that all of them reach by themselves, or of a directory that whoever has
	// role stream or store carries; empty: the stream's node has it among its data.
	store string
	// outside is the URL of a NATS cluster that has rows and records; empty: the stream's node has them.
	outside string
	// processors are how many a worker or a parameter server computes on; 0: all.
	processors int
	// slots is the --slots of the workers; 0 means their default.
	slots int
}

// seat is a place in the cluster: at most one process at a time sits in it.
type seat struct {
	name string
	role string
	rpc, gossip,
	stream, grpc faultnet.Port

	mu   sync.Mutex
	proc *process.Process // nil when nobody sits
	info node.Info        // of the last that was ready
	up   bool             // it was ready, and nobody has ended it since
	idle bool             // nobody is to sit here, yet or any more
	logs *os.File
}

// newFleet makes the places of a cluster: one stream, and as many of the other roles as given. Those with role store
// are for the time when there is no stream's node any more. Nothing is started. With broken, and where the system has what it takes, a network that can be
// broken lies between the processes. The caller closes the fleet.
func newFleet(binary, dir string, seed uint64, counts map[string]int, broken bool) (*fleet, error) {
	f := &fleet{binary: binary, dir: dir}
	defer f.release()
	var err error
	if broken && faultnet.Available() {
		if f.net, err = faultnet.New(seed); err != nil {
			return nil, err
		}
	}
	if err = os.MkdirAll(filepath.Join(dir, "logs"), 0o755); err != nil {
		f.close()
		return nil, fmt.Errorf("the directory of the run cannot be made: %w", err)
	}
	for _, role := range []string{node.RoleStream, node.RoleTrainer, node.RolePS, node.RoleWorker, node.RoleServing, node.RoleStore} {
		n := counts[role]
		for i := range n {
			s := &seat{name: role, role: role, idle: role == node.RoleStore}
			if n > 1 {
				s.name = fmt.Sprintf("%s%d", role, i+1)
			}
			if err := f.furnish(s); err != nil {
				f.close()
				return nil, err
			}
			f.seats = append(f.seats, s)
		}
	}
	return f, nil
}

// furnish gives a seat its addresses and its log.
func (f *fleet) furnish(s *seat) error {
	for _, p := range []struct {
		port *faultnet.Port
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
			*p.port, err = f.freePort()
		}
		if err != nil {
			return err
		}
	}
	var err error
	s.logs, err = os.OpenFile(f.logName(s.name), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	return err
}

func (f *fleet) logName(name string) string { return filepath.Join(f.dir, "logs", name+".log") }

// The ports of a fleet lie below those that systems give to outgoing connections: while a process is down,
// nobody's connection takes its place.
const (
	firstPort = 10_000
	lastPort  = 32_767
)

// freePort finds a port and keeps it until the fleet is furnished, so that it is not found again.
func (f *fleet) freePort() (faultnet.Port, error) {
	var err error
	for range 1000 {
		var l net.Listener
		l, err = net.Listen("tcp4", fmt.Sprintf("127.0.0.1:%d", firstPort+rand.IntN(lastPort-firstPort+1)))
		if err == nil {
			f.kept = append(f.kept, l)
			addr := l.Addr().String()
			return faultnet.Port{Inside: addr, Outside: addr}, nil
		}
	}
	return faultnet.Port{}, fmt.Errorf("no free port: %w: %w", tidemill.ErrUnavailable, err)
}

// release frees the ports for the processes.
func (f *fleet) release() {
	for _, l := range f.kept {
		_ = l.Close() // nobody connected
	}
	f.kept = nil
}

func (f *fleet) dataDir(name string) string { return filepath.Join(f.dir, "data", name) }

// start launches the process of a seat, which nobody may sit in, and waits until it is ready.
func (f *fleet) start(ctx context.Context, s *seat) error {
	if err := f.launch(s); err != nil {
		return err
	}
	return f.ready(ctx, s)
}

// launch starts the process of a seat, with more flags than its own if any are given.
func (f *fleet) launch(s *seat, flags ...string) error {
	args := []string{
		"start", "--json", "--data-dir", f.dataDir(s.name), "--listen", "127.0.0.1:0", "--id", s.name, "--role", s.role,
		"--rpc", s.rpc.Inside, "--advertise-rpc", s.rpc.Outside, "--gossip", s.gossip.Inside, "--advertise", s.gossip.Outside,
	}
	switch {
	case f.outside != "":
		args = append(args, "--stream", f.outside)
	case s.role == node.RoleStream:
		args = append(args, "--stream-listen", s.stream.Inside, "--advertise-stream", s.stream.Outside)
	}
	if s.role == node.RoleServing {
		args = append(args, "--grpc", s.grpc.Inside)
	}
	if s.role == node.RoleWorker && f.slots > 0 {
		args = append(args, "--slots", strconv.Itoa(f.slots))
	}
	if to := f.joins(s); len(to) > 0 {
		args = append(args, "--join", strings.Join(to, ","))
	}
	if f.store != "" && (f.shared() || s.role == node.RoleStream || s.role == node.RoleStore) {
		args = append(args, "--store", f.store)
	}
	command := slices.Concat([]string{f.binary}, args, flags)
	if s == f.seats[0] && f.disk != nil {
		command = append(f.disk.enter(), command...)
	}
	if f.processors > 0 && (s.role == node.RoleWorker || s.role == node.RolePS) {
		command = append([]string{"env", "GOMAXPROCS=" + strconv.Itoa(f.processors)}, command...)
	}
	p, err := process.Start(s.name, s.logs, command[0], command[1:]...)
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

// shared reports whether all processes reach the store by themselves.
func (f *fleet) shared() bool { return f.store != "" && !strings.HasPrefix(f.store, "file:") }

// joins are the gossip addresses that the process of a seat joins: that of the stream's node, or, once that is lost for
// good, those of the trainers.
func (f *fleet) joins(s *seat) []string {
	if s == f.seats[0] {
		return nil
	}
	if !f.seats[0].isIdle() {
		return []string{f.seats[0].gossip.Outside}
	}
	var out []string
	for _, t := range f.of(node.RoleTrainer) {
		if t != s {
			out = append(out, t.gossip.Outside)
		}
	}
	return out
}

func (s *seat) isIdle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.idle
}

// use says whether somebody is to sit in a seat from now on.
func (s *seat) use(yes bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle = !yes
}

// ready waits until the process of a seat says that it is.
func (f *fleet) ready(ctx context.Context, s *seat) error {
	s.mu.Lock()
	p := s.proc
	s.mu.Unlock()
	if p == nil {
		return fmt.Errorf("nobody runs as %s: %w", s.name, tidemill.ErrNotReady)
	}
	var info node.Info
	if err := p.Ready(ctx, &info); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.proc == p {
		s.info, s.up = info, true
	}
	return nil
}

// process returns who sits in the seat, and whether it is up.
func (s *seat) process() (*process.Process, node.Info, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.proc, s.info, s.up
}

// vacate notes that the seat's process is being ended, and returns it.
func (s *seat) vacate() *process.Process {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.proc
	s.proc, s.up = nil, false
	return p
}

// kill ends the process of a seat as a crash does.
func (s *seat) kill() {
	if p := s.vacate(); p != nil {
		p.Kill()
	}
}

// stop asks the process of a seat to end.
func (s *seat) stop(ctx context.Context) error {
	if p := s.vacate(); p != nil {
		return p.Stop(ctx)
	}
	return nil
}

// signal sends a signal to the process of a seat.
func (s *seat) signal(sig syscall.Signal) {
	if p, _, _ := s.process(); p != nil {
		p.Signal(sig)
	}
}

// cpu returns the seconds of processor time that all processes have used so far; 0: not known.
func (f *fleet) cpu() float64 { return sumOf(f.pids(), cpuSecondsOf) }

// sumOf adds up a figure of several processes.
func sumOf[T int64 | float64](pids []int, figure func(pid int) T) (sum T) {
	for _, pid := range pids {
		sum += figure(pid)
	}
	return sum
}

// pids returns the ids of the running processes.
func (f *fleet) pids() []int {
	var out []int
	for _, s := range f.seats {
		if p, _, _ := s.process(); p != nil {
			out = append(out, p.PID())
		}
	}
	return out
}

// streamURL is where this process reaches the stream.
func (f *fleet) streamURL() string {
	if f.outside != "" {
		return f.outside
	}
	return "nats://" + f.seats[0].stream.Inside
}

// server is the address that commands talk to.
func (f *fleet) server() string {
	for _, s := range f.seats {
		if _, _, up := s.process(); up && s.role == node.RoleTrainer {
			return s.rpc.Inside
		}
	}
	return f.seats[0].rpc.Inside
}

// of returns the seats of a role.
func (f *fleet) of(role string) []*seat {
	var out []*seat
	for _, s := range f.seats {
		if s.role == role {
			out = append(out, s)
		}
	}
	return out
}

// startAll starts whoever does not run, the stream first, the others at the same time.
func (f *fleet) startAll(ctx context.Context) error {
	var begun []*seat
	for _, s := range f.seats {
		if s.isIdle() {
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
		if err := f.ready(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// stopAll asks all processes to end, the stream last.
func (f *fleet) stopAll(ctx context.Context) error {
	var all sync.WaitGroup
	errs := make([]error, len(f.seats))
	for i, s := range f.seats[1:] {
		all.Go(func() { errs[i+1] = s.stop(ctx) })
	}
	all.Wait()
	errs[0] = f.seats[0].stop(ctx)
	return errors.Join(errs...)
}

// run runs a command of the program and returns what it printed.
func (f *fleet) run(ctx context.Context, args ...string) ([]byte, error) {
	return process.Run(ctx, f.binary, append(args, "--json")...)
}

// close kills whoever is left.
func (f *fleet) close() {
	for _, s := range f.seats {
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

// streamDir is where this process finds the data directory of the stream's node.
func (f *fleet) streamDir() string {
	if f.disk != nil {
		return f.disk.outside()
	}
	return f.dataDir(f.seats[0].name)
}

// storeDir is where this process finds the object store's files.
func (f *fleet) storeDir() string { return filepath.Join(f.streamDir(), "store") }
