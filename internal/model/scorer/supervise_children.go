package scorer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// # Scoring in a child process
//
// A crashed worker is simply replaced, but serving and the judge must keep running. For engines that can crash, they run the forward pass
// in a child, tidemill scorer. Features and tables stay in the parent. The child sits behind engine.Model, so all other code is the same
// for every engine.
//
// Rejected:
//   - The whole version in the child. Features and tables would be loaded twice and could diverge.
//   - Shared memory. It gains nothing at these sizes, and a dying child could hold a lock.
//   - A cgroup limit. It needs privileges, and with cgroup v2 the node would have to leave the group that its operator chose.
//
// Limits. Each request is copied to the child and back. Each live update copies all dense tensors to the child, since every round changes
// them. A crash interrupts all versions of the job until the child has restarted. The first version waits for the start of a child, so job
// wait gives the node in the data directory up to 20 s to load the champion.

// Config holds the settings of a Host.
type Config struct {
	// Command is the program that runs a child, followed by its arguments. It is required.
	Command []string
	// Env is added to the environment of children.
	Env []string
	// Lanes is the number of requests that a child handles at a time; 0 means one per processor.
	Lanes int
	// Memory limits a child's memory, in bytes, apart from its threads' stacks. 0 means 4 GiB, and a negative value means no limit.
	Memory int64
	// Timeout is how long a request may take before its child is replaced; 0 means 30 s. Starting a child and building
	// its model may take ten times as long.
	Timeout time.Duration
	// Linger is how long a child keeps running after its last model is closed; 0 means a minute.
	Linger time.Duration
	// Failed is called with the model's name and the reason when a child has ended unexpectedly, or had to be replaced.
	Failed func(model, reason string)
	Logger *slog.Logger // destination of log records; nil discards them
}

// childEnvironment returns the environment of a child. A child computes no gradients for a job, so it leaves GPUs alone.
func childEnvironment() []string {
	return append(os.Environ(), engine.DeviceEnvironment+"="+tidemill.DeviceCPU)
}

// A Host creates models that compute in child processes. Models with the same spec and graph share a child. A Host is safe
// for concurrent use.
type Host struct {
	cfg Config

	mu     sync.Mutex               // guards the fields below
	shared map[*supervisor]struct{} // the supervisors that new models may use
	all    map[*supervisor]struct{} // also holds the supervisors that are being closed
	closed bool
}

// NewHost returns a Host that has not started any children yet.
func NewHost(cfg Config) *Host {
	if cfg.Lanes <= 0 {
		cfg.Lanes = runtime.GOMAXPROCS(0)
	}
	cfg.Memory = cmp.Or(cfg.Memory, 4<<30)
	if cfg.Timeout <= 0 {
		cfg.Timeout = 30 * time.Second
	}
	if cfg.Linger <= 0 {
		cfg.Linger = time.Minute
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Failed == nil {
		cfg.Failed = func(string, string) {}
	}
	return &Host{cfg: cfg, shared: map[*supervisor]struct{}{}, all: map[*supervisor]struct{}{}}
}

// Compile returns a model that computes in a child. The caller closes it. If the child's engine rejects the model,
// Compile returns the engine's error message unchanged.
func (h *Host) Compile(s *tidemill.Spec, shape engine.Shape, o engine.Options) (engine.Model, error) {
	text, err := json.Marshal(compileRequest{Spec: *s, Shape: shape, Threads: o.Threads})
	if err != nil {
		return nil, fmt.Errorf("encode a model for scoring: %w", err)
	}
	if len(text) > maxJSON || len(o.Graph) > maxGraph {
		return nil, tidemill.Invalid("the spec has %d bytes and the graph %d", "the limits are 16 MiB and 1 GiB", len(text), len(o.Graph))
	}
	w, err := h.supervisorFor(s.Model, text, o.Graph)
	if err != nil {
		return nil, err
	}
	_, f, err := w.process()
	if err != nil {
		w.releaseReference()
		return nil, err
	}
	return &Model{supervisor: w, info: f, fields: shape.Fields, further: furtherOutputs(s), id: w.next.Add(1)}, nil
}

// Close ends all children. Models that are still open fail all further requests.
func (h *Host) Close() {
	h.mu.Lock()
	h.closed = true
	all := slices.Collect(maps.Keys(h.all))
	for _, w := range all {
		if w.linger != nil {
			w.linger.Stop()
		}
	}
	h.mu.Unlock()
	for _, w := range all {
		w.close()
	}
}

// supervisorFor returns the supervisor of a model's child, and counts a reference for the caller.
func (h *Host) supervisorFor(model string, text, graph []byte) (*supervisor, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return nil, errClosed
	}
	for have := range h.shared {
		if !bytes.Equal(have.text, text) || !bytes.Equal(have.graph, graph) {
			continue
		}
		if have.refs == 0 {
			have.linger.Stop()
		}
		have.refs++
		return have, nil
	}
	w := &supervisor{h: h, model: model, text: text, graph: graph, refs: 1, done: make(chan struct{})}
	h.shared[w] = struct{}{}
	h.all[w] = struct{}{}
	return w, nil
}

var errClosed = fmt.Errorf("scoring has been shut down: %w", tidemill.ErrNotReady)

// A supervisor keeps one child process running, and restarts it if it fails.
type supervisor struct {
	h           *Host
	model       string
	text, graph []byte
	next        atomic.Uint64 // counter that assigns ids to sets of dense tensors

	refs   int         // number of models that use the child; guarded by h.mu
	linger *time.Timer // timer that stops the child, set when refs falls to 0; guarded by h.mu

	done   chan struct{} // closed when the supervisor shuts down
	ending sync.Once

	mu          sync.Mutex // guards the fields below; held while a child is being started
	p           *process
	info        modelInfo
	closed      bool
	fails       int       // number of consecutive children that ended before stableAfter
	lastFailure string    // the reason why the last child failed
	began       time.Time // time when the current child started
	nextStart   time.Time // earliest time at which the next child may be started
}

// addReference counts one more model that uses the child. The caller must hold a reference already.
func (w *supervisor) addReference() {
	w.h.mu.Lock()
	defer w.h.mu.Unlock()
	w.refs++
}

// releaseReference counts one model fewer. After the last one, the child lingers.
func (w *supervisor) releaseReference() {
	h := w.h
	h.mu.Lock()
	defer h.mu.Unlock()
	w.refs--
	if w.refs == 0 && !h.closed {
		w.linger = time.AfterFunc(h.cfg.Linger, w.closeIfUnused)
	}
}

func (w *supervisor) closeIfUnused() {
	h := w.h
	h.mu.Lock()
	_, shared := h.shared[w]
	unused := shared && w.refs == 0
	if unused {
		delete(h.shared, w)
	}
	h.mu.Unlock()
	if unused {
		w.close()
	}
}

func (w *supervisor) close() {
	w.h.mu.Lock()
	delete(w.h.all, w)
	w.h.mu.Unlock()
	w.ending.Do(func() { close(w.done) })
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	if w.p != nil {
		w.p.close()
		w.p = nil
	}
}

// stableAfter is how long a child must run before the count of consecutive failures is reset.
const stableAfter = time.Minute

// maxStartWait is the longest back-off that a request waits out. If the next start is further away, the request fails
// at once.
const maxStartWait = time.Second

// process returns the running child, and starts one if there is none.
func (w *supervisor) process() (*process, modelInfo, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return nil, w.info, errClosed
	}
	if w.p != nil {
		select {
		case <-w.p.ended:
			w.discardChild(w.p, nil)
		default:
			return w.p, w.info, nil
		}
	}
	left := time.Until(w.nextStart)
	if left > 0 && left <= maxStartWait {
		select {
		case <-time.After(left):
		case <-w.done:
			return nil, w.info, errClosed
		}
		left = 0
	}
	if left > 0 {
		return nil, w.info, fmt.Errorf("the scoring process of model %s failed %d times in a row (%s), and will be started again: %w", w.model, w.fails, w.lastFailure, tidemill.ErrNotReady)
	}
	c := &w.h.cfg
	p, err := start(c.Command, c.Env, c.Lanes, c.Memory, c.Logger)
	if err != nil {
		w.recordFailure(err.Error())
		return nil, w.info, fmt.Errorf("%w: %w", err, tidemill.ErrNotReady)
	}
	l := <-p.lanes
	f, broken, err := w.sendModel(l)
	if err != nil {
		p.kill()
		if broken {
			w.recordFailure(failureReason(p, err))
			err = fmt.Errorf("the scoring process of model %s cannot load the model (%s): %w", w.model, w.lastFailure, tidemill.ErrNotReady)
		}
		return nil, w.info, err
	}
	p.lanes <- l
	w.p, w.info, w.began = p, f, time.Now()
	go func() { // report the end of an idle child without waiting for the next request
		<-p.ended
		w.killChild(p, nil)
	}()
	return p, f, nil
}

// sendModel has a new child build its model, and returns the model's properties.
func (w *supervisor) sendModel(l *lane) (f modelInfo, broken bool, err error) {
	if err := l.conn.SetDeadline(time.Now().Add(10 * w.h.cfg.Timeout)); err != nil {
		return f, true, err
	}
	l.w.byte(opCompile)
	writeArray(l.w, w.text)
	writeArray(l.w, w.graph)
	if err := l.w.flush(); err != nil {
		return f, true, err
	}
	if broken, err := l.r.readReplyStatus(); err != nil {
		return f, broken, err
	}
	text := l.r.readOwnedBytes("JSON", maxJSON)
	if l.r.err != nil {
		return f, true, l.r.err
	}
	if err := json.Unmarshal(text, &f); err != nil || f.Outputs < 1 || len(f.Uses) != len(f.Tables) {
		return f, true, errors.Join(errFrame, err)
	}
	return f, false, nil
}

// killChild kills a child that can no longer be used, so that the next request starts a new one. err is the error of the
// request that noticed it, if any.
func (w *supervisor) killChild(p *process, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.p == p { // otherwise the child has been replaced or closed already
		w.discardChild(p, err)
	}
}

// discardChild ends the current child, and counts that as a failure. The caller must hold w.mu.
func (w *supervisor) discardChild(p *process, err error) {
	p.kill()
	if time.Since(w.began) > stableAfter {
		w.fails = 0
	}
	w.p = nil
	w.recordFailure(failureReason(p, err))
}

// failureReason says why a child that has ended could not be used. err is the error of its last request, or nil.
func failureReason(p *process, err error) string {
	_, reported := errors.AsType[remoteError](err)
	switch {
	case reported, errors.Is(err, errFrame):
		return errtext.StripErrorKinds(err.Error())
	case errors.Is(err, os.ErrDeadlineExceeded):
		return "it did not answer in time"
	}
	return p.why()
}

// recordFailure reports a failure and sets the back-off before the next start. The first three failures cause no back-off. The
// caller must hold w.mu.
func (w *supervisor) recordFailure(reason string) {
	w.h.cfg.Logger.Error("a scoring process has failed", "model", w.model, "reason", reason)
	w.h.cfg.Failed(w.model, reason)
	w.lastFailure = reason
	w.fails++
	if w.fails > 3 {
		w.nextStart = time.Now().Add(min(10*time.Second, 50*time.Millisecond<<min(w.fails-3, 8)))
	}
}

// callChildWithRetry runs f on a lane of the child. If the child is lost during the call, it retries once on a new child.
func (w *supervisor) callChildWithRetry(set uint64, dense [][]float32, f func(l *lane) (broken bool, err error)) error {
	var lost string
	for range 2 {
		p, _, err := w.process()
		if err != nil {
			return err
		}
		broken, err := w.callChildOnce(p, set, dense, f)
		if !broken {
			return err
		}
		w.killChild(p, err)
		lost = failureReason(p, err)
	}
	return fmt.Errorf("the scoring process of model %s was lost twice while it computed this request (%s): %w", w.model, lost, tidemill.ErrNotReady)
}

func (w *supervisor) callChildOnce(p *process, set uint64, dense [][]float32, f func(l *lane) (broken bool, err error)) (broken bool, err error) {
	var l *lane
	select {
	case l = <-p.lanes:
	case <-p.ended:
		return true, errors.New(p.why())
	}
	if err := l.conn.SetDeadline(time.Now().Add(w.h.cfg.Timeout)); err != nil {
		return true, err
	}
	p.mu.Lock()
	known := p.sent[set]
	p.mu.Unlock()
	if !known && dense != nil {
		broken, err = l.sendDenseTensors(set, dense)
		if err == nil {
			p.mu.Lock()
			p.sent[set] = true
			p.mu.Unlock()
		}
	}
	if err == nil {
		broken, err = f(l)
	}
	if !broken {
		p.lanes <- l
	}
	return broken, err
}

// sendDenseTensors sends a set of dense tensors to the child.
func (l *lane) sendDenseTensors(set uint64, dense [][]float32) (broken bool, err error) {
	l.w.byte(opDense)
	l.w.writeUint64(set)
	l.w.writeUint64(uint64(len(dense)))
	for _, d := range dense {
		writeArray(l.w, d)
	}
	if err := l.w.flush(); err != nil {
		return true, err
	}
	return l.r.readReplyStatus()
}

// freeDenseTensors tells the child process to free a set of dense tensors that is no longer needed.
func (w *supervisor) freeDenseTensors(set uint64) {
	w.mu.Lock()
	p := w.p
	w.mu.Unlock()
	if p == nil {
		return
	}
	p.mu.Lock()
	known := p.sent[set]
	delete(p.sent, set)
	p.mu.Unlock()
	if !known {
		return
	}
	if broken, err := w.callChildOnce(p, set, nil, func(l *lane) (bool, error) {
		l.w.byte(opForget)
		l.w.writeUint64(set)
		if err := l.w.flush(); err != nil {
			return true, err
		}
		return l.r.readReplyStatus()
	}); broken {
		w.killChild(p, err)
	}
}
