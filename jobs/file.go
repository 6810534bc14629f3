package jobs

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/expr"
	"github.com/tidemill/tidemill/internal/spec"
	"github.com/tidemill/tidemill/internal/sql"
	"github.com/tidemill/tidemill/internal/upload"
)

// Submission is a job's file as somebody hands it in.
type Submission struct {
	YAML []byte // or a statement in SQL
	File string // its name, for errors
	// UntilEnd has the job finish at the end of the stream as it is now.
	UntilEnd bool
	From     From
	Graph    string // SHA-256 of the graph file that was sent before
	// Files are those that columns compute with, sent before too: the SHA-256 of each by its name in the job.
	Files map[string]string
	// RivalOf names the model that the job competes with; "": none.
	RivalOf string
}

// Accept checks a submission whole, against its topic, and starts the job; see SubmitFrom.
func (svc *Service) Accept(ctx context.Context, s *Submission) (SubmitStatus, error) {
	if err := upload.CheckJobFile(s.YAML); err != nil {
		return SubmitStatus{}, err
	}
	if sql.Fills(s.YAML) {
		if s.RivalOf != "" {
			return SubmitStatus{}, tidemill.Invalid("a statement that fills a topic cannot be a rival", "leave --rival-of out")
		}
		return svc.submitPipe(ctx, s)
	}
	doc, rows, located, err := s.document()
	if err != nil {
		return SubmitStatus{}, err
	}
	var st SubmitStatus
	switch {
	case rows == nil:
		st, err = svc.submit(ctx, doc, s.From, s.RivalOf)
	case s.RivalOf != "":
		st, err = svc.submitLateRival(ctx, s, doc, rows)
	default:
		return svc.submitLate(ctx, s, doc, rows, located)
	}
	return st, located(err)
}

// document is written with the submission's flags and files applied. Each call returns a new document.
func (s *Submission) document() (doc *spec.Document, rows *sql.Rows, located func(error) error, err error) {
	if doc, rows, located, err = written(s.YAML, s.File); err != nil {
		return nil, nil, nil, err
	}
	doc.Change(func(d *tidemill.Spec) {
		d.Train.UntilEnd = d.Train.UntilEnd || s.UntilEnd
		named(d, s.Graph)
		namedFiles(d, s.Files)
	})
	return doc, rows, located, nil
}

// NeedsOf returns the files that a job's file needs beside itself.
func NeedsOf(yaml []byte, file string) (Needs, error) {
	if err := upload.CheckJobFile(yaml); err != nil {
		return Needs{}, err
	}
	if sql.Fills(yaml) {
		return Needs{}, nil
	}
	doc, _, _, err := written(yaml, file)
	if err != nil {
		return Needs{}, err
	}
	return Needs{Graph: doc.Spec.Architecture.File, Files: expr.Scored(doc.Spec)}, nil
}

// Spec returns a job's file with every choice and default written out; of a pipe its statement.
func (svc *Service) Spec(ctx context.Context, job string) (string, error) {
	if p, err := svc.pipe(ctx, job); err == nil {
		return p.SQL + "\n", nil
	}
	a, err := svc.record(ctx, job)
	if err != nil {
		return "", err
	}
	text, err := svc.fileOf(ctx, &a.Spec)
	return string(text), err
}

// written reads the job that a command brings, as YAML or as a statement in SQL. Errors that name places in it are to pass through
// located: it gives them those of the text that was sent.
//
// rows are what the job learns from where its labels come later, and nil elsewhere.
func written(text []byte, file string) (doc *spec.Document, rows *sql.Rows, located func(error) error, err error) {
	located = func(err error) error { return err }
	if sql.Begins(text) { // whatever the file's name: a client may have translated it
		t, err := sql.Translate(text, file)
		if err != nil {
			return nil, nil, nil, err
		}
		text, rows, located = t.YAML, t.Rows(), t.Located
	}
	doc, err = spec.Parse(text, file)
	return doc, rows, located, located(err)
}
