package control

import (
	"context"
	"errors"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/graphfile"
	"github.com/tidemill/tidemill/internal/model/upload"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// # Uploading graph files
//
// A client streams the file to a node before it submits the job. The job's record holds the file's hash, so the file cannot change under a
// job.
//
// The command validates the file to fail early, and the trainer again because clients are not trusted.
//
// Rejected:
//   - Keeping partial uploads in the store. They would need garbage collection.
//   - Clients writing to the store. They would need write access.
//   - The file inside the job's record. All nodes read records often.

// Uploads returns the receiver of the graph and model files that clients upload before a submit.
func (svc *Service) Uploads() *upload.Desk { return svc.uploads }

// referencedChecksums returns the checksums of the graph and model files that job records refer to.
func (svc *Service) referencedChecksums(ctx context.Context) (map[string]bool, error) {
	used := map[string]bool{}
	all, err := jobrecord.ReadAll(ctx, svc.cfg.Records)
	if err != nil {
		return nil, err
	}
	for i := range all {
		for _, sum := range all[i].Spec.Stored() {
			used[sum] = true
		}
	}
	return used, nil
}

// Needs lists the files that a spec refers to, for clients that do not parse specs.
type Needs struct {
	Graph string   `json:"graph,omitempty"` // value of architecture.file
	Files []string `json:"files,omitempty"` // model files that the job's columns use
}

// readUploadedGraph reads and decodes the graph file of a spec. It also returns the file's content.
func (svc *Service) readUploadedGraph(ctx context.Context, doc *spec.Document) (*graphfile.File, []byte, error) {
	a, place := &doc.Spec.Architecture, doc.Place("architecture.file")
	if a.Graph == "" {
		return nil, nil, &tidemill.InputError{Place: place, What: "the graph file was not sent along", Remedy: "submit with a client that supports graph files"}
	}
	svc.uploads.Note(a.Graph)
	data, err := snapshot.ReadGraphFile(ctx, svc.cfg.Bucket, a.Graph)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, nil, &tidemill.InputError{Place: place, What: err.Error(), Remedy: "submit again to upload the file again"}
	}
	if err != nil {
		return nil, nil, err
	}
	f, err := graphfile.Decode(data, a.File)
	return f, data, err
}

// readAndCheckGraph reads the uploaded graph file, checks that it matches the spec, and returns its content. It returns nil if
// the spec has no graph. Errors point to architecture.file.
func (svc *Service) readAndCheckGraph(ctx context.Context, doc *spec.Document, schema *arrow.Schema) ([]byte, error) {
	s := doc.Spec
	if s.Architecture.Kind != tidemill.Graph {
		return nil, nil
	}
	f, data, err := svc.readUploadedGraph(ctx, doc)
	if err != nil {
		return nil, err
	}
	plan, _, err := model.CompileFeaturesAndWindows(s, schema)
	if err != nil {
		return nil, err
	}
	_, err = f.Fit(s, plan.Shape())
	return data, doc.ErrorAt("architecture.file", err)
}

// testGraphInChildProcess runs the spec's graph in a separate process, because a bad graph may crash the process that runs it.
func (svc *Service) testGraphInChildProcess(ctx context.Context, doc *spec.Document, schema *arrow.Schema, data []byte) error {
	if svc.cfg.TryGraph == nil || data == nil {
		return nil
	}
	encoded, err := model.EncodeSchema(schema)
	if err != nil {
		return err
	}
	err = svc.cfg.TryGraph(ctx, doc.Spec, encoded, data)
	var in *tidemill.InputError
	if errors.As(err, &in) {
		return &tidemill.InputError{Place: doc.Place("architecture.file"), What: in.What, Remedy: in.Remedy}
	}
	return err
}

// setGraphChecksum stores the checksum of the submitted graph file in s. It strips the directory from the file name, because
// that path is private to the submitter.
func setGraphChecksum(s *tidemill.Spec, graph string) {
	if a := &s.Architecture; a.Kind == tidemill.Graph {
		a.Graph = graph
		a.File = a.File[strings.LastIndexAny(a.File, `/\`)+1:]
	}
}
