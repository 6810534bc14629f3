package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/diskspace"
)

// This file says what topics take on the server, and who needs their rows.

// Parts lists what every partition of every topic takes, not who needs it.
func (s *Stream) Parts(ctx context.Context) ([]diskspace.Part, error) {
	var out []diskspace.Part
	list := s.js.ListStreams(ctx)
	for info := range list.Info() {
		topic := info.Config.Metadata[metaTopic]
		p, err := strconv.Atoi(info.Config.Metadata[metaPartition])
		if topic == "" || err != nil {
			continue
		}
		st := &info.State
		out = append(out, diskspace.Part{
			Topic: topic, Partition: p, Bytes: int64(st.Bytes), Reserved: max(info.Config.MaxBytes, int64(st.Bytes)), Oldest: st.FirstTime, Newest: st.LastTime,
		})
	}
	return out, wrap(list.Err(), "list the partitions")
}

// Use lists the partitions of the topics that take at least so many bytes, and who needs their rows. It costs
// a request for each partition.
func (s *Stream) Use(ctx context.Context, least int64) ([]diskspace.Part, error) {
	parts, err := s.Parts(ctx)
	if err != nil {
		return nil, err
	}
	topics := map[string][]*diskspace.Part{}
	sizes := map[string]int64{}
	for i := range parts {
		p := &parts[i]
		topics[p.Topic] = append(topics[p.Topic], p)
		sizes[p.Topic] += p.Bytes
	}
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(8)
	for name, of := range topics {
		if sizes[name] < least {
			continue
		}
		g.Go(func() error {
			err := s.claimed(gctx, name, of)
			if errors.Is(err, tidemill.ErrNotFound) || errors.Is(err, jetstream.ErrKeyNotFound) {
				return nil // it is being deleted
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	out := parts[:0]
	for _, p := range parts {
		if sizes[p.Topic] >= least {
			out = append(out, p)
		}
	}
	return out, nil
}

// claimed fills in who needs rows of a topic's partitions, and which offsets they hold.
func (s *Stream) claimed(ctx context.Context, name string, parts []*diskspace.Part) error {
	r, _, err := s.load(ctx, name)
	if err != nil {
		return err
	}
	who, err := s.readers(ctx, name, r.Identity)
	if err != nil {
		return err
	}
	for _, p := range parts {
		p.Claims = who.claims(p.Partition)
		if p.Partition < len(r.Floor) {
			p.First = r.Floor[p.Partition]
		}
		data, _, err := s.value(ctx, endKey(name, r.Identity, p.Partition))
		if err != nil && !errors.Is(err, jetstream.ErrKeyNotFound) {
			return wrap(err, "read where partition %d of topic %q ends", p.Partition, name)
		}
		var e end
		if err == nil && json.Unmarshal(data, &e) == nil {
			p.Next = e.Next
		}
	}
	return nil
}

// readers are those who need rows of a topic, or did.
type readers struct {
	holders map[string]tidemill.Cut // by job
	done    tidemill.Cut            // how far those had got that are gone; where there are no holders
	yields  bool                    // as diskspace.Claims has it; where there are no holders
}

func (s *Stream) readers(ctx context.Context, name, identity string) (readers, error) {
	r := readers{holders: map[string]tidemill.Cut{}}
	all, err := s.entries(ctx, holderKeys(name, identity))
	if err != nil {
		return r, err
	}
	for key, value := range all {
		holder := unescape(key[strings.LastIndexByte(key, '.')+1:])
		var cut tidemill.Cut
		if err := json.Unmarshal(value, &cut); err != nil {
			return r, fmt.Errorf("the cut of holder %q cannot be read: %w", holder, tidemill.ErrCorrupt)
		}
		r.holders[holder] = cut
	}
	if len(all) > 0 {
		return r, nil
	}
	if r.done, _, err = s.done(ctx, name, identity); err != nil {
		return r, err
	}
	k, err := s.keep(ctx, name, identity)
	r.yields = k.Room
	return r, err
}

// claims returns what holds for a partition.
func (r readers) claims(p int) diskspace.Claims {
	c := diskspace.Claims{Yields: r.yields}
	if p < len(r.done) {
		c.Read = r.done[p]
	}
	for job, cut := range r.holders {
		from := int64(0) // a holder from before the topic grew needs all of this partition
		if p < len(cut) {
			from = cut[p]
		}
		if c.Job == "" || from < c.Needs || from == c.Needs && job < c.Job {
			c.Job, c.Needs = job, from
		}
	}
	return c
}

// stuck is what keeps a full stream full.
type stuck struct {
	at      time.Time // when it was found out
	frees   bool      // rows may go that have not gone yet
	because string    // which topic takes the room, and what to do; "": not known
}

const (
	stuckFor = 2 * time.Second // before it is looked at again
	lookFor  = 2 * time.Second // that an append which is refused waits for the reason
)

// crowded says what keeps the stream full. Where it cannot be found out, as with few permissions, it says nothing.
func (s *Stream) crowded(ctx context.Context) stuck {
	s.mu.Lock()
	known := s.stuck
	s.mu.Unlock()
	if !known.at.IsZero() && time.Since(known.at) < stuckFor {
		return known
	}
	ctx, cancel := context.WithTimeout(ctx, lookFor)
	defer cancel()
	now := stuck{}
	if parts, err := s.Use(ctx, 0); err == nil {
		free := int64(0)
		for _, p := range parts {
			free += p.Free()
		}
		now.frees = free > maxMessageBytes
		if all := diskspace.Topics(parts); len(all) > 0 && all[0].Stay > 0 {
			now.because = fmt.Sprintf("most room is taken by topic %s, %.1f MiB that stay because %s: %s", all[0].Topic, float64(all[0].Stay)/(1<<20), all[0].Why(), all[0].Remedy())
		}
	}
	now.at = time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stuck = now
	return now
}

// eased forgets what kept the stream full: when it is so again, that may be for another reason.
func (s *Stream) eased() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stuck = stuck{}
}
