package control

import (
	"context"
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// This file sets label.delay for a job whose file does not state it.

// impliedLabelDelay is a label delay that the job file does not state. It is derived from a label join or from a rival's
// model.
type impliedLabelDelay struct {
	delay  tidemill.Delay
	column string // name of the event time column; "" if the job's topic has none
	origin string // describes the source of the delay, for notes to the user
}

// labelJoinDelay returns the delay of a label join that waits for labels for the duration within.
func labelJoinDelay(topic string, within time.Duration, column string) impliedLabelDelay {
	return impliedLabelDelay{tidemill.Delay{Time: within}, column, "the interval of the label join that fills topic " + topic}
}

// labelDelayOfTopic returns the delay of the label join that fills a job's topic, or the zero value if there is none.
func (svc *Service) labelDelayOfTopic(ctx context.Context, s *tidemill.StreamSpec) (impliedLabelDelay, error) {
	if svc.cfg.Pipes == nil || s.Kafka != nil {
		return impliedLabelDelay{}, nil
	}
	pipes, err := svc.cfg.Pipes.List(ctx)
	var longest impliedLabelDelay
	for i := range pipes {
		if p := &pipes[i]; p.Into == s.Topic && p.Within > longest.delay.Time {
			longest = labelJoinDelay(s.Topic, p.Within, p.TimeColumn)
		}
	}
	return longest, err
}

// setImpliedLabelDelay sets label.delay unless the job file sets it, even to 0. A rival job gets the delay of the model that it
// competes with. Any other job gets the delay of the label join that writes its topic. If the delay is in event time
// and the file names no time column, that column is taken from the same source.
func (j *inferredJob) setImpliedLabelDelay(ctx context.Context) (err error) {
	doc, implied := j.doc, j.join
	switch {
	case !task.Label.In(doc.Spec):
		return nil
	case j.host != nil:
		implied = impliedLabelDelay{j.host.Label.Delay, j.host.Time.Column, "that of model " + j.rivalOf}
	case implied.delay.IsZero():
		if implied, err = j.svc.labelDelayOfTopic(ctx, &doc.Spec.Stream); err != nil {
			return err
		}
	}
	delay, column := doc.Spec.Label.Delay, doc.Spec.Time.Column
	if column == "" {
		column = j.topicColumn(implied.column)
	}
	switch {
	case doc.Says("label.delay") || !delay.IsZero() || implied.delay.IsZero():
	case implied.delay.Time > 0 && column == "":
		return &tidemill.InputError{
			Place: doc.Place("stream.topic"), What: fmt.Sprintf("labels arrive %s late, and the job has no time column to measure that by", implied.delay),
			Remedy: "keep the rows' time in the topic and name it in time.column, or state label.delay in rows, such as '500 rows'",
		}
	default:
		delay = implied.delay
		j.addUserNote(fmt.Sprintf("label.delay is %s, %s", delay, implied.origin))
	}
	doc.Change(func(s *tidemill.Spec) {
		s.Label.Delay = delay
		if delay.Time > 0 {
			s.Time.Column = column
		}
	})
	if delay.Forever && !doc.Spec.Train.UntilEnd && doc.Spec.Train.End == nil {
		j.addUserNote("label.delay is forever, which is meant for a job that ends. This job keeps running, and uses new labels later than it could: " +
			"write how late labels arrive, such as 7d or 50 rows, or 0 if they are known at once")
	}
	return nil
}

// topicColumn looks up a column name without regard to case. It returns the topic's spelling, or "" if the topic has no
// such column.
func (j *openedJob) topicColumn(name string) string {
	f, _ := colname.Field(j.info.Schema, name)
	return f.Name
}

// specYAML returns a job's spec as YAML. If the job has no label delay although a label join would imply one, the YAML
// states a delay of 0 explicitly.
func (svc *Service) specYAML(ctx context.Context, s *tidemill.Spec) ([]byte, error) {
	if !task.Label.In(s) || !s.Label.Delay.IsZero() {
		return spec.Write(s), nil
	}
	implied, err := svc.labelDelayOfTopic(ctx, &s.Stream)
	if implied.delay.IsZero() {
		return spec.Write(s), err
	}
	return spec.WriteYAMLWithZeroLabelDelay(s), err
}
