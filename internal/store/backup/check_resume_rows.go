package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
)

// This file checks that a backup has the rows which its jobs and pipes read next after a restore.

// offsetRange is the gap-free range of row offsets [first, next) in a sequence of messages. Rows before a gap are not
// included.
type offsetRange struct {
	first, next int64
	known       bool // false if none of the messages has readable offsets
	afterGap    bool // whether messages are missing just before the span
}

// rowOffsetsOfMessage returns the range of row offsets in a message.
func rowOffsetsOfMessage(data []byte) offsetRange {
	first, next, ok := frame.OffsetsOfCorruptFrame(data) // decodes only the message's header
	return offsetRange{first: first, next: next, known: ok}
}

// concat concatenates two ranges of row offsets, where t follows s. If messages are missing before t, the result is t
// alone.
func (s offsetRange) concat(t offsetRange) offsetRange {
	switch {
	case t.afterGap:
		return t
	case !t.known:
		return s
	case !s.known:
		t.afterGap = s.afterGap
		return t
	}
	s.next = t.next
	return s
}

// A resumeOffset records the offset from which a job or pipe reads a partition after a restore.
type resumeOffset struct {
	reader    string // description of the reader, such as "job clicks"
	topic     string
	partition int
	from      int64
}

// describeUnresumableJobs returns one message for each job and pipe that cannot resume from c. spans maps each stream name to its
// rows in c.
func describeUnresumableJobs(ctx context.Context, b *blob.Bucket, c *Cut, spans map[string]offsetRange) ([]string, error) {
	var out []string
	for _, key := range slices.Sorted(maps.Keys(c.Records)) {
		var needs []resumeOffset
		var err error
		switch {
		case strings.HasPrefix(key, wire.JobPrefix):
			needs, err = jobResumeOffsets(ctx, b, c, c.Records[key])
		case strings.HasPrefix(key, wire.PipePrefix):
			needs = pipeResumeOffsets(c, c.Records[key])
		}
		if isCorruptionError(err) {
			out = append(out, err.Error())
		} else if err != nil {
			return nil, err
		}
		for _, n := range needs {
			if why := n.describeRowsNotInBackup(spans); why != "" {
				out = append(out, fmt.Sprintf("%s resumes at offset %d of partition %d of topic %s, but %s", n.reader, n.from, n.partition, n.topic, why))
				break
			}
		}
	}
	return out, nil
}

// describeRowsNotInBackup describes the needed rows that the backup lacks, or returns "" if none are missing.
func (n resumeOffset) describeRowsNotInBackup(spans map[string]offsetRange) string {
	s, ok := spans[natsource.StreamName(n.topic, n.partition)]
	switch {
	case !ok:
		return "the backup lacks that partition"
	case s.known && n.from < s.first:
		return fmt.Sprintf("the backup lacks rows before offset %d", s.first)
	case s.known && n.from > s.next:
		return fmt.Sprintf("the backup's rows end at offset %d", s.next)
	}
	return ""
}

// jobResumeOffsets returns the offsets at which a job resumes. A job that has ended needs no rows, and rows in Kafka are not
// backed up.
func jobResumeOffsets(ctx context.Context, b *blob.Bucket, c *Cut, record []byte) ([]resumeOffset, error) {
	var a tidemill.Assignment
	if json.Unmarshal(record, &a) != nil || tidemill.JobOver(a.State) {
		return nil, nil
	}
	trained, err := lastSnapshotCut(ctx, b, c, &a)
	if err != nil {
		return nil, fmt.Errorf("the last snapshot of job %s: %w", a.Job, err)
	}
	var needs []resumeOffset
	for p := range max(len(a.Cut), len(trained)) {
		if p >= len(a.Cut) && p >= len(a.Origins) {
			break // the partition was added to the job after its record was copied
		}
		o := a.Origin(p)
		from := o.First
		for _, cut := range []tidemill.Cut{a.Cut, trained} {
			if p < len(cut) {
				from = max(from, cut[p])
			}
		}
		if inKafka := a.Spec.Stream.Kafka != nil && o.Topic == a.Spec.Stream.Topic; !inKafka && (o.End == 0 || from < o.End) {
			needs = append(needs, resumeOffset{"job " + a.Job, o.Topic, o.Partition, from})
		}
	}
	return needs, nil
}

// lastSnapshotCut returns the partition offsets of the job's last snapshot in the backup c, or nil if it has none. Every
// snapshot format stores partition offsets, even if the job reads its partitions as one merged log.
func lastSnapshotCut(ctx context.Context, b *blob.Bucket, c *Cut, a *tidemill.Assignment) (tidemill.Cut, error) {
	var manifests []string
	prefix := "jobs/" + a.Job + "/snapshot/"
	for name := range c.Store {
		if strings.HasPrefix(name, prefix) && strings.HasSuffix(name, "/manifest.json") {
			manifests = append(manifests, name)
		}
	}
	slices.Sort(manifests)
	for _, name := range slices.Backward(manifests) {
		var m struct {
			Fence   *snapshot.FenceRecord `json:"fence"`
			Lineage string                `json:"lineage"`
			Cut     tidemill.Cut          `json:"cut"`
		}
		err := readAndVerifyStoreFile(ctx, b, name, c.Store[name], func(in io.Reader) error {
			data, err := io.ReadAll(in)
			if err != nil {
				return snapshot.WrapStoreError("read", name, err)
			}
			if err := snapshot.DecodeChecksummed(data, &m); err != nil {
				return snapshot.CorruptError(name, "%v", err)
			}
			return nil
		})
		switch {
		case err != nil:
			return nil, err
		case m.Fence != nil:
		case m.Lineage == a.Lineage:
			return m.Cut, nil
		default:
			return nil, nil // the snapshot belongs to a different job with the same name
		}
	}
	return nil, nil
}

// pipeResumeOffsets returns the offsets from which a pipe, a job that derives one topic from another, reads after a restore.
// They include the earlier rows that the pipe keeps from expiring, because it rereads them for windows and labels.
func pipeResumeOffsets(c *Cut, record []byte) []resumeOffset {
	var r struct { // subset of the fields of pipe.Record
		Name  string       `json:"name"`
		State string       `json:"state"`
		Cut   tidemill.Cut `json:"cut"`
		Reads struct {
			Stream tidemill.StreamSpec `json:"stream"`
			Labels struct {
				Topic string `json:"topic"`
			} `json:"labels"`
		} `json:"reads"`
	}
	if json.Unmarshal(record, &r) != nil || tidemill.JobOver(r.State) {
		return nil
	}
	var needs []resumeOffset
	add := func(topic string, cut tidemill.Cut) {
		for p, from := range cut {
			needs = append(needs, resumeOffset{"pipe " + r.Name, topic, p, from})
		}
	}
	if s := r.Reads.Stream; s.Kafka == nil {
		add(s.Topic, r.Cut)
		add(s.Topic, c.Topics.RetentionHolderOffsets(s.Topic, r.Name))
	}
	if topic := r.Reads.Labels.Topic; topic != "" {
		add(topic, c.Topics.RetentionHolderOffsets(topic, r.Name))
	}
	return needs
}

// openEnded returns s with no upper bound. A backup copies rows after snapshots, so only the start of the span needs to
// be checked.
func (s offsetRange) openEnded() offsetRange {
	s.next = math.MaxInt64
	return s
}
