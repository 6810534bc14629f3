package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// This file reports the storage that topics use on the server, and which jobs need their rows.

// PartitionUsage lists the storage use of all partitions of all topics. Unlike Use, it does not report which jobs need the rows.
func (s *Stream) PartitionUsage(ctx context.Context) ([]diskspace.Part, error) {
	inSegments, err := s.segmentBytes(ctx)
	if err != nil {
		return nil, err
	}
	var out []diskspace.Part
	list := s.js.ListStreams(ctx)
	for info := range list.Info() {
		topic := info.Config.Metadata[metaTopic]
		p, err := strconv.Atoi(info.Config.Metadata[metaPartition])
		if topic == "" || err != nil {
			continue
		}
		st, outside := &info.State, inSegments[partitionNameOf(&info.Config)]
		out = append(out, diskspace.Part{
			Topic: topic, Partition: p, Bytes: int64(st.Bytes) + outside, Reserved: max(info.Config.MaxBytes, int64(st.Bytes)) + outside,
			Oldest: st.FirstTime, Newest: st.LastTime, Messages: int64(st.Msgs), Appended: int64(st.LastSeq),
		})
	}
	return out, wrapError(list.Err(), "list the partitions")
}

// Use lists the partitions of the topics that take at least the given number of bytes, with the jobs that need their
// rows. It sends one request per partition.
func (s *Stream) Use(ctx context.Context, least int64) ([]diskspace.Part, error) {
	parts, err := s.PartitionUsage(ctx)
	if err != nil {
		return nil, err
	}
	sizes := map[string]int64{}
	for _, p := range parts {
		sizes[p.Topic] += p.Bytes
	}
	parts = slices.DeleteFunc(parts, func(p diskspace.Part) bool { return sizes[p.Topic] < least })
	return parts, s.fillClaimsOfTopics(ctx, parts)
}

// UseUnlessIdle is like Use for all topics. If no rows were appended or dropped since an earlier result, it saves the requests and
// returns that result.
func (s *Stream) UseUnlessIdle(ctx context.Context, earlier []diskspace.Part) ([]diskspace.Part, error) {
	parts, err := s.PartitionUsage(ctx)
	if err != nil {
		return nil, err
	}
	if slices.EqualFunc(parts, earlier, func(a, b diskspace.Part) bool {
		return a.Topic == b.Topic && a.Appended == b.Appended && a.Bytes == b.Bytes
	}) {
		return earlier, nil
	}
	return parts, s.fillClaimsOfTopics(ctx, parts)
}

// fillClaimsOfTopics calls fillRetentionClaims for each topic in parts.
func (s *Stream) fillClaimsOfTopics(ctx context.Context, parts []diskspace.Part) error {
	topics := map[string][]*diskspace.Part{}
	for i := range parts {
		topics[parts[i].Topic] = append(topics[parts[i].Topic], &parts[i])
	}
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(maxParallelRequests)
	for name, of := range topics {
		g.Go(func() error {
			err := s.fillRetentionClaims(gctx, name, of)
			if errors.Is(err, tidemill.ErrNotFound) || errors.Is(err, jetstream.ErrKeyNotFound) {
				return nil // the topic is being deleted
			}
			return err
		})
	}
	return g.Wait()
}

// fillRetentionClaims sets the retention claims and the offset range of each of a topic's partitions.
func (s *Stream) fillRetentionClaims(ctx context.Context, name string, parts []*diskspace.Part) error {
	r, _, err := s.loadTopicRecord(ctx, name)
	if err != nil {
		return err
	}
	who, err := s.readRetentionHolders(ctx, name, r.Identity)
	if err != nil {
		return err
	}
	for _, p := range parts {
		p.Claims = who.retentionClaims(p.Partition)
		if p.Partition < len(r.Floor) {
			p.First = r.Floor[p.Partition]
		}
		data, _, err := s.bucketValue(ctx, logEndKey(name, r.Identity, p.Partition))
		if err != nil && !errors.Is(err, jetstream.ErrKeyNotFound) {
			return wrapError(err, "read where partition %d of topic %q ends", p.Partition, name)
		}
		var e LogEnd
		if err == nil && json.Unmarshal(data, &e) == nil {
			p.Next = e.Next
		}
	}
	return nil
}

// retentionHolders describes the current and former retention holders of a topic.
type retentionHolders struct {
	holders map[string]tidemill.Cut // each holder's cut, by job name
	history *readHistory
	floor   tidemill.Cut // the offsets below which rows have been dropped
	keep    source.Keep  // the topic's retention policy
}

func (s *Stream) readRetentionHolders(ctx context.Context, name, identity string) (retentionHolders, error) {
	r := retentionHolders{holders: map[string]tidemill.Cut{}}
	all, err := s.bucketEntries(ctx, retentionHolderPattern(name, identity))
	if err != nil {
		return r, err
	}
	for key, value := range all {
		holder := unescapeDots(key[strings.LastIndexByte(key, '.')+1:])
		var cut tidemill.Cut
		if err := json.Unmarshal(value, &cut); err != nil {
			return r, fmt.Errorf("the cut of holder %q cannot be read: %w", holder, tidemill.ErrCorrupt)
		}
		r.holders[holder] = cut
	}
	if r.history, _, err = s.loadReadHistory(ctx, name, identity); err != nil {
		return r, err
	}
	record, _, err := s.loadTopicRecord(ctx, name)
	if err != nil {
		return r, wrapError(err, "read the record of topic %q", name)
	}
	r.floor = record.Floor
	r.keep, err = s.readRetentionPolicy(ctx, name, identity)
	return r, err
}

// retentionClaims returns the constraints that retention holders and the retention policy put on dropping rows of partition p.
func (r retentionHolders) retentionClaims(p int) diskspace.Claims {
	c := diskspace.Claims{Yields: r.keep.Room, Keep: diskspace.KeepLimits{Age: r.keep.Age, Bytes: r.keep.Bytes}}
	var read []diskspace.Span
	if p < len(r.history.Ended) {
		read = slices.Clone(r.history.Ended[p])
	}
	for job, cut := range r.holders {
		read = append(read, r.history.spanOf(job, cut, p))
		from := int64(0) // a holder that registered before the topic grew needs all of this partition
		if p < len(cut) {
			from = cut[p]
		}
		if c.Job == "" || from < c.Needs || from == c.Needs && job < c.Job {
			c.Job, c.Needs = job, from
		}
	}
	first := int64(0)
	if p < len(r.floor) {
		first = r.floor[p]
	}
	c.Read = diskspace.FirstUnread(first, read)
	return c
}

// outOfSpaceDiagnosis explains why a stream is full.
type outOfSpaceDiagnosis struct {
	at      time.Time // time of the diagnosis
	canFree bool      // whether deletable rows exist that have not been deleted yet
	reason  string    // message that names the largest topic and a remedy; "" if unknown
}

const (
	diagnosisTTL     = 2 * time.Second // how long a diagnosis is cached
	diagnosisTimeout = 2 * time.Second // how long a refused append waits for a diagnosis
)

// diagnoseOutOfSpace determines why the stream is full. The diagnosis is empty if that fails, for example for lack of
// permissions.
func (s *Stream) diagnoseOutOfSpace(ctx context.Context) outOfSpaceDiagnosis {
	s.mu.Lock()
	known := s.diagnosis
	s.mu.Unlock()
	if !known.at.IsZero() && time.Since(known.at) < diagnosisTTL {
		return known
	}
	ctx, cancel := context.WithTimeout(ctx, diagnosisTimeout)
	defer cancel()
	now := outOfSpaceDiagnosis{}
	if parts, err := s.Use(ctx, 0); err == nil {
		free := int64(0)
		for _, p := range parts {
			free += p.Free()
		}
		now.canFree = free > maxMessageBytes
		if all := diskspace.UsageByTopic(parts); len(all) > 0 && all[0].Stay > 0 {
			now.reason = fmt.Sprintf("most space is taken by topic %s, which keeps %.1f MiB because %s: %s", all[0].Topic, float64(all[0].Stay)/(1<<20), all[0].Why(), all[0].AdviceToFreeSpace())
		}
	}
	now.at = time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.diagnosis = now
	return now
}

// clearOutOfSpaceDiagnosis discards the cached diagnosis, because the stream may next be full for a different reason.
func (s *Stream) clearOutOfSpaceDiagnosis() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.diagnosis = outOfSpaceDiagnosis{}
}
