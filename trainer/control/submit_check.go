package control

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/stream/deadletter"
)

// checkedJob is a job that compiles against its topic.
type checkedJob struct {
	inferredJob

	graph   []byte       // content of the job's graph file, if it has one
	shape   engine.Shape // the shape of the job's features
	trained trainedGraph
}

// check compiles the job, and refuses it if it cannot train or cannot be compared with the model that it competes with.
func (j *inferredJob) check(ctx context.Context) (*checkedJob, error) {
	out := &checkedJob{inferredJob: *j}
	return out, runUntilFirstError(ctx, out.compileSpec, out.checkZeroRows, out.checkRivalComparable, out.capClassesForArchitecture)
}

// compileSpec compiles the spec, including its graph and model files, against the topic's schema.
func (j *checkedJob) compileSpec(ctx context.Context) (err error) {
	doc, schema := j.doc, j.info.Schema
	j.notes = append(j.notes, doc.Moments(schema)...)
	if err := doc.Check(schema); err != nil {
		return err
	}
	if j.graph, err = j.svc.readAndCheckGraph(ctx, doc, schema); err != nil {
		return err
	}
	if _, err := model.Driver(doc.Spec); err != nil {
		return locateErrorAtEngineKey(doc, err)
	}
	if err := j.svc.testGraphInChildProcess(ctx, doc, schema, j.graph); err != nil {
		return err
	}
	m, err := model.CompileFromStore(ctx, j.svc.cfg.Bucket, doc.Spec, schema, engine.Options{})
	if err != nil {
		return err
	}
	j.shape = m.Plan.Shape()
	if err := j.planTrainedGraphStart(m); err != nil {
		return err
	}
	if err := deadletter.CheckReservedColumns(schema); err != nil {
		return &tidemill.InputError{Place: doc.Place("stream.topic"), What: err.Error()}
	}
	if n := len(doc.Spec.Model); n > deadletter.MaxJobLength {
		return &tidemill.InputError{Place: doc.Place("model"), What: fmt.Sprintf("the name has %d bytes", n),
			Remedy: fmt.Sprintf("use up to %d, so that its dead-letter topic can be named", deadletter.MaxJobLength)}
	}
	return nil
}

// locateErrorAtEngineKey points an input error about an unavailable engine to the spec's engine key.
func locateErrorAtEngineKey(doc *spec.Document, err error) error {
	var in *tidemill.InputError
	if errors.As(err, &in) {
		return &tidemill.InputError{Place: doc.Place("engine"), What: in.What, Remedy: in.Remedy}
	}
	return err
}
