package control

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/updates"
)

// inferLabelUpdates sets the key updates if a later record brings a row's label, unless the job file sets it. It returns a note on that.
func (j *inferredJob) inferLabelUpdates(ctx context.Context) (string, error) {
	s := j.doc.Spec
	if j.doc.Says("updates") || j.unknownLabels != "" || s.Series.Missing == tidemill.MissingIsZero || !s.Remembers() && !j.doc.Open() {
		return "", nil
	}
	u, note, err := updates.InferSettings(s, j.info.Schema, updates.TopicSampler(ctx, j.topic, j.info))
	j.doc.Change(func(s *tidemill.Spec) { s.Updates = u })
	return note, err
}

// reportOrDropLabelUpdates reports the inferred updates settings, or removes them if the job has got no windows.
func (j *inferredJob) reportOrDropLabelUpdates(note string) {
	switch s := j.doc.Spec; {
	case j.doc.Says("updates"):
	case s.Remembers() && (s.Time.Column != "" || s.Updates.ID == nil):
		j.addUserNote(note)
	default:
		j.doc.Change(func(s *tidemill.Spec) { s.Updates = tidemill.UpdateSpec{} })
	}
}
