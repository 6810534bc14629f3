package control

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/model/upload"
	"github.com/tidemill/tidemill/jobs"
)

// Accept validates a whole submission against its topic and starts the job; see SubmitFrom.
func (svc *Service) Accept(ctx context.Context, s *jobs.Submission) (jobs.SubmitStatus, error) {
	if err := svc.awaitUpgrade(ctx); err != nil {
		return jobs.SubmitStatus{}, err
	}
	if err := upload.CheckJobFileSize(s.YAML); err != nil {
		return jobs.SubmitStatus{}, err
	}
	if sql.IsInsert(s.YAML) {
		if s.RivalOf != "" {
			return jobs.SubmitStatus{}, tidemill.Invalid("a statement that fills a topic cannot be a rival", "leave --rival-of out")
		}
		return svc.submitPipe(ctx, s)
	}
	doc, rows, located, err := parseWithOverrides(s)
	if err != nil {
		return jobs.SubmitStatus{}, err
	}
	var st jobs.SubmitStatus
	switch {
	case rows == nil:
		st, err = svc.submit(ctx, doc, s)
	case s.RivalOf != "":
		st, err = svc.submitRivalOnJoinedTopic(ctx, s, doc, rows)
	default:
		return svc.submitWithRowsPipe(ctx, s, doc, rows, located)
	}
	return st, located(err)
}

// parseWithOverrides parses the job file with parseJobFile, and applies the submission's flags and files. Each call returns a new
// document.
func parseWithOverrides(s *jobs.Submission) (doc *spec.Document, rows *sql.Rows, located func(error) error, err error) {
	if doc, rows, located, err = parseJobFile(s.YAML, s.File); err != nil {
		return nil, nil, nil, err
	}
	doc.Change(func(d *tidemill.Spec) {
		d.Train.UntilEnd = d.Train.UntilEnd || s.UntilEnd
		setGraphChecksum(d, s.Graph)
		setModelFileChecksums(d, s.Files)
	})
	return doc, rows, located, nil
}

// NeedsOf returns the graph file and model files that a job file refers to.
func NeedsOf(yaml []byte, file string) (Needs, error) {
	if err := upload.CheckJobFileSize(yaml); err != nil {
		return Needs{}, err
	}
	if sql.IsInsert(yaml) {
		return Needs{}, nil
	}
	doc, _, _, err := parseJobFile(yaml, file)
	if err != nil {
		return Needs{}, err
	}
	return Needs{Graph: doc.Spec.Architecture.File, Files: expr.ReferencedModelFiles(doc.Spec)}, nil
}

// Spec returns a job's file with every inferred choice and default written out. For a pipe it returns the SQL
// statement.
func (svc *Service) Spec(ctx context.Context, job string) (string, error) {
	if p, err := svc.pipeStatus(ctx, job); err == nil {
		return p.SQL + "\n", nil
	}
	a, err := svc.readJobRecord(ctx, job)
	if err != nil {
		return "", err
	}
	if a.Spec.Stream, err = svc.streamBeforeZeroRows(ctx, &a.Spec); err != nil {
		return "", err
	}
	a.Spec.Joins = joinsKey(&a.Spec)
	text, err := svc.specYAML(ctx, &a.Spec)
	return string(text), err
}

// parseJobFile parses a job given as YAML or as an SQL statement. The returned function located maps an error's
// position in the YAML generated from SQL back to the submitted text; the caller applies it to later errors.
//
// rows describes the job's pipe if it joins labels or tables. Otherwise it is nil.
func parseJobFile(text []byte, file string) (doc *spec.Document, rows *sql.Rows, located func(error) error, err error) {
	located = func(err error) error { return err }
	isStatement := sql.LooksLikeStatement(text) // check the content, not the file name, because a client may have translated the SQL already
	if isStatement {
		t, err := sql.Translate(text, file)
		if err != nil {
			return nil, nil, nil, err
		}
		text, rows, located = t.YAML, t.Rows(), t.RemapErrorPositions
	}
	if doc, err = spec.Parse(text, file); err == nil {
		doc.IsStatement = isStatement
	}
	return doc, rows, located, located(err)
}
