package judge

import (
	"context"
	"encoding/json"
	"errors"
	"iter"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/internal/record"
)

// # The judge works from the store
//
// Rows can still arrive after a job has ended. The judge then evaluates the model again, and may publish a waiting candidate or withdraw
// the champion. Each evaluation rereads earlier rows, so the judge waits for 256 new rows, or for 25 % more rows if that is more.
//
// Rejected:
//   - One lease for all models. A slow model would delay the others, and the work could not be spread.
//   - No lease. The records would stay correct, but two processes would score the same rows.

// startJudgingUnclaimedModels starts a run for each unclaimed model that has an undecided version. With thorough it also starts one for each idle model that
// has new rows.
func (j *Judge) startJudgingUnclaimedModels(ctx context.Context, all *sync.WaitGroup, thorough bool) {
	models, err := snapshot.ListFolders(ctx, j.cfg.Bucket, "models/")
	if err != nil {
		return // the next scan tries again
	}
	held, err := j.cfg.Sessions.List(ctx, wire.JudgePrefix)
	if err != nil {
		return
	}
	judged := map[string]bool{}
	for _, e := range held {
		judged[e.Key[len(wire.JudgePrefix):]] = !j.deleteOrphanedLease(ctx, e)
	}
	var idle []string
	for _, model := range models {
		j.mu.Lock()
		_, here := j.runs[model]
		_, quiet := j.allDecided[model]
		j.mu.Unlock()
		if here || judged[model] || j.isJudgedByOtherLeader(model) || ctx.Err() != nil {
			continue
		}
		if _, more := j.mayGetMoreVersions(model); quiet && !more {
			idle = append(idle, model)
		} else if j.needsJudge(ctx, model) {
			j.deliverOrStartModelJudge(ctx, all, modelJudgeRequest{model: model}, false)
		}
	}
	for model := range nextModelsToScan(idle, &j.nextVersions) {
		if j.needsJudge(ctx, model) {
			j.deliverOrStartModelJudge(ctx, all, modelJudgeRequest{model: model}, false)
		}
	}
	if !thorough {
		return
	}
	topics := map[string]int64{} // caches the row counts of topics, which many models may share
	for model := range nextModelsToScan(idle, &j.nextRows) {
		if ctx.Err() == nil && j.hasNewRows(ctx, model, topics) {
			j.deliverOrStartModelJudge(ctx, all, modelJudgeRequest{model: model}, true)
		}
	}
}

// nextModelsToScan yields up to maxIdleScanned models, starting after position *next, and advances that position.
func nextModelsToScan(models []string, next *int) iter.Seq[string] {
	return func(yield func(string) bool) {
		for range min(len(models), maxIdleScanned) {
			*next = (*next + 1) % len(models)
			if !yield(models[*next]) {
				return
			}
		}
	}
}

// deleteOrphanedLease reports whether a model's lease belongs to a process that has ended, and deletes it if so.
func (j *Judge) deleteOrphanedLease(ctx context.Context, e lease.Entry) bool {
	var s wire.JudgeStatus
	if json.Unmarshal(e.Value, &s) != nil {
		return false
	}
	j.mu.Lock()
	known := !j.members.Has(j.cfg.Member.ID) || j.members.Has(s.Judge.ID)
	j.mu.Unlock()
	if known {
		return false
	}
	// The process may have joined since the last update of the member list, so check the store.
	if _, err := j.cfg.Sessions.Get(ctx, wire.MemberPrefix+s.Judge.ID); !errors.Is(err, tidemill.ErrNotFound) {
		return false
	}
	return j.cfg.Sessions.Delete(ctx, e.Key, e.Revision) == nil
}

// deleteOwnUnusedLease deletes a model's lease if it names this process. The model's next run waits for it. Such a lease remains if
// a release, or the response to an acquisition, was lost. It would keep all judges from the model until it expires.
func (j *Judge) deleteOwnUnusedLease(ctx context.Context, model string) {
	_ = retry.DoRead(ctx, j.log, "release the lease of model "+model, func() error { // after an error, the lease is gone or expires
		e, err := j.cfg.Sessions.Get(ctx, wire.JudgePrefix+model)
		if err != nil {
			return err
		}
		var s wire.JudgeStatus
		if json.Unmarshal(e.Value, &s) == nil && s.Judge.ID == j.cfg.Member.ID {
			err = j.cfg.Sessions.Delete(ctx, e.Key, e.Revision)
		}
		return err
	})
}

// needsJudge reports whether an unclaimed model needs a judge now and also did at the previous scan. The delay lets the
// process that made the version claim the model first.
func (j *Judge) needsJudge(ctx context.Context, model string) bool {
	j.mu.Lock()
	left, was := j.idle[model], j.waiting[model]
	quiet, known := j.allDecided[model]
	j.mu.Unlock()
	trains, _ := j.jobOf(model)
	_, more := j.mayGetMoreVersions(model)
	if known && !more {
		if fresh, err := registry.ConsecutiveVersionsAfter(ctx, j.cfg.Bucket, model, quiet); err != nil || len(fresh) == 0 {
			return false
		}
	}
	numbers, err := registry.ListVersions(ctx, j.cfg.Bucket, model)
	if err != nil || len(numbers) == 0 {
		return false
	}
	open, err := registry.NewestCandidate(ctx, j.cfg.Bucket, model, trains.isCandidateVersion)
	if err != nil {
		return false
	}
	// The champion is monitored while a job trains the model, and while the model has contenders.
	now := more || open > left.seen || left.seen == 0 && j.mayHaveContenders(ctx, model, numbers[len(numbers)-1])
	j.mu.Lock()
	defer j.mu.Unlock()
	j.waiting[model] = now
	delete(j.allDecided, model)
	if !now {
		j.allDecided[model] = numbers[len(numbers)-1]
	}
	return now && was
}

// hasNewRows reports whether enough rows have arrived to judge an idle model again.
func (j *Judge) hasNewRows(ctx context.Context, model string, topics map[string]int64) bool {
	rows, err := j.countModelTopicRows(ctx, model, topics)
	if err != nil || rows < 0 {
		return false
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	left, known := j.idle[model]
	if !known { // this process sees the model for the first time
		left = idleModel{rows: rows}
		j.idle[model] = left
	}
	return rows-left.rows >= max(minNewRows, left.read/4)
}

// countModelTopicRows returns the number of rows ever appended to the topic of a model's newest version, or -1 if that is
// unknown. topics caches the results.
func (j *Judge) countModelTopicRows(ctx context.Context, model string, topics map[string]int64) (int64, error) {
	numbers, err := registry.ListVersions(ctx, j.cfg.Bucket, model)
	if err != nil {
		return 0, err
	}
	if len(numbers) == 0 {
		return 0, tidemill.ErrNotFound
	}
	v, err := snapshot.ReadVersionManifest(ctx, j.cfg.Bucket, model, numbers[len(numbers)-1])
	if err != nil {
		return 0, err
	}
	key := v.Spec.Stream.Topic
	if v.Spec.Stream.Kafka != nil {
		key = "" // not cached, because another Kafka cluster may have a topic with the same name
	}
	if rows, known := topics[key]; known && key != "" {
		return rows, nil
	}
	topics[key] = -1
	topic, err := source.OpenSpecTopic(ctx, j.cfg.Source, &v.Spec.Stream)
	if err != nil {
		return 0, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err == nil {
		topics[key] = info.Next.Rows()
	}
	return info.Next.Rows(), err
}

// mayHaveContenders cheaply estimates whether a model that this process has not judged yet has contenders.
func (j *Judge) mayHaveContenders(ctx context.Context, model string, newest int64) bool {
	if v, err := registry.ReadVersionMetadata(ctx, j.cfg.Bucket, model, newest); err == nil && v.Outside() || len(j.rivalsOf(model)) > 0 {
		return true
	}
	names, _ := record.Labels(ctx, j.cfg.Bucket, model)
	return len(names) > 0
}
