package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/exported"
	"github.com/tidemill/tidemill/internal/model/modelkind"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// importExported imports a model file that `tidemill export` wrote. If the uploaded file is of another kind, it does
// nothing and returns false for handled. The caller holds svc.submits.
func (svc *Service) importExported(ctx context.Context, o *Import) (out Imported, handled bool, err error) {
	svc.uploads.Note(o.Sum)
	data, err := snapshot.ReadGraphFile(ctx, svc.cfg.Bucket, o.Sum)
	if modelkind.Of(data) != modelkind.Exported {
		return out, err != nil && !errors.Is(err, tidemill.ErrNotFound) && !errors.Is(err, tidemill.ErrInvalid), err
	}
	if len(o.Columns) > 0 || o.Positive != "" || len(o.Classes) > 0 || o.Scale != "" || len(o.Check) > 0 || o.Missing != nil || o.Codes || len(o.Categorical) > 0 {
		return out, true, errOptionsNeedForeignModel(o)
	}
	f, err := exported.Decode(ctx, data)
	if err != nil {
		return out, true, err
	}
	defer f.Close()
	out = Imported{Model: o.Model, Notes: []string{fmt.Sprintf("it was exported as version %d of model %s", f.Version.Number, f.Version.Model)}}
	v, err := svc.convertExportedVersion(ctx, o, f, &out)
	if err == nil {
		err = svc.copyExportedFilesToStore(ctx, f)
	}
	if err == nil {
		err = svc.storeImportedVersion(ctx, o, v, &out, func(ctx context.Context) error { return svc.copyExportedFilesToStore(ctx, f) })
	}
	return out, true, err
}

// errOptionsNeedForeignModel returns the error for import options that apply only to another library's model file.
func errOptionsNeedForeignModel(o *Import) error {
	return tidemill.Invalid("%s is an exported model, which names its columns and classes and has its own checks",
		"give no option but --topic and --unseen-from", o.File)
}

// convertExportedVersion converts the version in an exported file into a version of o.Model. It keeps the file's probe rows,
// with which the judge verifies the version.
func (svc *Service) convertExportedVersion(ctx context.Context, o *Import, f *exported.File, out *Imported) (*snapshot.VersionFiles, error) {
	v, err := (*snapshot.Cache)(nil).ReadFiles(ctx, f.Store, f.VersionManifest, nil)
	if err != nil {
		return nil, err
	}
	v.Detach()
	s := &v.Spec
	if _, err := model.Driver(s); err != nil {
		return nil, err
	}
	trained := s.Stream
	if err := svc.adaptExportedSpec(ctx, o, s); err != nil {
		return nil, err
	}
	if err := svc.checkTopicHasZeroRows(ctx, s, "submit a job with that setting first, and name the topic of its pipe with --topic"); err != nil {
		return nil, err
	}
	topic, err := source.OpenSpecTopic(ctx, svc.cfg.Source, &s.Stream)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, tidemill.Invalid("there is no topic %q to judge %s on", "produce its rows first, or name another one with --topic", s.Stream.Topic, o.File)
	} else if err != nil {
		return nil, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return nil, err
	}
	if out.Joins, err = checkTopicHasTrainedColumns(s, f.Schema, info.Schema); err != nil {
		return nil, locateErrorInFile(err, o.File)
	}
	if err := svc.setImportLookups(ctx, s, info.Schema); err != nil {
		return nil, err
	}
	if len(trained.Lookups) > 0 && len(s.Stream.Lookups) == 0 {
		out.Notes = append(out.Notes, fmt.Sprintf("no pipe joins tables into topic %s, so requests must send the joined columns", s.Stream.Topic))
	}
	if err := svc.setImportWindowTopicAndPipes(ctx, s, &trained, info.Schema, out); err != nil {
		return nil, locateErrorInFile(err, o.File)
	}
	if v.SchemaIPC, err = model.EncodeSchema(info.Schema); err != nil {
		return nil, err
	}
	if v.Graph != nil && svc.cfg.TryGraph != nil {
		if err := svc.cfg.TryGraph(ctx, s, v.SchemaIPC, v.Graph); err != nil {
			return nil, locateErrorInFile(err, o.File)
		}
	}
	// Compute the aggregates over all partitions as one log (train.lanes: 1), because this topic may be partitioned by
	// a key other than theirs.
	if windowed.KeepsStatePerKey(s) && info.Partitions > 1 {
		s.Train.Lanes = 1
	}
	cut, note, err := importEvaluationStart(ctx, o.UnseenFrom, *s, topic, info)
	if note != "" {
		out.Notes = append(out.Notes, note)
	}
	v.Version = tidemill.Version{
		Model: o.Model, Lineage: tidemill.ImportLineage, Cut: cut, Ready: cut, SpecHash: s.Hash(), Created: time.Now().UTC(),
		Profile: f.Version.Profile, Digest: f.Version.Digest, Baseline: f.Version.Baseline,
	}
	return v, err
}

// adaptExportedSpec adapts the spec of an exported version to the model o.Model. It changes nothing that predictions depend on.
func (svc *Service) adaptExportedSpec(ctx context.Context, o *Import, s *tidemill.Spec) error {
	host, err := svc.newestTrainedSpec(ctx, o.Model)
	if err != nil {
		return err
	}
	s.Model, s.Train.End, s.Train.Backlog = o.Model, nil, nil
	switch {
	case o.Label != "" && o.Label != s.Label.Column:
		return tidemill.Invalid("%s predicts column %s, not %s", "leave --label out", o.File, s.Label.Column, o.Label)
	case host == nil:
		s.Stream = tidemill.StreamSpec{Topic: cmp.Or(o.Topic, s.Stream.Topic)}
		return svc.checkNameFree(ctx, o.Model)
	case o.Topic != "" && o.Topic != host.Stream.Topic:
		return tidemill.Invalid("model %q has versions, which read topic %s", "leave --topic out, or choose another name", o.Model, host.Stream.Topic)
	}
	s.Stream, s.Gate, s.Weight = host.Stream, host.Gate, host.Weight
	s.Serve.MaxBatch, s.Serve.Keep = host.Serve.MaxBatch, host.Serve.Keep
	if !s.Remembers() { // windowed aggregates count only rows that match Where, so changing it would change predictions
		s.Where = host.Where
	}
	if len(s.Label.Positive) > 0 && slices.Equal(s.Label.Positive, host.Label.Positive) {
		s.Label.Negative = host.Label.Negative
	}
	const remedy = "import it under a new model name"
	if !s.SameTask(host) {
		return tidemill.Invalid("%s cannot be compared with model %q: it predicts %s, and the model %s", remedy, o.File, o.Model, describeLabelAndFilter(s), describeLabelAndFilter(host))
	}
	if s.Remembers() && !reflect.DeepEqual(windowed.Columns(s), windowed.Columns(host)) {
		_, err := jobrecord.Read(ctx, svc.cfg.Records, o.Model)
		if errors.Is(err, tidemill.ErrNotFound) && host.Remembers() || !host.Gate.Lined() && host.Gate.Mode != "off" {
			return tidemill.Invalid("%s has other windows than model %q; comparing them needs a job with the default gate", remedy, o.File, o.Model)
		} else if !errors.Is(err, tidemill.ErrNotFound) {
			return err
		}
	}
	return nil
}

// setImportWindowTopicAndPipes sets the topic and the pipes from which replicas compute the windows of an exported version. This
// cluster's pipes come first, then the model's stream.follow, and then the stream that the version was trained on.
func (svc *Service) setImportWindowTopicAndPipes(ctx context.Context, s *tidemill.Spec, trained *tidemill.StreamSpec, schema *arrow.Schema, out *Imported) error {
	host := s.Stream
	s.Stream.Follow, s.Stream.Pipes = "", nil
	steps, notes, err := svc.pipesForReplicaWindows(ctx, s, schema)
	out.Notes = append(out.Notes, notes...)
	switch {
	case err != nil || !s.Remembers():
		return err
	case len(steps) > 0:
		s.Stream.Follow, s.Stream.Pipes = steps[0].Topic, steps
	case host.Follow != "" && len(host.Pipes) == 0:
		s.Stream.Follow = host.Follow
	case trained.Follow != "" && trained.Topic == host.Topic:
		with := *s
		with.Stream.Follow, with.Stream.Pipes = trained.Follow, trained.Pipes
		l, err := follow.OpenEventTopic(ctx, svc.cfg.Source, nil, &with)
		if err != nil {
			out.Notes = append(out.Notes, fmt.Sprintf("its replicas followed topic %s, which cannot be read here, so windows count a row only once it is in topic %s", trained.Follow, host.Topic))
			return ctx.Err()
		}
		l.Topic.Close()
		s.Stream = with.Stream
	}
	return nil
}

// describeLabelAndFilter describes the label that a spec predicts and the rows that it selects.
func describeLabelAndFilter(s *tidemill.Spec) string {
	l := &s.Label
	text := fmt.Sprintf("column %s (%s)", l.Column, cmp.Or(l.Type, tidemill.Binary))
	if classes := slices.Concat(l.Negative, l.Positive, l.Classes); len(classes) > 0 {
		text += fmt.Sprintf(" with the classes %q", classes)
	}
	if l.AtLeast != nil {
		text += fmt.Sprintf(" at least %s", numtext.Exact(*l.AtLeast))
	}
	if l.Offset != 0 {
		text += fmt.Sprintf(" with the offset %s", numtext.Exact(l.Offset))
	}
	if s.Where != "" {
		text += " where " + s.Where
	}
	return text
}

// checkTopicHasTrainedColumns returns the columns that s reads. It checks that the topic has each of them, with the type that s was
// trained on.
func checkTopicHasTrainedColumns(s *tidemill.Spec, trained, topic *arrow.Schema) ([]expr.Join, error) {
	names, err := predictionInputColumns(s, trained)
	if err != nil {
		return nil, err
	}
	var joins []expr.Join
	for _, name := range names {
		want, _ := trained.FieldsByName(name)
		got, ok := topic.FieldsByName(name)
		switch {
		case len(want) == 0: // the column is computed by the job, not read from the topic
			continue
		case !ok:
			return nil, tidemill.Invalid("it reads column %q, which topic %s lacks", "produce rows with that column first", name, s.Stream.Topic)
		case !arrow.TypeEqual(want[0].Type, got[0].Type):
			return nil, tidemill.Invalid("it reads column %q as %s, and topic %s has %s", "create a topic with that type: produce --schema",
				name, rows.TypeName(want[0].Type), s.Stream.Topic, rows.TypeName(got[0].Type))
		}
		joins = append(joins, expr.Join{Input: name, Column: name})
	}
	_, _, err = model.CompileFeaturesAndWindows(s, topic) // this also checks the label column
	return joins, err
}

// copyExportedFilesToStore copies the graph and model files of f to the cluster's store.
func (svc *Service) copyExportedFilesToStore(ctx context.Context, f *exported.File) error {
	for _, sum := range f.Spec.Stored() {
		svc.uploads.Note(sum)
		data, err := snapshot.ReadGraphFile(ctx, f.Store, sum)
		if err != nil {
			return err
		}
		if _, err := snapshot.WriteGraph(ctx, svc.cfg.Bucket, data); err != nil {
			return err
		}
	}
	return nil
}
