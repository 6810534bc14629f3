package pipe

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/diskspace"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/jobrecord"
	"github.com/tidemill/tidemill/internal/lease"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/wire"
)

// Config of Pipes.
type Config struct {
	Member   tidemill.Member
	Records  lease.Store // durable
	Sessions lease.Store // with a TTL
	Bucket   *blob.Bucket
	Source   source.Stream
	// Parts lists what the partitions of Source's own topics take; nil: nobody knows.
	Parts  func(ctx context.Context) ([]diskspace.Part, error)
	Logger *slog.Logger
	Events Events
	// Isolator computes for engines that may end their process; nil computes all in this one.
	Isolator engine.Isolator
	// Tables shares large tables with the other roles of the process; nil shares them only among the pipes.
	Tables *snapshot.Cache
	// Note writes down what happened to a pipe, where people look for it; nil: nowhere.
	Note func(ctx context.Context, pipe, kind, what string) error
}

// Events are called when something notable happens; nil ones are not. They must not block.
type Events struct {
	// Moved: so many rows of the source are where they belong, and so many were added to the target.
	Moved func(pipe string, read, written int64)
	// Behind: how far each partition is behind its log; nil once the pipe runs elsewhere or not at all.
	Behind func(pipe string, all []wire.Lag)
}

// Pipes runs the pipes whose leases it holds, and answers for all.
type Pipes struct {
	cfg   Config
	log   *slog.Logger
	score *champions

	notes sync.WaitGroup
	// Of the goroutine of Run.
	pipes   map[string]*known
	members jobrecord.Roster
	ended   chan string
	unknown int // watches that have yet to say what there is
}

// known is what Run knows of a pipe.
type known struct {
	rec    *Record // nil: there is none
	holder string  // member that runs it; "": nobody
	at     uint64  // revision of its lease
	runs   string  // lineage that runs here; "": none
	stop   context.CancelFunc
}

// New returns Pipes that run nothing yet.
func New(cfg Config) *Pipes {
	return &Pipes{
		cfg: cfg, log: cfg.Logger, score: &champions{store: cfg.Bucket, tables: cmp.Or(cfg.Tables, new(snapshot.Cache)), isolator: cfg.Isolator, log: cfg.Logger, seats: map[string]*seat{}},
		pipes: map[string]*known{}, members: jobrecord.Roster{}, ended: make(chan string),
	}
}

// Run runs pipes until ctx ends. When it returns, this process adds no row any more, and others go on where it ended.
func (t *Pipes) Run(ctx context.Context) error {
	defer t.notes.Wait()
	var runs sync.WaitGroup
	defer runs.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	records, err := t.cfg.Records.Watch(ctx, wire.PipePrefix)
	if err != nil {
		return err
	}
	leases, err := t.cfg.Sessions.Watch(ctx, wire.PipePrefix)
	if err != nil {
		return err
	}
	members, err := t.cfg.Sessions.Watch(ctx, wire.MemberPrefix)
	if err != nil {
		return err
	}
	t.unknown = 3
	look := time.NewTicker(growEvery)
	defer look.Stop()
	for {
		name := ""
		select {
		case <-ctx.Done():
			return nil
		case e, ok := <-records:
			if !ok {
				return nil
			}
			if name = t.named(e); name != "" {
				t.took(name, e)
			}
		case e, ok := <-leases:
			if !ok {
				return nil
			}
			if name = t.named(e); name != "" {
				var s wire.Piping
				if !e.Deleted && json.Unmarshal(e.Value, &s) != nil {
					continue
				}
				t.of(name).holder, t.of(name).at = s.Member.ID, e.Revision
			}
		case e, ok := <-members:
			if !ok {
				return nil
			}
			if e.Key == "" {
				t.unknown--
			} else {
				t.members.Set(e)
			}
		case name = <-t.ended:
			t.of(name).runs, t.of(name).stop = "", nil
			if f := t.cfg.Events.Behind; f != nil {
				f(name, nil)
			}
		case <-look.C:
		}
		if t.unknown > 0 {
			continue
		}
		if name != "" {
			t.consider(ctx, &runs, name)
			continue
		}
		for name := range t.pipes { // a process has gone, or nothing was heard for long
			t.consider(ctx, &runs, name)
		}
	}
}

// named returns the pipe that an entry is about; "": that all have come which were there.
func (t *Pipes) named(e lease.Entry) string {
	if e.Key == "" {
		t.unknown--
	}
	return strings.TrimPrefix(e.Key, wire.PipePrefix)
}

func (t *Pipes) of(name string) *known {
	if t.pipes[name] == nil {
		t.pipes[name] = &known{}
	}
	return t.pipes[name]
}

// took takes the news of a record.
func (t *Pipes) took(name string, e lease.Entry) {
	k := t.of(name)
	k.rec = nil
	if e.Deleted {
		return
	}
	rec, err := decode(e.Value)
	if err != nil {
		t.log.Error("a pipe is not run here", "key", e.Key, "err", err)
		return
	}
	k.rec = rec
}

// consider begins to run a pipe that no process does, and ends one that is not to run, or not here.
func (t *Pipes) consider(ctx context.Context, runs *sync.WaitGroup, name string) {
	k := t.pipes[name]
	want := ""
	if k.rec != nil && k.rec.State == tidemill.JobRunning && !t.members.Yields(t.cfg.Member.ID) {
		want = k.rec.Lineage
	}
	switch {
	case k.runs != "" && k.runs != want:
		k.stop() // it is considered again once it has ended
	case k.runs != "" || want == "":
		if k.rec == nil && k.runs == "" && k.holder == "" {
			delete(t.pipes, name)
		}
	case k.holder != "" && (t.members.Has(k.holder) || !t.members.Has(t.cfg.Member.ID)):
	case k.holder != "":
		t.orphaned(ctx, name, k)
	default:
		rctx, stop := context.WithCancel(ctx)
		k.runs, k.stop = want, stop
		r := &run{t: t, rec: k.rec, log: t.log.With("pipe", name)}
		runs.Go(func() {
			defer stop()
			r.serve(rctx)
			select {
			case t.ended <- name:
			case <-ctx.Done():
			}
		})
	}
}

// orphaned ends the lease of a process that has ended. Nobody waits for it to run out.
func (t *Pipes) orphaned(ctx context.Context, name string, k *known) {
	// It may have come since members were last heard of.
	if _, err := t.cfg.Sessions.Get(ctx, wire.MemberPrefix+k.holder); errors.Is(err, tidemill.ErrNotFound) {
		_ = t.cfg.Sessions.Delete(ctx, key(name), k.at) // the watch tells, or the next look tries again
	}
}

// happened logs what happened to a pipe, and has it written down beside.
func (t *Pipes) happened(pipe, kind, what string) {
	t.log.Info("pipe: "+kind, "pipe", pipe, "what", what)
	if t.cfg.Note == nil {
		return
	}
	t.notes.Go(func() {
		ctx, stop := context.WithTimeout(context.Background(), lastWords)
		defer stop()
		if err := t.cfg.Note(ctx, pipe, kind, what); err != nil {
			t.log.Debug("what happened was not written down", "pipe", pipe, "err", err)
		}
	})
}

// read returns the record of a pipe and its revision.
func (t *Pipes) read(ctx context.Context, name string) (*Record, uint64, error) {
	e, err := t.cfg.Records.Get(ctx, key(name))
	if err != nil {
		return nil, 0, err
	}
	rec, err := decode(e.Value)
	return rec, e.Revision, err
}

// change changes a record by compare-and-set, and tries again where another process was quicker.
func (t *Pipes) change(ctx context.Context, name string, f func(*Record) error) error {
	for {
		rec, revision, err := t.read(ctx, name)
		if err != nil {
			return err
		}
		if err := f(rec); err != nil {
			return err
		}
		value, err := json.Marshal(rec)
		if err != nil {
			return err
		}
		if _, err = t.cfg.Records.Update(ctx, key(name), value, revision); !errors.Is(err, tidemill.ErrConflict) {
			return err
		}
	}
}

// List returns how all pipes stand, by name.
func (t *Pipes) List(ctx context.Context) ([]wire.PipeStatus, error) {
	records, err := t.cfg.Records.List(ctx, wire.PipePrefix)
	if err != nil || len(records) == 0 {
		return nil, err
	}
	leases, err := t.cfg.Sessions.List(ctx, wire.PipePrefix)
	if err != nil {
		return nil, err
	}
	out := make([]wire.PipeStatus, 0, len(records))
	for _, e := range records {
		rec, err := decode(e.Value)
		if err != nil {
			out = append(out, wire.PipeStatus{Name: strings.TrimPrefix(e.Key, wire.PipePrefix), Trouble: err.Error()})
			continue
		}
		held := slices.IndexFunc(leases, func(l lease.Entry) bool { return l.Key == e.Key })
		var l *lease.Entry
		if held >= 0 {
			l = &leases[held]
		}
		out = append(out, statusOf(rec, l))
	}
	return out, nil
}

// Get returns how a pipe stands, or tidemill.ErrNotFound.
func (t *Pipes) Get(ctx context.Context, name string) (wire.PipeStatus, error) {
	rec, _, err := t.read(ctx, name)
	if err != nil {
		return wire.PipeStatus{}, err
	}
	e, err := t.cfg.Sessions.Get(ctx, key(name))
	if errors.Is(err, tidemill.ErrNotFound) {
		return statusOf(rec, nil), nil
	}
	return statusOf(rec, &e), err
}

// statusOf puts together what the record of a pipe and the lease of the process that runs it say; nil: none does.
func statusOf(rec *Record, held *lease.Entry) wire.PipeStatus {
	st := wire.PipeStatus{
		Name: rec.Name, Topic: rec.Reads.Stream.Topic, Into: rec.Fills.Topic, State: rec.State, Reason: rec.Reason, SQL: rec.SQL,
		Cut: rec.Cut, Written: rec.Written, NotNumbers: rec.NotNumbers, Submitted: rec.Submitted, Settles: rec.Reads.Labels != nil && rec.Reads.Where == "" && rec.Reads.Stream.Kafka == nil && rec.Reads.Dedup == nil,
		LeftOut: most(rec.LeftOut, nil),
	}
	if l := rec.Reads.Labels; l != nil {
		st.Labels, st.Within = l.Topic, l.Within
		if i := slices.IndexFunc(rec.Select, func(it Item) bool { return it.Column == l.RowTime }); i >= 0 {
			st.TimeColumn = rec.Select[i].Name
		}
	}
	var s wire.Piping
	if held != nil && json.Unmarshal(held.Value, &s) == nil && s.Lineage == rec.Lineage && !tidemill.JobOver(rec.State) {
		st.Cut, st.Written = st.Cut.Max(s.Cut), max(st.Written, s.Written)
		st.Member, st.Trouble, st.Versions, st.Lag = s.Member.ID, s.Trouble, s.Versions, s.Lag
		st.Waiting, st.Odd, st.NotNumbers = s.Waiting, s.Odd, most(st.NotNumbers, s.NotNumbers)
		st.LeftOut = most(st.LeftOut, s.LeftOut)
	}
	addCounts(st.LeftOut, rec.Remainder)
	for p, next := range st.Cut {
		begin := int64(0)
		if p < len(rec.Reads.Stream.Offsets) {
			begin = rec.Reads.Stream.Offsets[p]
		}
		st.Read += max(0, next-begin)
	}
	return st
}

// Set puts a pipe that is not over into another state: running, paused, finished or cancelled. A failed pipe can be set running.
// The process that runs it learns of that by the record.
func (t *Pipes) Set(ctx context.Context, name, state, reason string) error {
	was := ""
	err := t.change(ctx, name, func(rec *Record) error {
		if rec.State == tidemill.JobFailed && state == tidemill.JobRunning {
			if err := t.prepareResume(ctx, rec); err != nil {
				return fmt.Errorf("pipe %s cannot be resumed: %w", name, err)
			}
		} else if tidemill.JobOver(rec.State) {
			return tidemill.Invalid("pipe %q is %s", "submit it again: it goes on where it ended", name, rec.State)
		}
		was = rec.State
		rec.State, rec.Reason = state, reason
		return nil
	})
	if err == nil && was != state {
		t.happened(name, state, reason)
	}
	return err
}

// release tells the source how far a pipe that is over has read, and that it needs no rows. The process that ran it last does so, and the one that deletes it.
func (t *Pipes) release(ctx context.Context, rec *Record) {
	topic, err := source.OpenSpec(ctx, t.cfg.Source, &rec.Reads.Stream)
	if err == nil {
		err = source.Release(ctx, topic, rec.Name, rec.Reads.Identity, rec.Cut)
		topic.Close()
	}
	if l := rec.Reads.Labels; l != nil && (err == nil || errors.Is(err, tidemill.ErrNotFound)) {
		if topic, err = t.cfg.Source.Open(ctx, l.Topic); err == nil {
			err = topic.Retain(ctx, rec.Name, nil)
			topic.Close()
		}
	}
	if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
		t.log.Warn("the stream was not told that a pipe needs no rows", "pipe", rec.Name, "err", err)
	}
}

// Delete forgets a pipe that is over. What it has written stays.
func (t *Pipes) Delete(ctx context.Context, name string, dry bool) error {
	for {
		rec, revision, err := t.read(ctx, name)
		if err != nil {
			return err
		}
		if !tidemill.JobOver(rec.State) {
			return fmt.Errorf("pipe %s is %s; cancel it first (tidemill job %s cancel): %w", name, rec.State, name, tidemill.ErrConflict)
		}
		if dry {
			return nil
		}
		t.release(ctx, rec)
		err = t.cfg.Records.Delete(ctx, key(name), revision)
		if !errors.Is(err, tidemill.ErrConflict) { // else the process that ran it has just noted how far it came
			return err
		}
	}
}
