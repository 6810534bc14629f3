package control

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/tasks"
)

const (
	// sampleRows is the number of rows sampled to infer features. labelRows is the number of rows sampled to count the
	// label's values.
	sampleRows, labelRows = 1000, 200_000
	// labelCells limits the rows times columns read to count the label's values, so a wide topic is sampled with fewer
	// rows.
	labelCells = 20_000_000
)

// chooseFeatures infers the features from the topic's rows if the spec lists none. A warm-started job instead reuses
// the features of its origin, if those were inferred for the same label.
func (j *inferredJob) chooseFeatures(ctx context.Context) error {
	svc, doc, info := j.svc, j.doc, j.info
	if own, ok := tasks.Of(doc.Spec).(tasks.FeatureInferrer); ok {
		return own.InferFeatures(ctx, j.forInference())
	}
	if !doc.Open() {
		return tasks.RefineListed(ctx, j.forInference())
	}
	if err := j.computeTimeFromPeriods(ctx); err != nil {
		return err
	}
	if j.origin != nil {
		if was := &j.origin.Spec; was.Choice != nil && j.continuesOriginLabel() {
			if hasWindowOverLabel(was) && !was.Label.Delay.IsZero() && !j.isLabelDelayKnown() {
				return &tidemill.InputError{
					Place:  doc.Place("label"),
					What:   "the job would inherit inputs that hold earlier labels, and it does not state how late labels arrive",
					Remedy: "add label.delay; the job that it starts from had " + was.Label.Delay.String(),
				}
			}
			return doc.Fill(func(s *tidemill.Spec) error {
				delay := s.Label.Delay
				s.Label, s.Features, s.Ignore, s.Choice = was.Label, was.Features, nil, was.Choice
				s.Architecture, s.Optimizer = was.Architecture, was.Optimizer
				if j.fewVersions && s.Gate.Slices == nil && doc.Spec.Gate.Mode != tidemill.GateOff {
					s.Gate.Slices = was.Gate.Slices
				}
				j.addClassesFromJobFile(s)
				s.Label.Delay = delay
				if l := &j.writtenLabel; definesPositives(l) { // the warm start's plan compares them with the origin's
					s.Label.Positive, s.Label.Negative, s.Label.AtLeast = l.Positive, l.Negative, l.AtLeast
				}
				if needsEventTime(s) && s.Time.Column == "" {
					s.Time.Column = cmp.Or(was.Time.Column, was.Train.OrderBy)
				}
				autospec.InheritDerivedColumns(s, was)
				if !s.Series.Off && !spec.StatesSeries(&s.Series) && s.Label.Delay.Time > 0 {
					autospec.InheritSeries(s, was)
				}
				autospec.InheritAnchor(s, was)
				if s.Train.Batch == 0 && merged.UsesTimeOrder(s) == merged.UsesTimeOrder(was) {
					s.Train.Batch = was.Train.Batch
				}
				return nil
			})
		}
	}
	if _, err := doc.Columns(info.Schema); err != nil {
		return err
	}
	sample, err := j.sampleForFeatureInference(ctx)
	defer sample.Release()
	if err != nil {
		return err
	}
	rows, schema := feature.NewRows(doc.Spec, info.Schema), feature.SchemaWithComputedColumns(doc.Spec, info.Schema)
	labels := autospec.NewLabelCounts(doc.Spec.Label.Column).EnableLeakCheckSampling()
	labels.Inherited = j.continuesOriginLabel()
	if former, err := jobrecord.Read(ctx, svc.cfg.Records, doc.Spec.Model); err == nil {
		labels.Former, j.formerLabel = &former.Spec.Label, &former.Spec.Label
	} else if !errors.Is(err, tidemill.ErrNotFound) {
		return err
	}
	err = j.sampleEachPartition(ctx, j.rowsWithin(labelRows, labelCells), func(rec arrow.RecordBatch) {
		if rec, err := rows.FilterAndCompute(rec); err == nil { // add the computed columns, as for the feature sample
			labels.Add(rec)
			rec.Release()
		}
	})
	if err != nil {
		return err
	}
	return doc.Fill(func(s *tidemill.Spec) error {
		if labels.Inherited {
			s.Label = doc.Spec.Label
		}
		if err := autospec.InferSettings(s, schema, sample, labels); err != nil {
			return err
		}
		if needsEventTime(s) && s.Time.Column == "" {
			if s.Time.Column, err = j.forInference().InferTimeColumn(ctx, *s); err != nil {
				return err
			}
		}
		perRow := feature.SchemaWithComputedColumns(s, schema)
		for _, m := range spec.WithoutAliases(s).Columns { // each declared windowed aggregate becomes a feature, and so does each expression over one
			if !perRow.HasField(m.Name) || windowed.IsAlias(s, m.Name) {
				s.Features = slices.DeleteFunc(s.Features, func(f tidemill.FeatureSpec) bool { return f.Column == m.Name }) // inferred from the hidden column
				f := tidemill.FeatureSpec{Name: m.Name, Column: m.Name}
				if m.Recent != "" {
					f.MultiHot = &tidemill.MultiHot{Max: m.N}
				}
				s.Features = append(s.Features, f)
			}
		}
		updates := s.Updates
		if s.Time.Column == "" && !doc.Says("updates") { // the inferred setting applies only once the job has a time column
			s.Updates = tidemill.UpdateSpec{}
		}
		err := j.tryDerivedColumns(ctx, s)
		if s.Time.Column != "" {
			s.Updates = updates
		}
		if j.fewVersions {
			autospec.ChooseSlices(s, schema, sample, labels)
		}
		return err
	})
}

// computeTimeFromPeriods gives a job with a label delay a computed time column, if its topic names periods such as 2024-01 in place of times.
func (j *inferredJob) computeTimeFromPeriods(ctx context.Context) error {
	s := j.doc.Spec
	if s.Label.Delay.Time <= 0 {
		return nil
	}
	if _, err := j.doc.Columns(j.info.Schema); err != nil {
		return err
	}
	sample, err := j.sampleForFeatureInference(ctx)
	defer sample.Release()
	if err != nil {
		return err
	}
	periods, ok := autospec.FindPeriodColumn(s, feature.SchemaWithComputedColumns(s, j.info.Schema), slices.Concat(sample...))
	if ok {
		j.doc.Change(periods.SetAsTime)
	}
	return nil
}

// sampleForFeatureInference returns the rows from which features are inferred, with the job's computed columns. The caller releases
// them, also after an error.
func (j *inferredJob) sampleForFeatureInference(ctx context.Context) (sample autospec.TopicRowSample, err error) {
	rows := feature.NewRows(j.doc.Spec, j.info.Schema)
	last, broken := -1, error(nil)
	add := func(partition int, rec arrow.RecordBatch) {
		if partition != last {
			last, sample = partition, append(sample, nil)
		}
		if rec, err := rows.FilterAndCompute(rec); err != nil {
			broken = err
		} else {
			sample[len(sample)-1] = append(sample[len(sample)-1], rec)
		}
	}
	plan, err := j.planSample(ctx, j.doc.Spec, sampleRows, true)
	if err != nil {
		return nil, err
	}
	err = j.sampleTopicRows(ctx, j.doc.Spec, plan, add) // this sample cannot be ordered by time, because the time column may not be inferred yet
	return sample, errors.Join(err, broken)
}

// sampleTopicRows calls f with a sample from several places of the job's topic. The merged log counts as partition 0.
func (j *inferredJob) sampleTopicRows(ctx context.Context, s *tidemill.Spec, plan samplePlan, f func(partition int, rec arrow.RecordBatch)) (err error) {
	if !merged.UsesTimeOrder(s) || j.info.Partitions == 1 {
		return source.SampleFilteredRows(ctx, j.topic, j.info, plan.read, plan.keep, f)
	}
	ordered := *s
	if ordered.Train.OrderBy, err = merged.Column(ctx, s, j.topic, j.info); err != nil {
		return err
	}
	return merged.SampleFilteredRows(ctx, j.topic, j.info, &ordered, plan.read, plan.keep, f)
}

// forInference returns the job as packages autospec and tasks see it.
func (j *inferredJob) forInference() *autospec.Job {
	job := &autospec.Job{
		Doc: j.doc, Info: j.info, DelayKnown: j.isLabelDelayKnown(), Note: j.addUserNote, Former: j.formerLabel,
		Sample: j.sampleForFeatureInference, SpreadRows: j.sampleRowsForFeatureTrial, FirstRows: j.readFirstTopicRows, ScanNewestRows: j.scanNewestRows,
		Rises: func(ctx context.Context, s tidemill.Spec, column string) (bool, error) {
			s.Time.Column = column
			name, err := merged.Column(ctx, &s, j.topic, j.info)
			return name != "", err
		},
	}
	if j.origin != nil {
		job.Origin = &j.origin.Spec
	}
	return job
}
