package control

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/foreign"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

const (
	// maxRivals is the maximum number of rivals of a model. It is small because the judge scores every rival on every
	// row.
	maxRivals = 4
	// rivalSuffix is appended to a rival's name if its job file has the same name as the model it competes with.
	rivalSuffix = "-rival"
)

// findModelToCompeteWith finds the model that a rival competes with. Label settings that the rival's file omits are copied from that
// model.
func (j *openedJob) findModelToCompeteWith(ctx context.Context) error {
	name, s := j.rivalOf, j.doc.Spec
	if name == "" {
		return nil
	}
	if err := snapshot.CheckName("model", name); err != nil {
		return err
	}
	all, err := jobrecord.ReadAll(ctx, j.svc.cfg.Records)
	if err != nil {
		return err
	}
	host, err := j.svc.newestTrainedSpec(ctx, name)
	if err != nil {
		return err
	}
	var rivals []string
	for i := range all {
		switch a := &all[i]; {
		case a.Job == name && a.Competes():
			return tidemill.Invalid("model %q is itself a rival of %s", "write --rival-of "+a.RivalOf, name, a.RivalOf)
		case a.Job == name && (host == nil || !tidemill.JobOver(a.State)):
			host = &a.Spec
		case a.RivalOf == s.Model && a.Competes():
			return tidemill.Invalid("model %q has a rival, %s, and cannot be one", "choose another model name", s.Model, a.Job)
		case a.RivalOf == name && a.Competes() && a.Job != s.Model:
			rivals = append(rivals, a.Job)
		}
	}
	switch {
	case host == nil:
		return fmt.Errorf("--rival-of: there is no model %q: %w", name, tidemill.ErrNotFound)
	case !task.Rivals.In(host):
		return task.Rivals.Check(host, "model "+name)
	case !task.Rivals.In(s):
		return task.Rivals.Check(s, "the job")
	case !host.Gate.Lined():
		return tidemill.Invalid("model %q cannot have rivals with its gate", "submit it with gate: {mode: on, prove: line}, the default", name)
	case len(rivals) >= maxRivals:
		return tidemill.Invalid("model %q has %d rivals: %s", "cancel or delete one of these jobs", name, len(rivals), strings.Join(rivals, ", "))
	}
	j.host = host
	if j.hostLabel = labelSettingsMatch(j.doc, &host.Label); j.hostLabel {
		j.doc.Label(host.Label)
	}
	return nil
}

// labelSettingsMatch reports whether every label setting in the job file agrees with l.
func labelSettingsMatch(doc *spec.Document, l *tidemill.LabelSpec) bool {
	own := &doc.Spec.Label
	fits := func(said, of []string) bool { return len(said) == 0 || slices.Equal(said, of) }
	return own.Column == l.Column && (own.Type == l.Type || !doc.Says("label.type")) && (own.AtLeast == nil || reflect.DeepEqual(own.AtLeast, l.AtLeast)) &&
		fits(own.Positive, l.Positive) && fits(own.Negative, l.Negative) && fits(own.Classes, l.Classes) && (own.Missing == "" || own.Missing == l.Missing)
}

// checkRivalComparable refuses a rival whose losses cannot be compared with its model's losses.
func (j *checkedJob) checkRivalComparable(ctx context.Context) error {
	name, s, host := j.rivalOf, j.doc.Spec, j.host
	if host == nil {
		return nil
	}
	if j.hostLabel && s.Label.Type == host.Label.Type { // feature inference may have completed the label differently
		own := s.Label
		s.Label = host.Label
		s.Label.Delay, s.Label.MaxClasses = own.Delay, own.MaxClasses
	}
	if !s.SameTask(host) {
		return &tidemill.InputError{
			Place:  j.doc.Place("label"),
			What:   fmt.Sprintf("a rival predicts the same label on the same rows as model %q: column %s of topic %s", name, host.Label.Column, host.Stream.Topic),
			Remedy: "give it the same stream.topic, label, weight and where; `tidemill job " + name + " --yaml` prints them",
		}
	}
	if (s.Architecture.GraphLoss != nil || host.Architecture.GraphLoss != nil) && !engine.SameLoss(s, host) {
		return &tidemill.InputError{
			Place:  j.doc.Place("architecture"),
			What:   fmt.Sprintf("the job and model %q have different losses, and the gate has no formula for one of them", name),
			Remedy: "export both with the same loss, outputs and batch size; or name an architecture.loss for each graph with a loss of its own",
		}
	}
	if d := host.Label.Delay; !d.IsZero() && !d.Forever && (s.Label.Delay != d || !s.Gate.Lined()) {
		return &tidemill.InputError{
			Place:  j.doc.Place("label"),
			What:   fmt.Sprintf("the labels of model %q arrive %s late, so a rival is compared at that delay, and needs it and the default gate", name, d),
			Remedy: "leave out label.delay, gate.mode and gate.prove",
		}
	}
	j.addUserNote(fmt.Sprintf("job %s is a rival of model %s, and serves under that name while it is proven better: tidemill rivals %s", s.Model, name, name))
	own, err := j.predictionInputColumns(ctx, s)
	if err != nil {
		return err
	}
	theirs, err := j.predictionInputColumns(ctx, host)
	if err != nil {
		return err
	}
	if own = slices.DeleteFunc(own, func(c string) bool { return slices.Contains(theirs, c) }); len(own) > 0 {
		j.addUserNote(fmt.Sprintf("it reads columns that %s does not: %s. It does not take over while requests lack them", name, strings.Join(own, ", ")))
	}
	return nil
}

// predictionInputColumns returns the topic's columns that a prediction by s needs, sorted.
func (j *checkedJob) predictionInputColumns(ctx context.Context, s *tidemill.Spec) ([]string, error) {
	err := foreign.CacheModelsUsedBySpec(ctx, s, func(ctx context.Context, sum string) ([]byte, error) {
		return snapshot.ReadGraphFile(ctx, j.svc.cfg.Bucket, sum)
	})
	if err != nil {
		return nil, err
	}
	return predictionInputColumns(s, j.info.Schema)
}

// predictionInputColumns returns the sorted columns of schema that a prediction by s needs. The model files of s must be loaded
// in this process.
func predictionInputColumns(s *tidemill.Spec, schema *arrow.Schema) ([]string, error) {
	plan, memory, err := model.CompileFeaturesAndWindows(s, schema)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, c := range plan.Columns() {
		if schema.HasField(c.Name) {
			names = append(names, c.Name)
		}
	}
	if memory != nil {
		for _, f := range memory.Needs() {
			names = append(names, f.Name)
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(feature.TrainingOnlyColumns(s), name) })
	slices.Sort(names)
	return slices.Compact(names), nil
}
