package backtestinput

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/model/exported"
	"github.com/tidemill/tidemill/internal/model/modelkind"
	"github.com/tidemill/tidemill/internal/node/backtest"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// fetchJobFile fetches the job file of a job that runs or ran in the cluster.
func (in *resolver) fetchJobFile(ctx context.Context, job string) ([]byte, error) {
	if in.cluster == nil {
		c, err := in.Target.Connect()
		if err != nil {
			return nil, err
		}
		in.cluster, in.closers = c, append(in.closers, c.Close)
	}
	text, err := connect.CallJobService(ctx, in.cluster, job, in.cluster.Jobs.Spec)
	if errors.Is(err, tidemill.ErrUnavailable) {
		err = fmt.Errorf("there is no file %s, so it is looked up in the cluster: %w", job, err)
	}
	return []byte(text), err
}

// contender returns the job or model file that an argument names.
func (in *resolver) contender(ctx context.Context, name string) (*backtest.Contender, error) {
	if !input.IsFileArgument(name) {
		return in.contenderFromClusterJob(ctx, name)
	}
	if !isJobFile(name) {
		data, err := input.ReadForeignModel(name)
		if err != nil {
			return nil, err
		}
		err = modelkind.CheckReadableModel(data)
		if err == nil {
			if err := in.rememberExport(ctx, data); err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			o := in.Import
			o.File = filepath.Base(name)
			return backtest.ContenderFromModelFile(name, data, o), nil
		}
		if _, notYAML := spec.Parse(spec.ToUTF8(data), name); notYAML != nil && !sql.LooksLikeStatement(data) {
			return nil, fmt.Errorf("%s is neither a job file nor a model file (a file of rows comes last, after a JOB): %w", name, err)
		}
	}
	text, err := input.ReadJob(in.Stdin, name)
	if err != nil {
		return nil, err
	}
	text = spec.ToUTF8(text)
	if sql.Is(name, text) && !sql.IsInsert(text) { // report a malformed statement as a SQL error, not as a YAML error
		if _, err := sql.Translate(text, name); err != nil {
			return nil, err
		}
	}
	c, err := backtest.ContenderFromJob(name, name, text)
	if err != nil {
		return nil, err
	}
	return c, attachGraphAndModelFiles(c, text, name)
}

// rememberExport sets in.exportedJob if data is an exported model, and in.joinedExport if that has joins.
func (in *resolver) rememberExport(ctx context.Context, data []byte) error {
	if modelkind.Of(data) != modelkind.Exported {
		return nil
	}
	f, err := exported.Decode(ctx, data)
	if err != nil {
		return err
	}
	defer f.Close()
	in.exportedJob = &f.Spec
	in.Read.AddExisting(f.Schema)
	if len(f.Spec.Stream.Lookups) > 0 {
		in.joinedExport = f
	}
	return nil
}

// attachGraphAndModelFiles reads the graph file and the model files that a job file refers to, and attaches them to c.
func attachGraphAndModelFiles(c *backtest.Contender, text []byte, name string) error {
	yaml, located, err := jobfile.TranslateToYAMLIfSQL(text, name)
	if err != nil {
		return err
	}
	doc, err := spec.Parse(yaml, name)
	if err != nil {
		return located(err)
	}
	graph, err := jobfile.ReadGraph(doc, name)
	if err != nil {
		return located(err)
	}
	if graph != nil {
		c.AttachModelFile("", graph)
	}
	models, err := jobfile.ReadReferencedModelFiles(doc, name)
	for _, m := range models {
		c.AttachModelFile(m.Name, m.Data)
	}
	return located(err)
}

// contenderFromClusterJob returns a job of the cluster. Its graph file and model files come from the object store.
func (in *resolver) contenderFromClusterJob(ctx context.Context, name string) (*backtest.Contender, error) {
	text, err := in.fetchJobFile(ctx, name)
	if err != nil {
		return nil, err
	}
	c, err := backtest.ContenderFromJob(name, "job "+name, text)
	if err != nil {
		return nil, err
	}
	if c.Stream.Kafka == nil {
		if topic, _, err := in.streamTopicSource(ctx, c.Stream.Topic, tidemill.Spec{}); err == nil { // without the topic, a file's types are inferred
			in.Read.AddExisting(topic.Schema)
		}
	}
	doc, err := spec.Parse(text, "job "+name)
	if err != nil || doc.Spec.Architecture.Kind != tidemill.Graph && len(expr.ReferencedModelFiles(doc.Spec)) == 0 {
		return c, err
	}
	stored, err := in.newestVersionSpec(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("the files that job %s needs are found through its versions; name its job file instead: %w", name, err)
	}
	store, closeStore, err := in.Target.OpenStore(ctx, "")
	if err != nil {
		return nil, err
	}
	defer closeStore()
	sums := map[string]string{"": stored.Architecture.Graph}
	for file, sum := range stored.Files {
		sums[file] = sum
	}
	for file, sum := range sums {
		if sum == "" {
			continue
		}
		data, err := snapshot.ReadGraphFile(ctx, store, sum)
		if err != nil {
			return nil, err
		}
		c.AttachModelFile(file, data)
	}
	return c, nil
}

// newestVersionSpec returns the spec of the newest version that a job has trained.
func (in *resolver) newestVersionSpec(ctx context.Context, job string) (*tidemill.Spec, error) {
	c := in.cluster
	versions, err := c.Versions(ctx, job, false)
	if err != nil {
		return nil, err
	}
	for _, v := range slices.Backward(versions) {
		if v.Outside() {
			continue
		}
		e, err := c.Explain(ctx, job, v.Number)
		if err != nil || e.Spec != nil {
			return e.Spec, err
		}
	}
	return nil, fmt.Errorf("it has no version yet: %w", tidemill.ErrNotFound)
}
