package control

import (
	"context"
	"errors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// inferredJob is a job whose label, features and model are decided.
type inferredJob struct {
	openedJob

	files         [][]byte // contents of the model files that the job's columns use
	sentColumns   []string // columns that depend on a join, and that replicas cannot look up
	unknownLabels string   // name of the label column if a label join writes null to it for an unknown label; otherwise ""

	formerLabel *tidemill.LabelSpec // label of the model's previous job; nil if there is none, or no features are inferred
	survey      whereSurvey         // the last result of surveyWhere; zero before its first search
}

// infer decides what the job file leaves open, from the topic's rows and from the jobs that it continues or competes with.
func (j *openedJob) infer(ctx context.Context) (*inferredJob, error) {
	out := &inferredJob{openedJob: *j}
	return out, runUntilFirstError(ctx, out.inferColumns, out.inferLabel, out.inferInputs)
}

// inferColumns decides what the job's columns mean: those of its graph, its joins, its time and its model files.
func (j *inferredJob) inferColumns(ctx context.Context) error {
	j.doc.SeparateWindowNames(j.info.Schema)
	return runUntilFirstError(ctx, j.applyGraphSettings, j.traceLookups, j.settleTimeNumbers, j.loadScoreModelFiles)
}

// inferLabel decides the label's type and delay.
func (j *inferredJob) inferLabel(ctx context.Context) error {
	return runUntilFirstError(ctx, j.findUnknownLabels, j.inferLabelTypeIfMissing, j.inheritOriginLabel, j.setImpliedLabelDelay)
}

// inferInputs chooses the features and windows, and then the settings that depend on them.
func (j *inferredJob) inferInputs(ctx context.Context) error {
	updatesNote, err := j.inferLabelUpdates(ctx)
	if err != nil {
		return err
	}
	if err := runUntilFirstError(ctx, j.inferIntegerIDs, j.chooseFeatures); err != nil {
		return err
	}
	j.skipUnknownLabels()
	j.reportOrDropLabelUpdates(updatesNote)
	if err := runUntilFirstError(ctx, j.setWindowSourceBeforeJoin, j.inferVectorLengths); err != nil {
		return err
	}
	j.setDefaultMaxClasses()
	return nil
}

// settleTimeNumbers decides whether the numbers in the job's time column are dates. A warm start then no longer reads them as seconds.
func (j *inferredJob) settleTimeNumbers(ctx context.Context) error {
	settled := *j.doc.Spec
	holdsDates, err := feature.SettleTimeNumbers(&settled, j.info.Schema, source.Sampler(ctx, j.topic, j.info))
	if in, ok := errors.AsType[*tidemill.InputError](err); ok {
		in.Place = j.doc.Place("time.column")
	}
	j.doc.Change(func(s *tidemill.Spec) {
		s.Time, s.Former.DaysAsSeconds = settled.Time, s.Former.DaysAsSeconds && !holdsDates
	})
	return err
}
