package nats

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/frame"
)

// partition is one log: a JetStream stream without holes whose messages carry offsets.
type partition struct {
	t     *topic
	p     int
	st    jetstream.Stream
	turn  chan struct{} // holds one token: whose turn it is to append
	heard atomic.Int64  // the highest end of the log heard of

	// Owned by whoever holds the token.
	tail  *tail
	link  uint64             // the connection over which tail was learned
	keys  map[string]lastKey // by prefix; true as of tail
	stuck error              // why it could not grow when it last had to

	mu       sync.Mutex
	seenOver uint64 // guarded by mu; the connection over which what follows was learned
	firstSeq uint64 // guarded by mu; the first sequence held, when last asked; 0: never
	held     held   // guarded by mu
	known    end    // guarded by mu; the newest that was seen here
	notes    notes  // guarded by mu

	requests map[string]*requestSlot // guarded by mu; by subject token
}

// held is what a partition held while its stream had an extent.
type held struct {
	extent
	bounds
}

// extent tells one state of a stream from any other, without a message of it.
type extent struct {
	first, last, count uint64
	written            time.Time // of the last message
}

// tail is the end of the log: the last sequence and the offset that the next row gets.
type tail struct {
	seq  uint64
	next int64
}

func newPartition(t *topic, p int, st jetstream.Stream) *partition {
	part := &partition{t: t, p: p, st: st, turn: make(chan struct{}, 1), seenOver: t.s.link()}
	part.turn <- struct{}{}
	return part
}

// link numbers the connections to the server. Behind the next one may be a stream that was restored from a backup: what was learned of
// the lost stream must not be believed there, and above all not be written to it.
func (s *Stream) link() uint64 { return s.nc.Stats().Reconnects }

// forget drops what was learned over an earlier connection, and returns the present one.
func (p *partition) forget() (link uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if link = p.t.s.link(); link != p.seenOver {
		p.seenOver, p.firstSeq, p.held, p.known = link, 0, held{}, end{}
		p.notes = notes{writing: p.notes.writing}
		p.requests = nil
		p.heard.Store(0)
	}
	return link
}

// hear notes that the log reaches next.
func (p *partition) hear(next int64) {
	for {
		old := p.heard.Load()
		if next <= old || p.heard.CompareAndSwap(old, next) {
			return
		}
	}
}

func (p *partition) String() string { return fmt.Sprintf("topic %q partition %d", p.t.name, p.p) }

// message is a stored message's frame and where it lies.
type message struct {
	frame.Frame
	seq   uint64
	time  time.Time
	write string // value of source.WriteHeader, or "" if it has none
}

// parse reads a stored message. With tidemill.ErrCorrupt it says where it lies, and which rows it
// was to hold if that can be told.
func (p *partition) parse(m *jetstream.RawStreamMsg) (message, error) {
	f, err := frame.Parse(m.Data)
	if err != nil {
		torn := message{seq: m.Sequence, time: Appended(m.Header, m.Time)}
		if first, next, ok := frame.Torn(m.Data); ok {
			torn.First, torn.Rows = first, next-first
		}
		return torn, fmt.Errorf("%v sequence %d: %w", p, m.Sequence, err)
	}
	return message{Frame: f, seq: m.Sequence, time: Appended(m.Header, m.Time), write: m.Header.Get(source.WriteHeader)}, nil
}

// AppendedHeader is of messages that were restored from a backup: when their rows were appended first, in Unix nanoseconds.
const AppendedHeader = "Tidemill-Appended"

// Appended returns when a message's rows were appended: at is when the server took it.
func Appended(h nats.Header, at time.Time) time.Time {
	if v, ok := h[AppendedHeader]; ok && len(v) > 0 {
		if ns, err := strconv.ParseInt(v[0], 10, 64); err == nil {
			return time.Unix(0, ns).UTC()
		}
	}
	return at
}

// errNone is answered for a message that is not there.
var errNone = errors.New("no such message")

// at returns the first message from sequence seq on.
func (p *partition) at(ctx context.Context, seq uint64) (message, error) {
	return p.get(ctx, func(ctx context.Context) (*jetstream.RawStreamMsg, error) {
		return p.ask(ctx, msgRequest{Seq: seq, NextFor: p.subjects()})
	})
}

// under returns the first message from sequence seq on with a key under the prefix of token.
func (p *partition) under(ctx context.Context, seq uint64, token string) (message, error) {
	return p.get(ctx, func(ctx context.Context) (*jetstream.RawStreamMsg, error) {
		return p.ask(ctx, msgRequest{Seq: seq, NextFor: subject(p.t.name, p.t.identity, p.p, token)})
	})
}

// last returns the last message, of one token or with "*" of all.
func (p *partition) last(ctx context.Context, token string) (message, error) {
	return p.get(ctx, func(ctx context.Context) (*jetstream.RawStreamMsg, error) {
		return p.ask(ctx, msgRequest{LastFor: subject(p.t.name, p.t.identity, p.p, token)})
	})
}

func (p *partition) subjects() string { return subject(p.t.name, p.t.identity, p.p, "*") }

// ask reads one message as the stream's leader has it: a replica may lag, and the tail must be the
// tail. Where there is no other, the message is asked for directly, which spares one of up to a
// megabyte being written as text and read again.
func (p *partition) ask(ctx context.Context, m msgRequest) (*jetstream.RawStreamMsg, error) {
	cfg := &p.st.CachedInfo().Config
	switch {
	case cfg.AllowDirect && cfg.Replicas > 1:
		return p.t.s.fromLeader(ctx, streamName(p.t.name, p.p), m)
	case m.LastFor != "":
		return p.st.GetLastMsgForSubject(ctx, m.LastFor)
	}
	return p.st.GetMsg(ctx, m.Seq, jetstream.WithGetMsgSubject(m.NextFor))
}

// get asks until it is answered or ctx ends: reading again is always safe.
func (p *partition) get(ctx context.Context, ask func(context.Context) (*jetstream.RawStreamMsg, error)) (message, error) {
	done, err := p.t.s.loads.begin(ctx)
	if err != nil {
		return message{}, wrap(err, "read %v", p)
	}
	var m *jetstream.RawStreamMsg
	err = p.t.s.persist(ctx, func(ctx context.Context) (err error) {
		m, err = ask(ctx)
		return err
	})
	done()
	switch {
	case errors.Is(err, jetstream.ErrMsgNotFound):
		return message{}, errNone
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return message{}, p.t.gone()
	case err != nil:
		return message{}, wrap(err, "read %v", p)
	}
	return p.parse(m)
}

// persist calls f with a time limit each, again after transient failures, until ctx ends.
func (s *Stream) persist(ctx context.Context, f func(context.Context) error) error {
	wait := retry.Backoff{First: 10 * time.Millisecond, Most: time.Second}
	for {
		actx, cancel := context.WithTimeout(ctx, s.cfg.AttemptTimeout)
		reconnects := s.link()
		err := f(actx)
		cancel()
		if err == nil || !isTransient(err) && !s.ending(ctx, err, reconnects) {
			return err
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%w (%w)", ctx.Err(), err)
		}
		if !wait.Wait(ctx) {
			return ctx.Err()
		}
	}
}

// ending reports of a refusal for want of room that the server is about to end: it takes nothing more then, and has room again once it is
// back. reconnects is the connection's count before the refused request: a server that has started since cannot tell about that one.
func (s *Stream) ending(ctx context.Context, refusal error, reconnects uint64) bool {
	if !isFull(refusal) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.AttemptTimeout)
	defer cancel()
	info, err := s.js.AccountInfo(ctx)
	if err != nil {
		return isTransient(err)
	}
	return s.link() != reconnects || info.Limits.MaxStore == 0 && info.Limits.MaxMemory == 0
}

// try is persist for callers who may have no deadline: it gives up after a few attempts. What f writes may
// then be there twice over: f has to be such that the second time says so, or changes nothing.
func (s *Stream) try(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := s.patience(ctx)
	defer cancel()
	return s.persist(ctx, f)
}

// log opens the stream of a name. While a cluster elects a leader nobody answers.
func (s *Stream) log(ctx context.Context, name string) (st jetstream.Stream, err error) {
	err = s.try(ctx, func(ctx context.Context) error {
		st, err = s.js.Stream(ctx, name)
		return err
	})
	return st, err
}

// drop deletes the stream of a name, if there is one.
func (s *Stream) drop(ctx context.Context, name string) error {
	return s.try(ctx, func(ctx context.Context) error {
		if err := s.js.DeleteStream(ctx, name); !errors.Is(err, jetstream.ErrStreamNotFound) {
			return err
		}
		return nil
	})
}

// info asks the server about the partition's stream.
func (p *partition) info(ctx context.Context, opts ...jetstream.StreamInfoOpt) (info *jetstream.StreamInfo, err error) {
	err = p.t.s.try(ctx, func(ctx context.Context) error {
		info, err = p.st.Info(ctx, opts...)
		return err
	})
	return info, err
}

// good returns the first message from sequence seq on that is one of ours.
func (p *partition) good(ctx context.Context, seq uint64) (message, error) {
	for {
		m, err := p.at(ctx, seq)
		if !errors.Is(err, tidemill.ErrCorrupt) {
			return m, err
		}
		seq = m.seq + 1
	}
}

// state asks the server which sequences the log has.
func (p *partition) state(ctx context.Context, opts ...jetstream.StreamInfoOpt) (jetstream.StreamState, error) {
	var info *jetstream.StreamInfo
	err := p.t.s.persist(ctx, func(ctx context.Context) (err error) {
		info, err = p.st.Info(ctx, opts...)
		return err
	})
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return jetstream.StreamState{}, p.t.gone()
	case err != nil:
		return jetstream.StreamState{}, wrap(err, "read %v", p)
	case info.Config.Metadata[metaIdentity] != p.t.identity: // another topic of that name
		return jetstream.StreamState{}, p.t.gone()
	}
	p.forget() // every look at the log begins here
	return info.State, nil
}

// readTail reads the end of the log.
func (p *partition) readTail(ctx context.Context) (tail, error) {
	st, err := p.state(ctx)
	if err != nil || st.LastSeq == 0 {
		return tail{}, err
	}
	t := tail{}
	m, err := p.last(ctx, "*")
	switch {
	case err == nil && m.seq >= st.LastSeq:
		t = tail{seq: m.seq, next: m.Next()}
	case err == nil, errors.Is(err, errNone), errors.Is(err, tidemill.ErrCorrupt):
		if t, err = p.tailBelow(ctx); err != nil {
			return tail{}, err
		}
	default:
		return tail{}, err
	}
	p.reached(t.seq, t.next)
	return t, nil
}

// tailBelow finds the end of a log whose newest message is not there, or not one of ours. Nothing
// is lost with one that somebody else has written. Offsets of rows that a person has deleted, or
// an age has ended, are not given again.
func (p *partition) tailBelow(ctx context.Context) (tail, error) {
	st, err := p.state(ctx, jetstream.WithDeletedDetails(true))
	if err != nil {
		return tail{}, err
	}
	t := tail{seq: st.LastSeq}
	if st.Msgs == 0 {
		t.next, err = p.emptied(ctx, st.LastSeq)
		return t, err
	}
	var torn [][2]int64 // the rows that messages were to hold, newest first
	for seq := st.LastSeq; seq >= st.FirstSeq && seq > 0; seq-- {
		if slices.Contains(st.Deleted, seq) {
			continue
		}
		m, err := p.at(ctx, seq)
		switch {
		case errors.Is(err, errNone), m.seq > seq:
			return tail{}, fmt.Errorf("%v: its newest message, sequence %d of stream %s, is damaged on the server's disk, so that nobody knows which offset the next row gets "+
				"(go on in a new topic: name it in the job's spec with its stream.from, and \"tidemill submit --from JOB\"): %w", p, seq, streamName(p.t.name, p.p), tidemill.ErrCorrupt)
		case errors.Is(err, tidemill.ErrCorrupt):
			if m.Rows > 0 {
				torn = append(torn, [2]int64{m.First, m.Next()})
			}
			continue
		case err != nil:
			return tail{}, err
		}
		t.next = m.Next()
		break
	}
	for _, r := range slices.Backward(torn) {
		if r[0] == t.next {
			t.next = r[1]
		}
	}
	if slices.Contains(st.Deleted, st.LastSeq) {
		e, err := p.lastEnd(ctx, st.LastSeq)
		t.next = max(t.next, e.Next)
		return t, err
	}
	return t, nil
}

// bounds is what a partition holds: messages [firstSeq, lastSeq], offsets [firstOffset, next).
type bounds struct {
	firstSeq, lastSeq uint64
	firstOffset, next int64
}

func (b bounds) empty() bool { return b.lastSeq == 0 }

// bounds finds out what the log holds. The first and the last message say it, and may be megabytes: they are read only where nothing
// else does.
func (p *partition) bounds(ctx context.Context) (bounds, error) {
	st, err := p.state(ctx)
	if err != nil {
		return bounds{}, err
	}
	now := extent{st.FirstSeq, st.LastSeq, st.Msgs, st.LastTime}
	p.mu.Lock()
	known := p.held
	p.mu.Unlock()
	if known.extent == now && !known.empty() {
		return known.bounds, nil
	}
	b, ok := p.notedBounds(ctx, st, known.bounds)
	if !ok {
		if b, err = p.readBounds(ctx); err != nil {
			return bounds{}, err
		}
	}
	// Whatever came between the state and the messages makes the next state another one.
	p.mu.Lock()
	p.held = held{now, b}
	p.mu.Unlock()
	return b, nil
}

// notedBounds returns the bounds of a log in state st where they follow from those before, from where each log begins, and from what
// was noted of its end.
func (p *partition) notedBounds(ctx context.Context, st jetstream.StreamState, before bounds) (b bounds, ok bool) {
	if st.Msgs == 0 {
		return b, false
	}
	b.firstSeq, b.lastSeq = st.FirstSeq, st.LastSeq
	switch {
	case st.FirstSeq == 1: // offset 0, also where that message is damaged
	case !before.empty() && before.firstSeq == st.FirstSeq:
		b.firstOffset = before.firstOffset
	default:
		return b, false
	}
	p.mu.Lock()
	last := p.known
	p.mu.Unlock()
	if last.Seq != st.LastSeq {
		var err error
		if last, err = p.notedEnd(ctx); err != nil || last.Seq != st.LastSeq {
			return b, false
		}
		p.reached(last.Seq, last.Next)
	}
	b.next = last.Next
	return b, true
}

func (p *partition) readBounds(ctx context.Context) (bounds, error) {
	t, err := p.readTail(ctx)
	if err != nil || t.seq == 0 {
		return bounds{}, err
	}
	p.mu.Lock()
	from := p.firstSeq
	p.mu.Unlock()
	// A purge moves the first message forward only, so the search may begin where it was.
	seq, offset, err := p.first(ctx, max(1, from), t)
	if err != nil {
		return bounds{}, err
	}
	return bounds{firstSeq: seq, lastSeq: t.seq, firstOffset: offset, next: t.next}, nil
}

// first returns the first sequence held, from seq on, with its first offset.
func (p *partition) first(ctx context.Context, seq uint64, end tail) (uint64, int64, error) {
	m, err := p.good(ctx, seq)
	if errors.Is(err, errNone) {
		m, err = message{seq: end.seq + 1, Frame: frame.Frame{First: end.next}}, nil
	}
	if err != nil {
		return 0, 0, err
	}
	if m.seq > seq {
		st, err := p.state(ctx)
		if err != nil {
			return 0, 0, err
		}
		if st.FirstSeq < m.seq { // nothing but a purge moves that: what lies between is damaged
			r, _, err := p.t.record(ctx)
			if err != nil {
				return 0, 0, err
			}
			m.seq = st.FirstSeq
			if p.p < len(r.Floor) {
				m.First = min(m.First, r.Floor[p.p])
			} else {
				m.First = 0
			}
		}
	}
	p.mu.Lock()
	p.firstSeq = m.seq
	p.mu.Unlock()
	return m.seq, m.First, nil
}

// find returns the sequence of the message that holds offset, which lies in the bounds, or
// of the message that will; where it is lost, of the one behind it. Messages of a bulk load are alike, so a guess by proportion is
// nearly always right; halving bounds the rest.
func (p *partition) find(ctx context.Context, b bounds, offset int64) (uint64, error) {
	if offset >= b.next {
		return b.lastSeq + 1, nil
	}
	if offset == b.firstOffset {
		return b.firstSeq, nil
	}
	lo, hi := b.firstSeq, b.lastSeq // the message lies in [lo, hi]
	loOff, hiOff := b.firstOffset, b.next
	for try := 0; lo <= hi; try++ { // below lo all offsets are lower, and above hi higher
		mid := lo + (hi-lo)/2
		if try < 6 && hiOff > loOff {
			mid = lo + uint64(float64(hi-lo)*(float64(offset-loOff)/float64(hiOff-loOff)))
		}
		mid = min(max(mid, lo), hi)
		m, err := p.good(ctx, mid)
		if errors.Is(err, errNone) {
			hi, hiOff = mid-1, offset+1
			continue
		}
		if err != nil {
			return 0, err
		}
		switch {
		case offset < m.First:
			hi, hiOff = mid-1, m.First
		case offset >= m.Next():
			lo, loOff = m.seq+1, m.Next()
		default:
			return m.seq, nil
		}
	}
	return lo, nil
}
