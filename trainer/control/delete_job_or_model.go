package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/skew"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/deadletter"
)

// The kinds of object that VerbDelete can delete.
const (
	DeletesJob   = "job"
	DeletesModel = "model"
)

// Deletion lists the data that is removed with a job or a model, or would be removed in a dry run.
type Deletion struct {
	Kind       string   `json:"kind"`
	Name       string   `json:"name"`
	Snapshots  int      `json:"snapshots,omitempty"`
	Savepoints []string `json:"savepoints,omitempty"`
	Topics     []string `json:"topics,omitempty"` // the job's dead-letter and replay topics
	Versions   int      `json:"versions,omitempty"`
	Serves     int64    `json:"serves,omitempty"` // number of the version that currently serves
	Bytes      int64    `json:"bytes"`
	Deleted    bool     `json:"deleted"`
	// Note says what becomes of the pipe that joins the job's labels, or of the pipes that score with the model. It is empty if there
	// are none.
	Note string `json:"note,omitempty"`
}

// Delete removes an ended job with all its stored data, or a model with all its versions. With dry, it only reports the
// data that it would remove. It returns tidemill.ErrConflict if a job that has not ended still needs the data.
func (svc *Service) Delete(ctx context.Context, kind, name string, dry bool, by string) (Deletion, error) {
	if err := svc.awaitUpgrade(ctx); err != nil {
		return Deletion{}, err
	}
	if !svc.Leads() {
		return Deletion{}, fmt.Errorf("this trainer is not the leader: %w", tidemill.ErrNotReady)
	}
	svc.submits.Lock() // prevents a job with this name from starting during the deletion
	defer svc.submits.Unlock()
	if err := ctx.Err(); err != nil { // the caller gave up while it waited for the lock
		return Deletion{}, err
	}
	switch kind {
	case DeletesJob:
		return svc.deleteJob(ctx, name, dry)
	case DeletesModel:
		return svc.deleteModel(ctx, name, dry, by)
	}
	return Deletion{}, tidemill.Invalid("%q cannot be deleted", "give job or model", snapshot.TruncateText(kind))
}

// checkJobEndedAndCleanedUp returns an error if the job has not ended, or if its cleanup is still in progress.
func (svc *Service) checkJobEndedAndCleanedUp(ctx context.Context, job string) error {
	a, err := svc.readJobRecord(ctx, job)
	switch {
	case err != nil:
		return err
	case !tidemill.JobOver(a.State):
		return fmt.Errorf("job %s is %s; cancel it first (tidemill job %s cancel): %w", job, a.State, job, tidemill.ErrConflict)
	}
	if !svc.cfg.Leader.Idle(ctx, job, cleanupTimeout) {
		return fmt.Errorf("the last versions of job %s are still being evaluated; try again in a moment: %w", job, tidemill.ErrConflict)
	}
	return nil
}

func (svc *Service) deleteJob(ctx context.Context, job string, dry bool) (Deletion, error) {
	if _, err := svc.pipeStatus(ctx, job); !errors.Is(err, tidemill.ErrNotFound) {
		if err != nil {
			return Deletion{}, err
		}
		return svc.deletePipe(ctx, job, dry)
	}
	d := Deletion{Kind: DeletesJob, Name: job}
	if err := svc.checkJobEndedAndCleanedUp(ctx, job); err != nil {
		return d, err
	}
	b := svc.cfg.Bucket
	dir := "jobs/" + job + "/"
	var names []string
	err := walkBlobs(ctx, b, dir, func(name string, size int64) {
		names = append(names, name)
		d.Bytes += size
		if strings.HasSuffix(name, "/manifest.json") || strings.HasSuffix(name, "/archived.json") {
			d.Snapshots++
		}
		if label, ok := strings.CutPrefix(name, dir+"savepoint/"); ok {
			d.Savepoints = append(d.Savepoints, strings.TrimSuffix(label, ".json"))
		}
	})
	if err != nil {
		return d, err
	}
	if d.Topics, err = svc.deadLetterAndReplayTopics(ctx, job); err != nil {
		return d, err
	}
	if d.Note, err = svc.cancelJobLabelJoin(ctx, job, dry); err != nil || dry {
		return d, err
	}
	chain, err := snapshot.ManifestChain(b, job)
	if err != nil {
		return d, err
	}
	// Keep one last record in the job's numbered sequence of snapshots, as a fence. A new job of this name continues
	// the numbering from there, and a late write by a stale process fails because its number is taken.
	last, m, err := snapshot.LatestRecordNumber(ctx, chain)
	if err != nil && !errors.Is(err, tidemill.ErrCorrupt) {
		return d, err
	}
	if last > 0 {
		generation := uint64(0)
		if m != nil {
			generation = m.Generation
		}
		last++
		f := &snapshot.Manifest{
			Format: snapshot.Format, Job: job, Number: last, Generation: generation, Created: time.Now().UTC(),
			Fence: &snapshot.FenceRecord{Generation: generation + 1, Holder: svc.cfg.Member, Since: 1},
		}
		if err := snapshot.CommitManifest(ctx, chain, f); err != nil {
			return d, err
		}
	}
	head := chain.Name(max(last, 1))
	for _, name := range names { // delete in order, so that an interruption leaves no gap in the chain
		if name == head {
			continue
		}
		if err := b.Delete(ctx, name); err != nil && !errors.Is(snapshot.WrapStoreError("delete", name, err), tidemill.ErrNotFound) {
			return d, snapshot.WrapStoreError("delete", name, err)
		}
	}
	for _, topic := range d.Topics {
		if err := svc.cfg.Source.Delete(ctx, topic); err != nil && !errors.Is(err, tidemill.ErrNotFound) {
			return d, err
		}
	}
	if err := svc.releaseTablesWithoutModel(ctx, job); err != nil {
		return d, err
	}
	err = jobrecord.Delete(ctx, svc.cfg.Records, job)
	svc.inputs.ForgetJob(job)
	d.Deleted = err == nil
	return d, err
}

// deadLetterAndReplayTopics returns the dead-letter and replay topics of a job. It returns an error if another active job reads one of
// them.
func (svc *Service) deadLetterAndReplayTopics(ctx context.Context, job string) ([]string, error) {
	all, err := svc.cfg.Source.Topics(ctx)
	if err != nil {
		return nil, err
	}
	var own []string
	for _, topic := range all {
		if topic == deadletter.TopicName(job) || strings.HasPrefix(topic, job+".replay-") {
			own = append(own, topic)
		}
	}
	if len(own) == 0 {
		return nil, nil
	}
	jobs, err := svc.Names(ctx)
	if err != nil {
		return nil, err
	}
	for _, other := range jobs {
		a, err := svc.readJobRecord(ctx, other)
		if err != nil || other == job || tidemill.JobOver(a.State) {
			continue
		}
		for _, topic := range own {
			reads := func(o tidemill.Origin) bool { return o.Topic == topic }
			if a.Spec.Stream.Topic == topic || slices.ContainsFunc(a.Origins, reads) {
				return nil, fmt.Errorf("job %s is %s and reads topic %s of job %s; cancel it first (tidemill job %s cancel): %w", other, a.State, topic, job, other, tidemill.ErrConflict)
			}
		}
	}
	return own, nil
}

func (svc *Service) deleteModel(ctx context.Context, model string, dry bool, by string) (Deletion, error) {
	d := Deletion{Kind: DeletesModel, Name: model}
	if err := svc.checkJobEndedAndCleanedUp(ctx, model); err != nil && !errors.Is(err, tidemill.ErrNotFound) { // a job has the same name as its model
		return d, err
	}
	b := svc.cfg.Bucket
	numbers, err := registry.ListVersions(ctx, b, model)
	if err != nil {
		return d, err
	}
	if d.Versions = len(numbers); d.Versions == 0 {
		return d, fmt.Errorf("model %q has no version: %w", model, tidemill.ErrNotFound)
	}
	c, err := registry.Serving(ctx, b, model)
	if err != nil {
		return d, err
	}
	if c != nil {
		d.Serves = c.Version
	}
	if err := svc.checkNoRivals(ctx, model); err != nil {
		return d, err
	}
	pipes, err := svc.listPipes(ctx)
	if err != nil {
		return d, err
	}
	d.Note = describeScoringPipes(model, pipes)
	if err := walkBlobs(ctx, b, "models/"+model+"/", func(_ string, size int64) { d.Bytes += size }); err != nil || dry {
		return d, err
	}
	err = registry.DeleteModel(ctx, b, model, by, time.Now())
	if f := svc.cfg.ModelDeleted; f != nil { // a deletion that failed may have begun
		f(model)
	}
	if err == nil {
		err = svc.keeper().Unregister(ctx, model)
	}
	_ = skew.DeleteReports(ctx, svc.cfg.Sessions, model) // the reports also expire by themselves
	if svc.cfg.Judge != nil {
		svc.cfg.Judge.Offered(model) // the judge may still be following versions of this model
	}
	d.Deleted = err == nil
	return d, err
}

// checkNoRivals returns an error if a job competes to serve under the model's name. Its versions would serve again after the deletion.
func (svc *Service) checkNoRivals(ctx context.Context, model string) error {
	all, err := jobrecord.ReadAll(ctx, svc.cfg.Records)
	for i := range all {
		if a := &all[i]; a.RivalOf == model && a.Competes() {
			remedy := "cancel it first (tidemill job " + a.Job + " cancel)"
			if tidemill.JobOver(a.State) {
				remedy = "delete it first (tidemill delete job " + a.Job + ")"
			}
			return fmt.Errorf("job %s is a rival of model %s; %s: %w", a.Job, model, remedy, tidemill.ErrConflict)
		}
	}
	return err
}

// describeScoringPipes names the pipes that stop when a model is deleted. It returns "" if there are none.
func describeScoringPipes(model string, pipes []wire.PipeStatus) string {
	var names []string
	for i := range pipes {
		if p := &pipes[i]; !tidemill.JobOver(p.State) && slices.Contains(p.Models, model) {
			names = append(names, p.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("these pipes score with the model, and keep their rows waiting until it serves again: %s. To end one: tidemill job %s cancel",
		strings.Join(names, ", "), names[0])
}

// deletedScoringModels returns the deleted models that pipes still need. A pipe without new rows does not notice a deletion itself.
func (svc *Service) deletedScoringModels(ctx context.Context, pipes []wire.PipeStatus) (map[string]bool, error) {
	deleted := map[string]bool{}
	for i := range pipes {
		for _, model := range pipes[i].Models {
			if _, known := deleted[model]; known || tidemill.JobOver(pipes[i].State) {
				continue
			}
			chain, err := registry.ChampionChain(svc.cfg.Bucket, model)
			if err == nil {
				deleted[model], err = registry.IsModelDeleted(ctx, chain)
			}
			if err != nil && !errors.Is(err, tidemill.ErrCorrupt) { // the model's own status reports damage
				return deleted, err
			}
		}
	}
	return deleted, nil
}

// walkBlobs calls f with the name and size of every blob under prefix, in order.
func walkBlobs(ctx context.Context, b *blob.Bucket, prefix string, f func(name string, size int64)) error {
	objects, listErr := b.List(&blob.ListOptions{Prefix: prefix}).All(ctx)
	for o := range objects {
		if !o.IsDir {
			f(o.Key, o.Size)
		}
	}
	return snapshot.WrapStoreError("list", prefix, listErr())
}
