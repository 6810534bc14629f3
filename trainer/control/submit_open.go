package control

import (
	"context"
	"errors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/upgrade"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/jobs"
)

// submitOptions is what the caller of a submit knows besides the job file.
type submitOptions struct {
	from        jobs.From
	rivalOf     string // model that the job competes with; "" if the job is not a rival
	fewVersions bool   // see jobs.Submission.FewVersions

	join    impliedLabelDelay // label delay of the job's own pipe, which has not been created yet
	lookups []tidemill.Lookup // look-ups of that pipe

	offline      bool              // whether the job is only completed; the caller then adds any rows of 0 itself
	offlineJoins []tidemill.Lookup // the joins in an offline job's statement, which the caller performs
}

// openedJob is a job file together with all that it refers to.
type openedJob struct {
	submitOptions
	svc *Service
	// doc is the job file. Every later step adds the settings that it decides, and its notes for the user.
	doc          *spec.Document
	notes        []string
	writtenLabel tidemill.LabelSpec // label settings as written in the job file

	topic source.Topic
	info  source.Info

	origin *snapshot.Manifest // snapshot for the warm start; nil if the job starts from scratch
	label  string             // label of the savepoint that keeps that snapshot; "" if there is none

	host      *tidemill.Spec // spec of the model that the job competes with
	hostLabel bool           // whether the job copies its label settings from that model
}

// open finds what a job refers to. A topic other than nil takes the place of the job's own. Otherwise the caller closes the topic of the
// result.
func (svc *Service) open(ctx context.Context, doc *spec.Document, o *submitOptions, topic source.Topic) (j *openedJob, err error) {
	j = &openedJob{submitOptions: *o, svc: svc, doc: doc, writtenLabel: doc.Spec.Label, topic: topic}
	err = runUntilFirstError(ctx, j.readWarmStartOrigin, j.inheritFormerMeanings, j.findModelToCompeteWith, j.inferKafkaColumns, j.openTopic)
	if err != nil && topic == nil && j.topic != nil {
		j.topic.Close()
	}
	return j, err
}

func (j *openedJob) readWarmStartOrigin(ctx context.Context) (err error) {
	if j.from.Name == "" {
		return nil
	}
	if err := task.WarmStarts.Check(j.doc.Spec, "the job"); err != nil {
		return err
	}
	j.origin, j.label, err = j.svc.warmStartManifest(ctx, j.from.Name, j.doc.Spec.Model)
	return err
}

func (j *openedJob) addUserNote(s string) {
	if s != "" {
		j.notes = append(j.notes, s)
	}
}

func (j *openedJob) openTopic(ctx context.Context) (err error) {
	if j.topic == nil {
		if j.topic, err = source.OpenSpecTopic(ctx, j.svc.cfg.Source, &j.doc.Spec.Stream); err != nil {
			return openTopicError(j.doc, err)
		}
	}
	j.info, err = j.topic.Info(ctx)
	return err
}

// inheritFormerMeanings gives a warm-started job those former meanings of its snapshot that a warm start cannot convert. It runs before
// anything is inferred or compiled.
func (j *openedJob) inheritFormerMeanings(context.Context) error {
	if j.origin == nil {
		return nil
	}
	former := upgrade.ForTraining(&j.origin.Spec)
	former.RetainByCount = former.RetainByCount && j.doc.Spec.Model == j.origin.Job // another name has no history to keep
	j.doc.Change(func(s *tidemill.Spec) { s.Former = former })
	return nil
}

// openTopicError adds the location in the spec, and a remedy, to an error from opening the job's topic.
func openTopicError(doc *spec.Document, err error) error {
	place, remedy := doc.Place("stream.topic"), ""
	if errors.Is(err, tidemill.ErrNotFound) {
		remedy = "produce rows into the topic first"
	} else if doc.Spec.Stream.Kafka != nil {
		place = doc.Place("stream.kafka")
	}
	return &tidemill.InputError{Place: place, What: err.Error(), Remedy: remedy}
}
