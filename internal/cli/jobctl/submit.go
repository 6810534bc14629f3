package jobctl

import (
	"context"
	"io"
	"path/filepath"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/jobs"
)

// SubmitOptions describes a job or a pipe to submit.
type SubmitOptions struct {
	// File is the path of a job file in YAML or SQL, or "-" for Stdin. If it is empty, Job describes the job.
	File  string
	Stdin io.Reader
	Job   jobfile.JobFromFlags

	UntilEnd bool      // whether the job finishes at the current end of the stream
	From     jobs.From // source of a warm start; zero for none
	RivalOf  string    // model that the job competes with; empty for none
}

// Submission is a job that has passed the checks that need no cluster, together with the files that it names.
type Submission struct {
	Pipe bool            // whether the job is a pipe
	Job  jobs.Submission // the request that Send completes and sends

	graph     []byte
	graphName string
	models    []jobfile.Model
	// located translates the positions in an error from the submitted YAML to the user's SQL statement.
	located func(error) error
}

// PrepareSubmission reads and checks a job. Its errors name the job file as the user typed it.
func PrepareSubmission(o SubmitOptions) (*Submission, error) {
	text, file, err := readJob(&o)
	if err != nil {
		return nil, err
	}
	s := &Submission{Job: jobs.Submission{YAML: text, File: filepath.Base(file), UntilEnd: o.UntilEnd}, located: func(err error) error { return err }}
	if s.Pipe = sql.Is(file, text) && sql.IsInsert(text); s.Pipe {
		if o.RivalOf != "" {
			return nil, tidemill.Invalid("--rival-of cannot be used with a statement that fills a topic", "leave it out: a pipe has no model")
		}
		if o.From.Name != "" {
			return nil, tidemill.Invalid("--from cannot be used with a statement that fills a topic", "leave it out: a pipe that is submitted again continues where it ended")
		}
		_, err := sql.TranslatePipe(text, file)
		return s, err
	}
	s.Job.From, s.Job.RivalOf = o.From, o.RivalOf
	yaml, located, err := jobfile.TranslateToYAMLIfSQL(text, file)
	if err != nil {
		return nil, err
	}
	doc, err := spec.Parse(yaml, file)
	if err != nil {
		return nil, located(err)
	}
	if s.graph, err = jobfile.ReadGraph(doc, file); err != nil {
		return nil, located(err)
	}
	if s.models, err = jobfile.ReadReferencedModelFiles(doc, file); err != nil {
		return nil, located(err)
	}
	s.graphName = doc.Spec.Architecture.File
	// A statement is sent as SQL, because the node derives the pipe of its joins, and finds its integer ids.
	if !sql.LooksLikeStatement(text) {
		s.Job.YAML, s.located = yaml, located
	}
	return s, nil
}

// Send uploads the job's files and starts the job.
func (s *Submission) Send(ctx context.Context, c *connect.Cluster) (st jobs.SubmitStatus, err error) {
	defer func() { err = s.located(err) }()
	if s.graph != nil {
		s.Job.Graph, err = connect.CallWithRetry(ctx, c, func(ctx context.Context) (string, error) { return c.Jobs.Upload(ctx, s.graph, s.graphName) })
		if err != nil {
			return st, err
		}
	}
	if !s.Pipe {
		if s.Job.Files, err = UploadModels(ctx, c, s.models); err != nil {
			return st, err
		}
	}
	return c.Submit(ctx, &s.Job)
}

// readJob returns the text of the job, from its file or from o.Job, and the name to use for it in errors.
func readJob(o *SubmitOptions) ([]byte, string, error) {
	j := &o.Job
	switch {
	case o.File != "" && j.AnyFlagSet():
		return nil, "", tidemill.Invalid("a job file cannot be combined with flags that describe a job", "move these settings into "+o.File+", or leave the file out")
	case o.File != "":
		data, err := input.ReadJob(o.Stdin, o.File)
		return spec.ToUTF8(data), o.File, err
	case j.Topic == "" && j.LacksLabel():
		return nil, "", tidemill.Invalid("no job is named", "give a file JOB.yaml, or --topic TOPIC --label COLUMN")
	case j.Topic == "" || j.LacksLabel():
		return nil, "", tidemill.Invalid("a job needs a topic and a label", "give --topic with one of --label, --anomalies and --recommend")
	}
	if err := j.Check(); err != nil {
		return nil, "", err
	}
	if j.Model == "" {
		j.Model = jobfile.Name(j.Topic)
	}
	return j.YAML(), connect.GeneratedJob, nil
}

// UploadModels stores model files in the cluster, and returns their checksums by name.
func UploadModels(ctx context.Context, c *connect.Cluster, files []jobfile.Model) (map[string]string, error) {
	sums := map[string]string{}
	for _, f := range files {
		sum, err := connect.CallWithRetry(ctx, c, func(ctx context.Context) (string, error) { return c.Jobs.Upload(ctx, f.Data, f.Name) })
		if err != nil {
			return nil, err
		}
		sums[f.Name] = sum
	}
	return sums, nil
}
