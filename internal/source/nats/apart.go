package nats

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/frame"
)

// Apart says which rows of a partition one copy of a stream has and another one lacks.
type Apart struct {
	Topic     string           `json:"topic"`
	Partition int              `json:"partition"`
	Offsets   []tidemill.Range `json:"offsets"` // in the copy that has them
	Rows      int64            `json:"rows"`
	From      time.Time        `json:"from"` // when the first and the last were appended
	To        time.Time        `json:"to"`
	Inputs    []string         `json:"inputs,omitempty"` // IDs that they were produced under, 20 at most
}

// Apart lists the rows that s has and other lacks, where one of the two is a copy of the other that has gone on by itself. Rows
// that jobs have derived, dead letters and what pipes write, are left out: jobs make them again.
func (s *Stream) Apart(ctx context.Context, other *Stream) ([]Apart, error) {
	var all []Apart
	err := s.apart(ctx, other, func(p *partition, _ *topic, m message) error {
		if n := len(all); n == 0 || all[n-1].Topic != p.t.name || all[n-1].Partition != p.p {
			all = append(all, Apart{Topic: p.t.name, Partition: p.p, From: m.time})
		}
		a := &all[len(all)-1]
		a.Rows, a.To = a.Rows+m.Rows, m.time
		if n := len(a.Offsets); n > 0 && a.Offsets[n-1].Next == m.First {
			a.Offsets[n-1].Next = m.Next()
		} else {
			a.Offsets = append(a.Offsets, tidemill.Range{First: m.First, Next: m.Next()})
		}
		if id, _, err := source.ParseKey(m.Key); err == nil && !slices.Contains(a.Inputs, id) && len(a.Inputs) < 20 {
			a.Inputs = append(a.Inputs, id)
		}
		return nil
	})
	return all, err
}

// Bring appends the rows that Apart lists to other, each once however often it is called, and returns how many there were.
func (s *Stream) Bring(ctx context.Context, other *Stream) (n int64, err error) {
	decoders := map[string]frame.Decoders{}
	defer func() {
		for _, d := range decoders {
			d.Release()
		}
	}()
	err = s.apart(ctx, other, func(p *partition, to *topic, m message) error {
		d, ok := decoders[p.t.name]
		if !ok {
			d = frame.NewDecoders(p.t.schemaOf, s.cfg.Mem)
			decoders[p.t.name] = d
		}
		rs, err := d.Rows(ctx, m.Frame)
		if err != nil {
			return err
		}
		defer rs.Release()
		if to == nil {
			made, err := other.Create(ctx, p.t.name, len(p.t.partitions()), p.t.schema())
			if err != nil {
				return err
			}
			to = made.(*topic)
		}
		err = to.Evolve(ctx, p.t.schema())
		if err == nil && p.p >= len(to.partitions()) {
			err = to.Grow(ctx, len(p.t.partitions()))
		}
		if err != nil {
			return err
		}
		n += m.Rows
		_, err = source.AppendWrite(ctx, to, p.p, rs, m.broughtAs(p), source.DecodeWrite(m.write, m.Rows))
		return err
	})
	return n, err
}

// broughtAs is the key under which another copy gets a message's rows: its own, or one that follows from the message.
func (m message) broughtAs(p *partition) string {
	if m.Key != "" {
		return m.Key
	}
	return source.FormatKey(fmt.Sprintf("copy:%s/%d", p.t.identity, p.p), m.First+1)
}

// apart calls f with each message that other lacks, in order, and the same topic there, nil where it has none.
func (s *Stream) apart(ctx context.Context, other *Stream, f func(p *partition, to *topic, m message) error) error {
	names, err := s.Topics(ctx)
	if err != nil {
		return err
	}
	for _, name := range names {
		if strings.HasSuffix(name, ".dead") || strings.Contains(name, ".replay-") {
			continue
		}
		opened, err := s.Open(ctx, name)
		if err != nil {
			return err
		}
		own := opened.(*topic)
		var to *topic
		there, err := other.Open(ctx, name)
		switch {
		case err == nil:
			to = there.(*topic)
		case !errors.Is(err, tidemill.ErrNotFound):
			return err
		}
		for i, p := range own.partitions() {
			var q *partition
			if to != nil && i < len(to.partitions()) {
				q = to.partitions()[i]
			}
			if err := p.apart(ctx, q, func(m message) error { return f(p, to, m) }); err != nil {
				return err
			}
		}
	}
	return nil
}

// apart calls f with each message of p that q, the same partition elsewhere, lacks; q is nil where there is none.
func (p *partition) apart(ctx context.Context, q *partition, f func(message) error) error {
	st, err := p.state(ctx)
	if err != nil {
		return err
	}
	from := st.FirstSeq
	if q != nil && p.t.identity == q.t.identity {
		if from, err = p.forks(ctx, q, st); err != nil {
			return err
		}
	}
	for seq := from; seq <= st.LastSeq; {
		m, err := p.at(ctx, seq)
		if errors.Is(err, errNone) {
			return nil
		}
		seq = max(seq, m.seq) + 1
		if errors.Is(err, tidemill.ErrCorrupt) {
			continue // its rows are nowhere
		}
		if err != nil {
			return err
		}
		if strings.HasPrefix(m.Key, "pipe:") {
			continue
		}
		has, err := q.has(ctx, m.broughtAs(p))
		if err != nil {
			return err
		}
		if !has {
			if err := f(m); err != nil {
				return err
			}
		}
	}
	return nil
}

// has reports whether rows were appended under a key, or a later one of its prefix.
func (p *partition) has(ctx context.Context, key string) (bool, error) {
	if p == nil {
		return false, nil
	}
	prefix, number, err := source.ParseKey(key)
	if err != nil {
		return false, err
	}
	last, err := p.readLastKey(ctx, prefix)
	return err == nil && last.number >= number, err
}

// forks returns the first sequence at which p, of state st, has another message than q, or q none. What q has dropped from its
// beginning it has had.
func (p *partition) forks(ctx context.Context, q *partition, st jetstream.StreamState) (uint64, error) {
	there, err := q.state(ctx)
	if err != nil {
		return 0, err
	}
	low, high := max(st.FirstSeq, there.FirstSeq), min(st.LastSeq, there.LastSeq)+1
	if low >= high {
		if there.FirstSeq > st.LastSeq {
			return math.MaxInt64, nil // it has had all of them
		}
		return max(low, 1), nil
	}
	for low < high { // all below low are equal, high differs
		mid := low + (high-low)/2
		a, aerr := p.at(ctx, mid)
		b, berr := q.at(ctx, mid)
		for _, err := range []error{aerr, berr} {
			if err != nil && !errors.Is(err, tidemill.ErrCorrupt) && !errors.Is(err, errNone) {
				return 0, err
			}
		}
		if a.seq == b.seq && a.Mark == b.Mark && a.First == b.First {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low, nil
}
