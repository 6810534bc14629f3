package pipe

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/lease"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/windowed"
	"github.com/tidemill/tidemill/internal/wire"
)

// Times of a pipe at its owner.
const (
	// leaseTTL is that of a pipe's lease. A process that has ended loses it with its session, long before (Pipes.orphaned).
	leaseTTL = 30 * time.Second
	// acquireWithin bounds the wait for a lease that another process was quicker to take.
	acquireWithin = 3 * time.Second
	sayEvery      = time.Second      // how it stands, to everybody
	noteEvery     = 5 * time.Second  // how far it is, in its record
	growEvery     = 10 * time.Second // whether the source has more partitions
	lastWords     = 2 * time.Second  // to note how far it is when it ends
	mostWait      = 5 * time.Second  // between two tries
)

// errGone: the pipe is not to run here any more.
var errGone = fmt.Errorf("the pipe is over, or was submitted again: %w", tidemill.ErrConflict)

// run is a pipe while this process holds its lease.
type run struct {
	t     *Pipes
	rec   *Record
	log   *slog.Logger
	lease *lease.Session

	mu        sync.Mutex
	cut       tidemill.Cut // by partition of the source
	ends      tidemill.Cut
	came      []time.Time      // when the newest row was appended that was read
	written   int64            // in all, as far as is known
	none      map[string]int64 // values that are no numbers, by column, likewise
	leftOut   map[string]int64 // rows that were not written, by reason, likewise
	remainder map[string]int64 // rows that lanes have stopped before, by reason
	ids       *windowed.Plan   // finds repeats; nil: they are kept
	versions  map[string]int64
	trouble   map[int]string // by partition; -1: of the pipe
	widest    *windowed.Plan // that looks back farthest; nil: nothing remembers
	said      wire.Piping
	later     *settler // nil: no label comes later
}

// serve runs a pipe for as long as its lease is held and ctx lasts.
func (r *run) serve(ctx context.Context) {
	retry.Sleep(ctx, rand.N(50*time.Millisecond)) // of several processes each gets some of the pipes
	value, err := json.Marshal(wire.Piping{Member: r.t.cfg.Member, Lineage: r.rec.Lineage})
	if err == nil {
		r.lease, err = lease.NewSession(r.t.cfg.Sessions.Lasting(leaseTTL), key(r.rec.Name), value, lease.SessionConfig{})
	}
	if err != nil {
		r.log.Error("the pipe cannot be run", "err", err)
		return
	}
	err = r.lease.Hold(ctx, acquireWithin, func(ctx context.Context) error {
		r.work(ctx)
		return nil
	})
	if err != nil && !errors.Is(err, tidemill.ErrExists) { // else another process runs it
		r.log.Warn("the pipe's lease cannot be had", "err", err)
	}
}

// work runs the pipe until it is over, its lease is lost or ctx ends.
func (r *run) work(ctx context.Context) {
	for _, m := range modelsOf(r.rec) {
		r.t.score.join(m)
		defer r.t.score.leave(m)
	}
	defer r.letGo(ctx)
	for wait := (retry.Backoff{First: 100 * time.Millisecond, Most: mostWait}); ctx.Err() == nil; wait.Wait(ctx) {
		began := time.Now()
		state, err := r.main(ctx)
		switch {
		case errors.Is(err, errGone):
			return
		case ctx.Err() != nil:
			last, over := context.WithTimeout(context.WithoutCancel(ctx), lastWords)
			_ = r.note(last, "", "") // the process that goes on finds the rest in the target
			over()
			return
		case err == nil || state != "":
			reason := ""
			if err != nil {
				reason = err.Error()
				r.log.Error("the pipe is "+state, "err", err)
			}
			if err := retry.Do(ctx, r.log, "write the pipe's record", func() error { return r.note(ctx, state, reason) }); err == nil || errors.Is(err, errGone) {
				return
			}
		default:
			r.log.Warn("the pipe will try again", "err", err)
			r.troubled(-1, err)
			r.say()
		}
		if time.Since(began) > time.Minute {
			wait.Reset()
		}
	}
}

// letGo releases the rows of a pipe that is over by now.
func (r *run) letGo(ctx context.Context) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), lastWords)
	defer stop()
	now, _, err := r.t.read(ctx, r.rec.Name)
	switch {
	case errors.Is(err, tidemill.ErrNotFound):
		r.t.release(ctx, r.rec)
	case err == nil && now.Lineage == r.rec.Lineage && tidemill.JobOver(now.State):
		r.t.release(ctx, now)
	}
}

func modelsOf(rec *Record) (models []string) {
	seen := map[string]bool{}
	for _, it := range rec.Select {
		if it.Model != "" && !seen[it.Model] {
			models, seen[it.Model] = append(models, it.Model), true
		}
	}
	return models
}

// main runs the pipe's lanes until all have ended, ctx ends, or something fails. A state is what the pipe is in by that: finished, paused
// where a person has to look, or failed for good; "": it may be tried again.
func (r *run) main(ctx context.Context) (state string, err error) {
	q, err := compile(r.rec)
	if err != nil {
		return tidemill.JobFailed, err
	}
	// The record first: the keys that it rests on are then found.
	noted, _, err := r.t.read(ctx, r.rec.Name)
	if errors.Is(err, tidemill.ErrNotFound) || err == nil && (noted.Lineage != r.rec.Lineage || noted.State != tidemill.JobRunning) {
		return "", errGone
	}
	if err != nil {
		return "", err
	}
	from, err := source.OpenSpec(ctx, r.t.cfg.Source, &r.rec.Reads.Stream)
	if err != nil {
		return lost(err), err
	}
	defer from.Close()
	into, err := r.t.cfg.Source.Open(ctx, r.rec.Fills.Topic)
	if err != nil {
		return lost(err), err
	}
	defer into.Close()
	info, err := from.Info(ctx)
	if err != nil {
		return "", err
	}
	filled, err := into.Info(ctx)
	if err != nil {
		return "", err
	}
	if err := cmp.Or(checkIdentity(&info, r.rec.Reads.Identity), checkIdentity(&filled, r.rec.Fills.Identity)); err != nil {
		return tidemill.JobFailed, err
	}
	var lanes sync.WaitGroup
	defer lanes.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	left := make(chan error)
	memory := &pasts{store: r.t.cfg.Bucket}
	running := 0
	var later *settler
	if l := r.rec.Reads.Labels; l != nil {
		labels, err := r.t.cfg.Source.Open(ctx, l.Topic)
		if err != nil {
			return lost(err), err
		}
		defer labels.Close()
		if is, err := labels.Info(ctx); err != nil {
			return "", err
		} else if err := checkIdentity(&is, l.Identity); err != nil {
			return tidemill.JobFailed, err
		}
		later = newSettler(noted, from, labels, r.log)
		lanes.Go(func() {
			err := later.run(ctx, noted.Cut)
			select {
			case left <- err:
			case <-ctx.Done():
			}
		})
	}
	begin := func(p int) {
		running++
		l := &lane{q: q, p: p, from: from, into: into, hand: newHand(q, p, info.Partitions, from, r.t.score, memory), later: later, moved: r.moved}
		at, end := int64(0), int64(-1)
		if p < len(noted.Cut) {
			at = noted.Cut[p]
		}
		if e := r.rec.Reads.End; e != nil {
			end = e[p]
		}
		first := info.First[p]
		lanes.Go(func() {
			err := r.drive(ctx, l, first, at, end)
			l.close()
			select {
			case left <- err:
			case <-ctx.Done():
			}
		})
	}
	r.mu.Lock()
	r.cut, r.ends, r.trouble, r.came = make(tidemill.Cut, info.Partitions), info.Next.Clone(), map[int]string{}, make([]time.Time, info.Partitions)
	r.later, r.written = later, max(r.written, noted.Written)
	r.none, r.leftOut, r.remainder, r.ids = most(r.none, noted.NotNumbers), most(r.leftOut, noted.LeftOut), map[string]int64{}, q.ids
	copy(r.cut, noted.Cut)
	r.mu.Unlock()
	parts := info.Partitions
	if r.rec.Reads.End != nil {
		parts = len(r.rec.Reads.End)
	}
	for p := range parts {
		begin(p)
	}
	say, look := time.NewTicker(sayEvery), time.NewTicker(growEvery)
	defer say.Stop()
	defer look.Stop()
	k := keeper{r: r, from: from}
	for running > 0 {
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case err := <-left:
			if errors.Is(err, tidemill.ErrNotFound) { // rows that are gone are passed over; topics are not
				if _, terr := from.Info(ctx); !errors.Is(terr, tidemill.ErrNotFound) {
					return "", err
				}
			}
			if err != nil {
				return lost(err), err
			}
			running--
		case <-say.C:
			r.say()
			if err := k.look(ctx); err != nil {
				return "", err
			}
		case <-look.C:
			if r.rec.Reads.End != nil {
				continue
			}
			now, err := from.Info(ctx)
			if err != nil {
				r.log.Debug("the topic cannot be asked for its partitions", "err", err)
				continue
			}
			r.mu.Lock()
			r.ends = now.Next.Clone()
			for len(r.cut) < now.Partitions {
				r.cut, r.came = append(r.cut, 0), append(r.came, time.Time{})
			}
			r.mu.Unlock()
			for info = now; parts < now.Partitions; parts++ {
				r.log.Info("a partition was added to the topic", "topic", info.Name, "partition", parts)
				begin(parts)
			}
		}
	}
	return tidemill.JobFinished, nil
}

// lost returns the state that an error puts a pipe in: failed if a topic is gone, paused if an operator has to act, and "" if the pipe
// tries again.
func lost(err error) string {
	switch {
	case wire.Transient(err):
		return ""
	case errors.Is(err, tidemill.ErrNotFound):
		return tidemill.JobFailed
	case retry.Lasts(err), errors.Is(err, tidemill.ErrDenied):
		return tidemill.JobPaused
	}
	return ""
}

// drive has a lane take steps until its end. What a later try may mend it waits for.
func (r *run) drive(ctx context.Context, l *lane, first, noted, end int64) error {
	wait, began, troubled := retry.Backoff{First: 20 * time.Millisecond, Most: mostWait}, false, false
	for {
		over := false
		var err error
		if !began {
			var gone int64
			if gone, err = l.begin(ctx, first, noted, end); err == nil {
				began = true
				r.begun(l, gone)
			}
		} else {
			over, err = l.step(ctx)
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil:
			if troubled {
				troubled = false
				wait.Reset()
				r.troubled(l.p, nil)
			}
			if over {
				r.ended(l)
				return nil
			}
			continue
		case lost(err) != "":
			return fmt.Errorf("partition %d: %w", l.p, err)
		}
		troubled = true
		r.troubled(l.p, err)
		wait.Wait(ctx)
	}
}

// troubled notes why a partition does not go on; nil: it does.
func (r *run) troubled(p int, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.trouble == nil {
		r.trouble = map[int]string{}
	}
	if delete(r.trouble, p); err != nil {
		r.trouble[p] = err.Error()
	}
}

// begun takes the news that a lane knows where it stands.
func (r *run) begun(l *lane, gone int64) {
	r.mu.Lock()
	r.cut[l.p] = max(r.cut[l.p], l.core.Position())
	r.mu.Unlock()
	if gone > 0 {
		r.t.happened(r.rec.Name, "dropped", fmt.Sprintf("%d rows of partition %d were dropped from topic %s before they were read", gone, l.p, r.rec.Reads.Stream.Topic))
	}
}

// ended takes the news that a lane has reached its end.
func (r *run) ended(l *lane) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if l.remainder != nil {
		addCounts(r.remainder, l.remainder.counts)
	}
}

// moved takes the news of a lane.
func (r *run) moved(l *lane, read, written int64) {
	r.mu.Lock()
	r.cut[l.p] = max(r.cut[l.p], l.core.Position())
	r.ends[l.p] = max(r.ends[l.p], r.cut[l.p])
	if l.reader != nil {
		_, end := l.reader.Buffered()
		r.ends[l.p] = max(r.ends[l.p], end)
	}
	r.written += written
	if read > 0 {
		addCounts(r.none, l.none)
		addCounts(r.leftOut, l.leftOut)
		l.none, l.leftOut = nil, nil
	}
	if !l.appended.IsZero() {
		r.came[l.p] = l.appended
	}
	if l.versions != nil {
		r.versions = l.versions
	}
	r.widest = l.hand.widest()
	r.mu.Unlock()
	if f := r.t.cfg.Events.Moved; f != nil {
		f(r.rec.Name, read, written)
	}
}

// say tells everybody how the pipe stands, if that has changed.
func (r *run) say() {
	r.mu.Lock()
	s := wire.Piping{Member: r.t.cfg.Member, Lineage: r.rec.Lineage, Cut: r.cut.Clone(), Lag: r.lag(time.Now()), Written: r.written, NotNumbers: maps.Clone(r.none), LeftOut: maps.Clone(r.leftOut), Versions: r.versions}
	if all := slices.Sorted(maps.Keys(r.trouble)); len(all) > 0 {
		s.Trouble = r.trouble[all[0]]
	}
	if r.later != nil {
		s.Trouble, s.Odd = cmp.Or(s.Trouble, r.later.warning()), r.later.odd()
		for p := range s.Lag { // they are not late, but wait
			if r.later.waiting(p) {
				s.Waiting += s.Lag[p].Rows
				s.Lag[p] = wire.Lag{}
			}
		}
	}
	same := reflect.DeepEqual(r.said, s)
	r.said = s
	r.mu.Unlock()
	if f := r.t.cfg.Events.Behind; f != nil {
		f(r.rec.Name, s.Lag)
	}
	if same {
		return
	}
	if value, err := json.Marshal(s); err == nil {
		_ = r.lease.SetValue(value) // what is too large is not told
	}
}

// lag returns how far each partition is behind. mu is held.
func (r *run) lag(now time.Time) []wire.Lag {
	out := make([]wire.Lag, len(r.cut))
	for p := range out {
		end := int64(0)
		if e := r.rec.Reads.End; p < len(e) {
			end = e[p] // what comes later is not its own
		} else if e == nil && p < len(r.ends) {
			end = r.ends[p]
		}
		if out[p].Rows = max(0, end-r.cut[p]); out[p].Rows > 0 && !r.came[p].IsZero() {
			out[p].Seconds = max(0, now.Sub(r.came[p]).Seconds())
		}
	}
	return out
}

// note writes down how far the pipe is, and with a state what has become of it.
func (r *run) note(ctx context.Context, state, reason string) error {
	r.mu.Lock()
	cut, written, none := r.cut.Clone(), r.written, maps.Clone(r.none)
	leftOut, remainder, later := maps.Clone(r.leftOut), maps.Clone(r.remainder), r.later
	r.mu.Unlock()
	was := ""
	err := r.t.change(ctx, r.rec.Name, func(rec *Record) error {
		if rec.Lineage != r.rec.Lineage {
			return errGone
		}
		was = rec.State
		rec.Cut, rec.Written, rec.NotNumbers = rec.Cut.Max(cut), max(rec.Written, written), most(rec.NotNumbers, none)
		rec.LeftOut = most(rec.LeftOut, leftOut)
		if later != nil {
			rec.FirstTime = cmp.Or(later.firstTime(), rec.FirstTime)
		}
		if state != "" && !tidemill.JobOver(was) {
			rec.State, rec.Reason = state, reason
			if state == tidemill.JobFinished {
				rec.Remainder = remainder
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	switch {
	case tidemill.JobOver(was):
		return errGone
	case state != "":
		r.t.happened(r.rec.Name, state, cmp.Or(reason, "was "+was))
	}
	return nil
}

// addCounts adds counts to those in dst.
func addCounts(dst, counts map[string]int64) {
	for name, n := range counts {
		dst[name] += n
	}
}

// most returns the larger count of each name.
func most(a, b map[string]int64) map[string]int64 {
	out := map[string]int64{}
	for _, m := range []map[string]int64{a, b} {
		for name, n := range m {
			out[name] = max(out[name], n)
		}
	}
	return out
}

// keeper writes down now and then how far a pipe is, and tells the source which rows it needs no more.
type keeper struct {
	r            *run
	from         source.Topic
	noted, kept  tidemill.Cut
	noteAt, keep time.Time
}

// look does what is due.
func (k *keeper) look(ctx context.Context) error {
	r := k.r
	r.mu.Lock()
	cut := r.cut.Clone()
	plans := slices.DeleteFunc([]*windowed.Plan{r.widest, r.ids}, func(p *windowed.Plan) bool { return p == nil })
	r.mu.Unlock()
	if time.Since(k.noteAt) < noteEvery || slices.Equal(cut, k.noted) {
		return nil
	}
	k.noteAt = time.Now()
	if err := r.note(ctx, "", ""); err != nil {
		if errors.Is(err, errGone) || errors.Is(err, tidemill.ErrNotFound) {
			return errGone
		}
		r.log.Warn("how far the pipe is was not written down", "err", err)
		return nil
	}
	k.noted = cut
	if (len(plans) > 0 || r.later != nil) && time.Since(k.keep) < time.Minute { // finding where a window begins reads some rows
		return nil
	}
	k.keep = time.Now()
	needed, err := r.needed(ctx, k.from, cut, plans)
	if err == nil && !slices.Equal(needed, k.kept) {
		err = k.from.Retain(ctx, r.rec.Name, needed)
	}
	if err == nil && r.later != nil {
		err = r.later.retain(ctx, cut)
	}
	if err != nil {
		r.log.Warn("the stream was not told which rows are needed", "err", err)
		return nil
	}
	k.kept = needed
	return nil
}

// needed returns where the rows begin that the pipe would read if it began anew behind cut. Each plan looks back from where the one
// before it begins.
func (r *run) needed(ctx context.Context, from source.Topic, cut tidemill.Cut, plans []*windowed.Plan) (tidemill.Cut, error) {
	if len(plans) == 0 {
		return cut, nil
	}
	info, err := from.Info(ctx)
	if err != nil {
		return nil, err
	}
	cut = cut.Clone()
	for p := range min(len(cut), len(info.First)) {
		for _, plan := range plans {
			if cut[p], err = model.WindowBack(ctx, from, p, info.First[p], cut[p], plan, r.rec.Reads.Time.MaxOutOfOrder.Milliseconds()); err != nil {
				return nil, err
			}
		}
	}
	return cut, nil
}
