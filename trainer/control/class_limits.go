package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/classes"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/stream/deadletter"
)

// An inferred list of classes may grow to defaultMaxClasses, or to twice its length if that is more.
const defaultMaxClasses = 100

// setDefaultMaxClasses sets label.max_classes if the job file neither sets it nor lists the classes. A warm-started job
// inherits the limit from its snapshot, and a rival job inherits it from the model that it competes with.
func (j *inferredJob) setDefaultMaxClasses() {
	s, written := j.doc.Spec, &j.writtenLabel
	l := &s.Label
	var other *tidemill.LabelSpec
	if j.hostLabel {
		other = &j.host.Label
	} else if j.origin != nil && j.origin.Spec.Label.Column == l.Column {
		other = &j.origin.Spec.Label
	}
	switch {
	case written.MaxClasses != 0 || j.doc.Says("label.max_classes"):
		l.MaxClasses = written.MaxClasses
	case len(written.Classes) > 0 || l.Type != tidemill.Multiclass || s.Architecture.Kind == tidemill.Graph:
		l.MaxClasses = 0
	case other == nil:
		l.MaxClasses = max(defaultMaxClasses, 2*len(l.Classes))
	case other.MaxClasses > 0:
		l.MaxClasses = max(other.MaxClasses, len(l.Classes))
	}
}

// capClassesForArchitecture lowers label.max_classes to the number of classes that the architecture supports. It returns an error if
// the job file explicitly requests more.
func (j *checkedJob) capClassesForArchitecture(ctx context.Context) error {
	s := j.doc.Spec
	l := &s.Label
	if l.MaxClasses == 0 {
		return nil
	}
	m, err := model.CompileFromStore(ctx, j.svc.cfg.Bucket, s, j.info.Schema, engine.Options{})
	if err != nil {
		return err
	}
	defer m.Close()
	most := len(l.Classes) + sort.Search(l.MaxClasses-len(l.Classes), func(i int) bool { return m.CheckClasses(len(l.Classes)+i+1) != nil })
	if most < j.writtenLabel.MaxClasses {
		return &tidemill.InputError{
			Place:  j.doc.Place("label.max_classes"),
			What:   fmt.Sprintf("architecture %s takes up to %d classes with these features", s.Architecture.Kind, most),
			Remedy: "lower label.max_classes, or choose another architecture",
		}
	}
	l.MaxClasses = most
	return nil
}

// addClassesFromJobFile adds to s the further classes that the job file lists. The label settings of s were copied from
// the snapshot of a warm start.
func (j *inferredJob) addClassesFromJobFile(s *tidemill.Spec) {
	if listed := j.writtenLabel.Classes; classes.ExtendsClassList(listed, s.Label.Classes) {
		*s = *autospec.WithAddedClasses(s, listed[len(s.Label.Classes):])
	}
	s.Label.MaxClasses = 0 // setDefaultMaxClasses sets the limit later
}

// ReplayClasses sends dead letters to training again. It selects only the rows that were rejected because their label
// was an unknown class, and whose class has since been added to label.Classes.
func (svc *Service) ReplayClasses(ctx context.Context, job string, label tidemill.LabelSpec) error {
	_, err := svc.replayLetters(ctx, job, 0, func(l *deadletter.Letter) bool {
		v, ok := classes.Value(&label, l.Reason)
		return ok && slices.Contains(label.Classes, v)
	})
	if errors.Is(err, tidemill.ErrInvalid) { // the job has ended, so the rows remain dead letters
		return nil
	}
	return err
}
