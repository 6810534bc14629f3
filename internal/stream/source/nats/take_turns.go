package nats

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// # Signals
//
// Writers of a partition take turns by signals. A signal is an empty message to the partition's subject with the TOKEN -. Its
// Nats-Expected-Last-Sequence is 10¹⁸, so the server refuses it. Its reply subject is _INBOX.tm.TOPIC.IDENTITY.PARTITION.WRITER.join or
// ….leave, where WRITER is a random name.
//
// Each writer subscribes to _INBOX.tm.>, and keeps a queue for each partition from the refusals that it receives. join puts a writer at the
// end, and leave removes it. The first writer is also removed after one second.
//
// A writer joins if its last try has lost, or if the queue has other writers. It tries once it is first, and then leaves. A writer that
// ignores signals, as those of 85f9f36 and earlier do, is still correct.

// This file makes the processes that append to one partition take turns. The sequence condition alone is unfair: the last winner
// needs one round trip for its next message, and a loser needs several.
//
// A process that has lost therefore joins a queue, which every process keeps a copy of. While the queue is not empty, all
// processes join it before each try. The queue only decides who tries. Offsets and keys rely on the sequence condition alone.
//
// A process signals by a publish that the server must refuse, with a reply subject to which all processes listen. So signals
// reach everyone in the same order, store nothing, and need no permission beyond those of an append.
//
// # Several writers
//
// Processes that append to one partition compete by the sequence condition. The winner needs one round trip for its next message and a
// loser needs several, so one process would win for ever. A loser therefore joins a queue, and all processes then append in its order. A
// process that appends alone does not use the queue.
//
// A process must also read the keys that the others have stored. It requests their messages concurrently, and only up to the end that it
// first saw, because they may append faster than it reads.
//
// Rejected:
//   - Random back-off. The winner never sees a conflict, so it would have to pause even when it is alone.
//   - A lock in the bucket. Each turn would cost two more synced writes.
//   - A subject of its own for the queue. Every external server would need new permissions. Replies need none.
//   - Forwarding appends to one node. It needs an election, and produce and Python reach only the stream.
//
// Limits. A turn costs about five round trips, and processes do not share messages, so more nodes do not raise a partition's rate. A
// process that dies in the queue delays the others by a second.

const (
	// longestTurn is the time after which the first process in a queue is passed over, because it may have died.
	longestTurn = time.Second
	// impossibleSequence is the condition of a signal. No log reaches it.
	impossibleSequence = "1000000000000000000"
)

// Last tokens of a signal's reply subject.
const (
	signalJoin  = "join"
	signalLeave = "leave"
)

// writerQueue is the order in which processes may try to append to a partition.
type writerQueue struct {
	writers []string
	since   time.Time // time at which the first writer's turn began
}

// step returns the queue after a writer's signal. A writer that joins again goes to the end.
func (q writerQueue) step(writer, signal string, now time.Time) writerQueue {
	q = q.at(now)
	if len(q.writers) == 0 || q.writers[0] == writer {
		q.since = now
	}
	q.writers = slices.DeleteFunc(slices.Clone(q.writers), func(w string) bool { return w == writer })
	if signal == signalJoin {
		q.writers = append(q.writers, writer)
	}
	return q
}

// at returns the queue without the writers whose turns have expired.
func (q writerQueue) at(now time.Time) writerQueue {
	for len(q.writers) > 0 && now.Sub(q.since) >= longestTurn {
		q.writers, q.since = q.writers[1:], q.since.Add(longestTurn)
	}
	return q
}

// sharedTurns is this process's copy of a partition's queue.
type sharedTurns struct {
	heard  chan struct{} // receives a token after each signal; capacity 1
	joined bool          // guarded by the append lock; whether this process has joined the queue and not left it

	mu     sync.Mutex
	queue  writerQueue // guarded by mu
	unseen bool        // guarded by mu; whether this process's last signal to join has yet to come back
}

// signalPrefix begins the reply subjects of signals. They continue as a partition's subject, with the writer as its last
// token, and end in the signal.
const signalPrefix = nats.InboxPrefix

// listenForSignals subscribes to the signals of all partitions, until the stream is closed.
func (s *Stream) listenForSignals() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.signals != nil || s.closed {
		return nil
	}
	var err error
	s.signals, err = s.nc.Subscribe(signalPrefix+Subjects, s.receiveSignal)
	return err
}

// receiveSignal applies a signal to the queue of its partition, if this process has opened that partition.
func (s *Stream) receiveSignal(m *nats.Msg) {
	tokens := strings.Split(strings.TrimPrefix(m.Subject, signalPrefix), ".")
	if len(tokens) != 6 {
		return
	}
	name, identity, writer, signal := unescapeDots(tokens[1]), tokens[2], tokens[4], tokens[5]
	number, err := strconv.ParseUint(tokens[3], 10, 16)
	s.mu.Lock()
	t := s.topics[name]
	s.mu.Unlock()
	if err != nil || t == nil || t.identity != identity || int(number) >= len(t.partitions()) {
		return
	}
	turns := &t.partitions()[number].turns
	turns.mu.Lock()
	turns.queue = turns.queue.step(writer, signal, time.Now())
	if writer == s.writer && signal == signalJoin {
		turns.unseen = false
	}
	turns.mu.Unlock()
	select {
	case turns.heard <- struct{}{}:
	default:
	}
}

// sendSignal sends a signal of this process. The loss of a signal delays the others by at most longestTurn.
func (p *partition) sendSignal(signal string) error {
	p.turns.joined = signal == signalJoin
	return p.t.s.nc.PublishMsg(&nats.Msg{
		Subject: partitionSubject(p.t.name, p.t.identity, p.p, noPrefix),
		Reply:   signalPrefix + partitionSubject(p.t.name, p.t.identity, p.p, p.t.s.writer) + "." + signal,
		Header:  nats.Header{jetstream.ExpectedLastSeqHeader: {impossibleSequence}},
	})
}

// awaitTurn returns when this process may try to append. It returns at once if no process waits, unless the last try has lost to
// another process. The caller holds the append lock, and calls endTurn after its try.
func (p *partition) awaitTurn(ctx context.Context, lost bool) error {
	s, turns := p.t.s, &p.turns
	if err := s.listenForSignals(); err != nil {
		return err
	}
	turns.mu.Lock()
	contended := lost || slices.ContainsFunc(turns.queue.at(time.Now()).writers, func(w string) bool { return w != s.writer })
	turns.unseen = contended
	turns.mu.Unlock()
	if !contended {
		return nil
	}
	p.tail, p.keys = nil, nil // the others append meanwhile
	if err := p.sendSignal(signalJoin); err != nil && !isTransient(err) {
		return err
	}
	for sent := time.Now(); ; {
		turns.mu.Lock()
		queue, unseen := turns.queue.at(time.Now()), turns.unseen
		turns.mu.Unlock()
		var wait time.Duration
		if unseen {
			wait = longestTurn - time.Since(sent)
		} else if slices.Index(queue.writers, s.writer) > 0 {
			wait = max(time.Millisecond, longestTurn-time.Since(queue.since))
		}
		if wait <= 0 {
			return nil
		}
		select {
		case <-turns.heard:
		case <-time.After(wait):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// endTurn leaves the queue, if this process has joined it. The caller holds the append lock.
func (p *partition) endTurn() {
	if p.turns.joined {
		_ = p.sendSignal(signalLeave) // after a failure, the turn expires
	}
}
