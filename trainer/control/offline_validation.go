package control

import (
	"context"
	"log/slog"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/exported"
	"github.com/tidemill/tidemill/internal/model/modelkind"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/jobs"
)

// Offline validates and completes jobs and imports like a Service, but needs no cluster and starts nothing. Backtests
// use it.
type Offline struct {
	svc   *Service
	topic source.Topic
}

// NewOffline returns an Offline that uses topic in place of every job's topic. files holds the graph files and model
// files that submissions name.
func NewOffline(topic source.Topic, files *blob.Bucket) (*Offline, error) {
	empty, err := lease.NewMem(lease.Options{})
	if err != nil {
		return nil, err
	}
	return &Offline{New(Config{Records: empty, Sessions: empty, Bucket: files, Logger: slog.New(slog.DiscardHandler)}), topic}, nil
}

// Draft returns the spec of a submission as written, before inference. It also returns the label join, or nil if there
// is none.
func Draft(s *jobs.Submission) (*tidemill.Spec, *sql.Rows, error) {
	doc, rows, _, err := parseWithOverrides(s)
	if err != nil {
		return nil, nil, err
	}
	return doc.Spec, rows, nil
}

// Complete runs all validation and inference of a submit, and returns the job's spec with the notes for its author. The
// job reads the Offline's topic from its first row, regardless of the job file.
func (o *Offline) Complete(ctx context.Context, s *jobs.Submission) (*tidemill.Spec, []string, error) {
	doc, rows, located, err := parseWithOverrides(s)
	if err != nil {
		return nil, nil, err
	}
	doc.Change(func(d *tidemill.Spec) {
		d.Stream, d.Train.UntilEnd = tidemill.StreamSpec{Topic: d.Stream.Topic}, s.UntilEnd
	})
	options := &submitOptions{offline: true}
	if rows != nil {
		options.join = labelJoinDelay(rows.Name, rows.Within, rows.Time)
		pipe, err := rows.Pipe()
		if err != nil {
			return nil, nil, err
		}
		for i := range pipe.Joins {
			options.offlineJoins = append(options.offlineJoins, pipe.Joins[i].Lookup)
		}
	}
	opened, err := o.svc.open(ctx, doc, options, o.topic)
	if err != nil {
		return nil, nil, located(err)
	}
	j, err := opened.prepare(ctx)
	if err != nil {
		return nil, nil, located(err)
	}
	j.a.Spec.Label.MaxClasses = 0 // an offline job has no trainer, so it cannot add classes
	return &j.a.Spec, j.notes, nil
}

// Import returns the version that an import would create, and the notes for its author. The version predicts the label of base, or
// the column i.Label if base is nil.
func (o *Offline) Import(ctx context.Context, i *Import, base *tidemill.Spec) (v *snapshot.VersionFiles, notes []string, err error) {
	info, err := o.topic.Info(ctx)
	if err != nil {
		return nil, nil, err
	}
	if data, _ := snapshot.ReadGraphFile(ctx, o.svc.cfg.Bucket, i.Sum); modelkind.Of(data) == modelkind.Exported { // loadUploadedModelFile reports a read error
		v, err := exportedVersionForSchema(ctx, data, i, info.Schema)
		return v, nil, locateErrorInFile(err, i.File)
	}
	if base == nil {
		if base, notes, err = o.svc.inferLabelFromTopic(ctx, i, o.topic); err != nil {
			return nil, nil, err
		}
	}
	if err := task.Imports.Check(base, "model "+base.Model); err != nil {
		return nil, nil, err
	}
	if _, err := o.svc.loadUploadedModelFile(ctx, i.Sum, tidemill.Place{File: i.File}); err != nil {
		return nil, nil, err
	}
	c, err := o.svc.newPendingImport(ctx, i, newImportSpecForSameLabel(i.Model, base), base, o.topic, info)
	if err != nil {
		return nil, nil, err
	}
	defer c.sample.Release()
	m, err := c.compile(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer m.Close()
	v, err = identityParamsForImport(m)
	return v, append(notes, c.notes...), err
}

// exportedVersionForSchema returns the version in an exported file, for rows with the given schema.
func exportedVersionForSchema(ctx context.Context, data []byte, i *Import, schema *arrow.Schema) (*snapshot.VersionFiles, error) {
	f, err := exported.Decode(ctx, data)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	v, err := snapshot.ReadFlatVersion(ctx, f.Store, f.VersionManifest)
	switch {
	case err != nil:
		return nil, err
	case !task.Backtests.In(&v.Spec):
		return nil, task.Backtests.Check(&v.Spec, "the exported model")
	case i.Label != "" && i.Label != v.Spec.Label.Column:
		return nil, tidemill.Invalid("the exported model predicts column %s, not %s", "leave --label out", v.Spec.Label.Column, i.Label)
	}
	if _, err := checkTopicHasTrainedColumns(&v.Spec, f.Schema, schema); err != nil {
		return nil, err
	}
	v.SchemaIPC, err = model.EncodeSchema(schema)
	return v, err
}
