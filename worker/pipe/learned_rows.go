package pipe

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/used"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// This file finds out which of a pipe's rows a model without a label counts too.

// topicRelation is the relation between the rows of a pipe's topic and the rows of a job's topic.
type topicRelation int

const (
	otherTopic  topicRelation = iota // no pipe connects the two
	sharedRows                       // pipes bring some rows from one to the other, or to both
	copiedTopic                      // pipes copy each row of the job's topic to the same offset
	jobTopic
)

func (r topicRelation) hasSameOffsets() bool { return r >= copiedTopic }

// relateTopics returns the relation of the topic that a pipe reads to the topic of job s.
func (t *Pipes) relateTopics(ctx context.Context, s *tidemill.Spec, reads *tidemill.StreamSpec) (topicRelation, error) {
	if sameTopic(&s.Stream, reads) {
		return jobTopic, nil
	}
	entries, err := t.cfg.Records.List(ctx, wire.PipePrefix)
	if err != nil {
		return otherTopic, err
	}
	var all []*Record
	for _, e := range entries {
		if r, err := decodeRecord(e.Value); err == nil {
			all = append(all, r)
		}
	}
	return relationByPipes(all, s, reads), nil
}

// relationByPipes implements relateTopics for two different topics.
func relationByPipes(all []*Record, s *tidemill.Spec, reads *tidemill.StreamSpec) topicRelation {
	// sources returns a topic and all topics whose rows pipes bring to it.
	sources := func(topic *tidemill.StreamSpec) []*tidemill.StreamSpec {
		found := []*tidemill.StreamSpec{topic}
		for i := 0; i < len(found); i++ {
			for _, r := range fillers(all, found[i]) {
				if !slices.Contains(found, &r.Reads.Stream) {
					found = append(found, &r.Reads.Stream)
				}
			}
		}
		return found
	}
	at := reads
	for range all {
		pipes := fillers(all, at)
		if len(pipes) != 1 || !pipes[0].copiesRowsOf(s) {
			break
		}
		at = &pipes[0].Reads.Stream
		if sameTopic(at, &s.Stream) {
			return copiedTopic
		}
	}
	if pipes := fillers(all, &s.Stream); len(pipes) == 1 && len(pipes[0].Reads.Lookups) > 0 && pipes[0].copiesRowsOf(s) && sameTopic(&pipes[0].Reads.Stream, at) {
		return copiedTopic // the job's topic holds these rows with the columns that the scoring pipe looks up too
	}
	ofJob := sources(&s.Stream)
	for _, a := range sources(reads) {
		if slices.ContainsFunc(ofJob, func(b *tidemill.StreamSpec) bool { return sameTopic(a, b) }) {
			return sharedRows
		}
	}
	return otherTopic
}

// fillers returns the pipes that fill a topic.
func fillers(all []*Record, topic *tidemill.StreamSpec) []*Record {
	return slices.DeleteFunc(slices.Clone(all), func(r *Record) bool { return topic.Kafka != nil || r.Fills.Topic != topic.Topic })
}

// copiesRowsOf reports whether a pipe writes each row to the partition and offset that it has in the source, with all columns that
// job s reads.
func (r *Record) copiesRowsOf(s *tidemill.Spec) bool {
	in := &r.Reads
	if in.Where != "" || r.Qualify != "" || in.Dedup != nil || in.Labels != nil || r.Zeros != nil || in.Stream.Kafka != nil ||
		r.Fills.Key != "" || r.Fills.Partitions != len(r.Cut) || tidemill.Cut(in.Stream.Offsets).Rows() > 0 {
		return false
	}
	return !slices.ContainsFunc(used.Columns(s), func(name string) bool {
		computed := slices.ContainsFunc(s.Columns, func(m tidemill.MemorySpec) bool { return m.Name == name })
		return name != "" && !computed && !slices.Contains(r.Select, Item{Name: name, Column: name})
	})
}

// maxRepeatedRows is the largest number of rows that a pipe counts from a job's start in order to reach its own position.
const maxRepeatedRows = 10_000_000

// countingStart is a place from which a pipe can repeat a job's training.
type countingStart struct {
	cut     tidemill.Cut // nil if there is no such place
	version int64        // the version with the counts at that cut; 0 for the job's start
}

// findStart returns the last place, at or before the given offsets, at which the counts of a job are known and after which
// the topic has all rows.
func (t *Pipes) findStart(ctx context.Context, s *tidemill.Spec, lineage string, info *source.Info, offsets tidemill.Cut) (countingStart, error) {
	padded := func(c tidemill.Cut) tidemill.Cut { return make(tidemill.Cut, info.Partitions).Max(c) }
	fits := func(c tidemill.Cut) bool {
		return len(c) == info.Partitions && isAtOrBefore(c, offsets) && isAtOrBefore(c, info.Next) && isAtOrBefore(info.First, c)
	}
	numbers, err := registry.ListVersions(ctx, t.cfg.Bucket, s.Model)
	if err != nil {
		return countingStart{}, err
	}
	for _, n := range slices.Backward(numbers) {
		v, err := registry.ReadVersionMetadata(ctx, t.cfg.Bucket, s.Model, n)
		switch {
		case errors.Is(err, tidemill.ErrNotFound), errors.Is(err, tidemill.ErrCorrupt):
			continue
		case err != nil:
			return countingStart{}, err
		}
		if cut := padded(topicCutOfVersion(s, &v)); v.Lineage == lineage && fits(cut) {
			if _, err := snapshot.ReadVersionManifest(ctx, t.cfg.Bucket, s.Model, n); !errors.Is(err, tidemill.ErrNotFound) { // its files may be gone
				return countingStart{cut, n}, err
			}
		}
	}

	first := padded(predict.FirstTrainedOffsets(s))
	var before int64
	for p, offset := range offsets[:min(len(offsets), len(first))] {
		before += min(offset, info.Next[p]) - first[p]
	}
	if s.Train.FirstBatch == 0 || !fits(first) || before > maxRepeatedRows { // a job without a first batch began with another job's counts
		return countingStart{}, nil
	}
	return countingStart{cut: first}, nil
}

// topicCutOfVersion returns the offsets of its job's topic up to which a version has counted the rows.
func topicCutOfVersion(s *tidemill.Spec, v *tidemill.Version) tidemill.Cut {
	return v.Cut.OfTopic(s.Stream.Topic, s.Stream.Topic, v.Origins)
}

// isAtOrBefore reports whether a is at or before b in each partition. Partitions that b lacks do not count.
func isAtOrBefore(a, b tidemill.Cut) bool {
	for p := range min(len(a), len(b)) {
		if a[p] > b[p] {
			return false
		}
	}
	return true
}

const noStartNote = "the job's counts at the pipe's position are no longer known. Until the pipe reaches the serving version, that version scores " +
	"the rows, each without its own count, so scores and alerts differ from the job's"

// noteScoresOfCountedRows says where the pipe cannot give a row the score that the job of a model without a label gives it.
func (s *submission) noteScoresOfCountedRows(ctx context.Context) error {
	for _, name := range scoringModelNames(s.rec) {
		m := s.models[name]
		if !task.ValueCounts.In(m) {
			continue
		}
		note, err := s.describeScoresOfCountedRows(ctx, m)
		if err != nil {
			return err
		}
		if note != "" {
			s.notes = append(s.notes, "model "+name+": "+note)
		}
	}
	return nil
}

func (s *submission) describeScoresOfCountedRows(ctx context.Context, m *tidemill.Spec) (string, error) {
	relation, err := s.pipes.relateTopics(ctx, m, &s.rec.Reads.Stream)
	if err != nil {
		return "", err
	}
	champion, err := registry.Serving(ctx, s.pipes.cfg.Bucket, m.Model)
	if err != nil {
		return "", err
	}
	own, read := m.Stream.Topic, s.rec.Reads.Stream.Topic
	switch {
	case relation == otherTopic:
		return fmt.Sprintf("its job has not counted the rows of topic %s, unless topic %s has them too. The serving version scores them as new rows", read, own), nil
	case relation == sharedRows:
		return fmt.Sprintf("topic %s is no full copy of the job's topic, so the pipe cannot know which rows were counted before each of its rows. The serving "+
			"version scores them, and scores and alerts can differ from the job's. For the job's own, put PREDICT into a pipe that reads topic %s", read, own), nil
	case !task.HasIncidents(m):
		return "a version may have counted later rows than the one that it scores, so scores and alerts can differ from the job's. " +
			"For the job's own, train a new model, without --from", nil
	case champion != nil && registry.IsOperatorChoice(champion):
		return fmt.Sprintf("version %d was chosen by hand, so it scores the rows, and may have counted later ones. For the job's own scores, run: tidemill promote %s --newest", champion.Version, m.Model), nil
	}
	lineage := ""
	if champion != nil {
		v, err := registry.ReadVersionMetadata(ctx, s.pipes.cfg.Bucket, m.Model, champion.Version)
		if err != nil {
			return "", err
		}
		lineage = v.Lineage
	}
	start, err := s.pipes.findStart(ctx, m, lineage, &s.info, s.rec.Cut)
	switch {
	case err != nil:
		return "", err
	case start.cut == nil:
		return noStartNote, nil
	case s.info.Partitions > 1 && (relation == copiedTopic || !isAtOrBefore(s.info.Next, m.Train.Backlog) || s.rec.Reads.End == nil):
		return fmt.Sprintf("rows that reach several partitions of topic %s together may be counted in another order than the job's, so their scores can differ a little", read), nil
	}
	return "", nil
}

// withAlreadySeenColumn adds task.CountedInput to rows that a version without a label is about to score. Without it, a version
// that is ahead of the pipe would find each row usual, because it has seen that very row. offsets locate the rows in the
// transformer's partition. The caller releases the result.
func (h *transformer) withAlreadySeenColumn(m *predict.Model, relation topicRelation, rows arrow.RecordBatch, offsets []int64) arrow.RecordBatch {
	s, v := m.Spec(), m.Version()
	counted := make([]bool, len(offsets))
	switch {
	case relation.hasSameOffsets():
		learned := predict.TrainedOffsetRange(s, &v, h.p)
		for i, offset := range offsets {
			counted[i] = learned.First <= offset && offset < learned.Next
		}
	case relation == sharedRows:
		for i, ms := range m.Features().Times(nil, rows) {
			counted[i] = ms != feature.NoTime && ms <= v.Watermark
		}
	default:
		rows.Retain()
		return rows
	}
	for _, row := range m.Features().Check(rows, true) { // the job has skipped these rows
		counted[row.Row] = false
	}
	return predict.WithAlreadyLearnedColumn(rows, counted)
}
