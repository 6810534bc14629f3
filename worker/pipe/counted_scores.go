package pipe

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sort"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/tasks/anomaly/scan"
)

// maxWaitingScores is the number of scores that may wait for their lanes before a lane that needs more has to wait too.
const maxWaitingScores = 1 << 17

// countingScorer gives the rows of a pipe the scores that a job with incidents gives them. No version can: it has counted either
// too few rows or too many. The countingScorer therefore repeats the job's training. It reads all partitions in the job's order,
// and holds each score until the row's lane has passed it. The lanes of a pipe share one for each model.
type countingScorer struct {
	joined *tables.JoinedTopic // the pipe's source with the joined columns; nil if the pipe has no look-ups

	pipes *Pipes
	name  string // name of the pipe
	reads *tidemill.StreamSpec

	mu      sync.Mutex // held while rows are read and scored
	lineage string     // lineage of the job that the other fields belong to
	tried   int64      // the champion for which a start was last sought
	topic   topicRelation
	run     *countingRun // nil while the champion scores the rows
	waiting [][]scoreAtOffset

	posMu     sync.Mutex
	positions tidemill.Cut  // the lanes need no scores before these offsets
	moved     chan struct{} // closed when positions changes
}

type scoreAtOffset struct {
	offset int64
	scan.Score
}

// countingRun is one repetition of a job's training.
type countingRun struct {
	spec    *tidemill.Spec
	topic   source.Topic
	base    *predict.Model // the version that the run began with; nil if it began with no counts
	scanner *scan.Scanner
	reader  *merged.Reader // nil after an error
	cut     tidemill.Cut   // the rows before it are counted
}

func newCountingScorer(t *Pipes, rec *Record, from tidemill.Cut) *countingScorer {
	return &countingScorer{pipes: t, name: rec.Name, reads: &rec.Reads.Stream, positions: from.Clone(), moved: make(chan struct{})}
}

// laneMoved records that a lane needs no scores before an offset.
func (c *countingScorer) laneMoved(p int, offset int64) {
	c.posMu.Lock()
	defer c.posMu.Unlock()
	for len(c.positions) <= p {
		c.positions = append(c.positions, 0)
	}
	if offset > c.positions[p] {
		c.positions[p] = offset
		close(c.moved)
		c.moved = make(chan struct{})
	}
}

// laneEnded records that a lane needs no more scores.
func (c *countingScorer) laneEnded(p int) { c.laneMoved(p, math.MaxInt64) }

func (c *countingScorer) lanePositions() (tidemill.Cut, <-chan struct{}) {
	c.posMu.Lock()
	defer c.posMu.Unlock()
	return c.positions.Clone(), c.moved
}

// close ends the run. No lane may use the countingScorer afterwards.
func (c *countingScorer) close() {
	if r := c.run; r != nil {
		r.close()
	}
	c.run, c.waiting = nil, nil
}

func (r *countingRun) close() {
	r.closeReader()
	_ = r.topic.Close()
	if r.base != nil {
		r.base.Close()
	}
}

func (r *countingRun) closeReader() {
	if r.reader != nil {
		r.reader.Close()
		r.reader = nil
	}
}

// scores returns the scores of the first rows of b, at least one, or nil if the champion v has to score them. It also returns the
// relation of the pipe's topic to the job's. b must have rows.
func (c *countingScorer) scores(ctx context.Context, v *loadedModelVersion, p int, b tidemill.Batch) ([]scan.Score, topicRelation, error) {
	for {
		positions, moved := c.lanePositions()
		c.mu.Lock()
		scores, full, err := c.scoresUnlessFull(ctx, v, p, b, positions)
		relation := c.topic
		c.mu.Unlock()
		if !full {
			return scores, relation, err
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return nil, relation, ctx.Err()
		}
	}
}

// scoresUnlessFull implements scores. full is true if the lane must wait until other lanes have moved.
func (c *countingScorer) scoresUnlessFull(ctx context.Context, v *loadedModelVersion, p int, b tidemill.Batch, positions tidemill.Cut) (_ []scan.Score, full bool, err error) {
	if err := c.followChampion(ctx, v, positions); err != nil || c.run == nil {
		return nil, false, err
	}
	for p >= len(c.run.cut) { // the topic has grown
		c.run.closeReader()
		c.run.cut, c.waiting = append(c.run.cut, 0), append(c.waiting, nil)
	}
	for c.run.cut[p] <= b.Offset(0) {
		positions, _ = c.lanePositions()
		if c.dropPassedScores(positions) >= maxWaitingScores {
			return nil, true, nil
		}
		if err := c.scoreNextRows(ctx); err != nil {
			return nil, false, err
		}
	}
	var scores []scan.Score
	waiting := c.waiting[p]
	for i := 0; i < int(b.Rows.NumRows()) && b.Offset(i) < c.run.cut[p]; i++ {
		at := sort.Search(len(waiting), func(k int) bool { return waiting[k].offset >= b.Offset(i) })
		var s scan.Score // stays invalid if the job cannot decode the record
		if at < len(waiting) && waiting[at].offset == b.Offset(i) {
			s = waiting[at].Score
		}
		scores = append(scores, s)
	}
	return scores, false, nil
}

// dropPassedScores drops the scores that no lane needs, and returns the number of the others.
func (c *countingScorer) dropPassedScores(positions tidemill.Cut) (left int) {
	for p, waiting := range c.waiting {
		passed := len(waiting) // a partition without a lane needs no scores
		if p < len(positions) {
			passed = sort.Search(len(waiting), func(k int) bool { return waiting[k].offset >= positions[p] })
		}
		clear(waiting[:passed])
		c.waiting[p] = waiting[passed:]
		left += len(c.waiting[p])
	}
	return left
}

// followChampion ends a run that no longer fits the champion, and starts one if it can.
func (c *countingScorer) followChampion(ctx context.Context, v *loadedModelVersion, positions tidemill.Cut) error {
	s, version := v.model.Spec(), v.model.Version()
	if c.lineage != version.Lineage {
		c.close()
		relation, err := c.pipes.relateTopics(ctx, s, c.reads)
		if err != nil {
			return err
		}
		c.lineage, c.topic, c.tried = version.Lineage, relation, 0
	}
	if !task.HasIncidents(s) || version.Imported() || v.byOperator || !c.topic.hasSameOffsets() {
		c.close()
		c.tried = 0
		return nil
	}
	if c.run != nil || c.tried == version.Number && !isAtOrBefore(topicCutOfVersion(s, &version), positions) {
		return nil
	}
	run, err := c.startRun(ctx, s, &version, positions)
	if err != nil {
		return err
	}
	if run == nil && c.tried == 0 {
		c.pipes.logEvent(c.name, "scores", fmt.Sprintf("model %s: %s", s.Model, noStartNote))
	}
	c.run, c.tried = run, version.Number
	if run != nil {
		c.waiting = make([][]scoreAtOffset, len(run.cut))
	}
	return nil
}

// startRun starts a run at or before the given offsets. It returns nil if there is no place to start from.
func (c *countingScorer) startRun(ctx context.Context, s *tidemill.Spec, champion *tidemill.Version, positions tidemill.Cut) (_ *countingRun, err error) {
	stream := c.reads
	if c.topic == jobTopic {
		stream = &s.Stream // a job on Kafka decodes the records in its own way
	}
	r := &countingRun{spec: s}
	if c.joined != nil && c.topic != jobTopic {
		r.topic = borrowedTopic{c.joined}
	} else if r.topic, err = source.OpenSpecTopic(ctx, c.pipes.cfg.Source, stream); err != nil {
		return nil, err
	}
	started := false
	defer func() {
		if !started {
			r.close()
		}
	}()
	info, err := r.topic.Info(ctx)
	if err != nil {
		return nil, err
	}
	start, err := c.pipes.findStart(ctx, s, champion.Lineage, &info, positions)
	if err != nil || start.cut == nil {
		return nil, err
	}
	if start.version != 0 {
		if r.base, err = predict.ReadAndLoad(ctx, c.pipes.champions.tables, c.pipes.cfg.Bucket, champion.Model, start.version); err != nil {
			if errors.Is(err, tidemill.ErrNotFound) { // a version that has just been retired must not fail the pipe
				err = fmt.Errorf("version %d is gone: %w", start.version, tidemill.ErrUnavailable)
			}
			return nil, err
		}
	}
	if r.scanner, err = scan.New(s, info.Schema, r.base); err != nil {
		return nil, err
	}
	r.cut = start.cut
	if err := r.fillWindows(ctx, info); err != nil {
		return nil, err
	}
	started = true
	return r, nil
}

// fillWindows reads the rows that the job's windowed aggregates hold at the run's cut.
func (r *countingRun) fillWindows(ctx context.Context, info source.Info) (err error) {
	plan, from := r.scanner.Windows(), r.cut.Clone()
	if plan == nil {
		return nil
	}
	for p := range from {
		if from[p], err = follow.NewJobTopic(r.topic, info, r.spec).WindowBackfillOffset(ctx, plan, p, info.First[p], r.cut[p]); err != nil {
			return err
		}
	}
	reader, err := merged.NewReader(ctx, r.topic, info, merged.ConfigToReproduceOrder(r.spec, info.Schema, from, r.cut))
	if err != nil {
		return err
	}
	defer reader.Close()
	for {
		b, _, err := reader.Next(ctx, chunkRows)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		err = r.scanner.AddToWindows(b.Rows)
		b.Rows.Release()
		if err != nil {
			return err
		}
	}
}

// scoreNextRows waits for the next rows of the topic, and scores and counts them.
func (c *countingScorer) scoreNextRows(ctx context.Context) error {
	r := c.run
	if r.reader == nil {
		info, err := r.topic.Info(ctx)
		if err != nil {
			return err
		}
		if r.reader, err = merged.NewReader(ctx, r.topic, info, merged.ConfigToReproduceOrder(r.spec, info.Schema, r.cut.Clone(), nil)); err != nil {
			return err
		}
	}
	b, span, err := r.reader.Next(ctx, chunkRows)
	if err != nil {
		r.closeReader()
		return err
	}
	defer b.Rows.Release()
	scores, err := r.scanner.AddAll(b.Rows)
	if err != nil {
		c.close() // some of the rows may have been counted
		c.tried = 0
		return err
	}
	ranks := make([]int64, len(scores))
	for i := range ranks {
		ranks[i] = b.Offset(i)
	}
	for p, offset := range span.Locate(ranks) {
		c.waiting[p], scores = append(c.waiting[p], scoreAtOffset{offset, scores[0]}), scores[1:]
	}
	r.cut = r.reader.Cut().Clone()
	return nil
}

// awaitScores gets the scores of the first rows of l.held from the models' countingScorers, and puts the other rows back.
func (l *lane) awaitScores(ctx context.Context) error {
	h, n := l.transformer, int(l.held.Rows.NumRows())
	h.counted = map[string]countedScores{}
	for name, scorer := range l.scorers {
		if n == 0 {
			break
		}
		v, err := h.champions.pin(ctx, name)
		if err != nil {
			return err
		}
		var got countedScores
		if task.ValueCounts.In(v.model.Spec()) {
			got.scores, got.topic, err = scorer.scores(ctx, v, l.p, *l.held)
		}
		v.release()
		if err != nil {
			return fmt.Errorf("PREDICT(%s): %w", name, err)
		}
		if got.scores != nil {
			n = min(n, len(got.scores))
		}
		h.counted[name] = got
	}
	l.holdOnlyFirstRows(n)
	return nil
}

// countedScores is the answer of a countingScorer for a batch.
type countedScores struct {
	scores []scan.Score // for each row; nil if the champion scores the rows
	topic  topicRelation
}

// column returns an output of the rows with the given indexes. The caller releases it.
func (s countedScores) column(output string, kept []int) arrow.Array {
	some := slices.Grow([]scan.Score(nil), len(kept))
	for _, i := range kept {
		some = append(some, s.scores[i])
	}
	return scan.Column(some, output)
}

// borrowedTopic is a topic that its owner closes.
type borrowedTopic struct{ source.Topic }

// Close implements source.Topic.
func (borrowedTopic) Close() error { return nil }
