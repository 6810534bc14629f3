package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/backtest"
	"github.com/tidemill/tidemill/internal/expr"
	"github.com/tidemill/tidemill/internal/foreign"
	"github.com/tidemill/tidemill/internal/rebuild"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/file"
	"github.com/tidemill/tidemill/internal/spec"
	"github.com/tidemill/tidemill/internal/sql"
	"github.com/tidemill/tidemill/judge"
)

// backtestInputs finds the jobs, model files and rows that the arguments of tidemill backtest name. It connects to the cluster only if
// one of them is not a file.
type backtestInputs struct {
	a         *app
	flags     *backtestFlags
	peer      peer
	streamURL string
	cluster   *cluster
	stream    source.Stream
	closers   []func()
}

func (in *backtestInputs) close() {
	for _, f := range slices.Backward(in.closers) {
		f()
	}
}

// resolve fills in the contenders and the sources of cfg.
func (in *backtestInputs) resolve(ctx context.Context, given []string, cfg *backtest.Config) error {
	rows := in.flags.rows
	if last := len(given) - 1; rows == "" && last > 0 {
		if isRows, err := in.namesRows(ctx, given[last]); err != nil {
			return err
		} else if isRows {
			given, rows = given[:last], given[last]
		}
	}
	var first, joined *backtest.Contender
	for i, name := range given {
		if slices.Contains(given[:i], name) {
			return tidemill.Invalid("%s is named twice", "name each job once; if it is the topic, name that in --rows", name)
		}
		c, err := in.contender(ctx, name)
		if err != nil {
			return err
		}
		if short := filepath.Base(name); !slices.ContainsFunc(given, func(other string) bool { return other != name && filepath.Base(other) == short }) {
			c.Name = short
		}
		if cfg.Contenders = append(cfg.Contenders, c); c.Stream == nil {
			continue
		}
		if first == nil {
			first = c
		} else if rows == "" && c.Stream.Topic != first.Stream.Topic {
			return tidemill.Invalid("%s reads topic %s, and %s reads topic %s", "name the file or topic to replay as the last argument", first.Name, first.Stream.Topic, c.Name, c.Stream.Topic)
		}
		if c.Join != nil {
			joined = c
		}
	}
	var err error
	switch label := in.flags.imports.Label; {
	case first == nil && (rows == "" || label == ""):
		return tidemill.Invalid("model files alone do not say which rows and which label to replay", "add a file or topic as the last argument, and --label COLUMN")
	case first != nil && label != "":
		return tidemill.Invalid("--label is for model files alone; here they predict the label of %s", "leave it out", first.Name)
	case joined == nil && in.flags.labels != "":
		return tidemill.Invalid("--labels is for a statement with a label join, and no JOB is one", "leave it out")
	case first != nil && first.Stream.Kafka != nil && (rows == "" || rows == first.Stream.Topic && !isFile(rows)):
		cfg.Rows, err = in.kafkaTopic(ctx, first.Draft())
	case rows == "":
		cfg.Rows, err = in.topic(ctx, first.Stream)
	default:
		cfg.Rows, err = in.source(ctx, rows, file.Format(in.flags.format))
	}
	switch {
	case err != nil || joined == nil:
	case in.flags.labels != "":
		cfg.Labels, err = in.source(ctx, in.flags.labels, "")
	default:
		if cfg.Labels, err = in.topic(ctx, &tidemill.StreamSpec{Topic: joined.Join.Labels}); err != nil {
			err = fmt.Errorf("the labels of %s (--labels names a file with them): %w", joined.Name, err)
		}
	}
	return err
}

// isFile reports whether an argument means a file: one that exists, or a name that cannot be that of a job or topic, or has a file's ending.
func isFile(name string) bool {
	if info, err := os.Stat(name); err == nil && !info.IsDir() {
		return true
	}
	_, unknown := file.FormatOf(name)
	return unknown == nil || source.CheckName("topic", name) != nil ||
		slices.Contains([]string{".yaml", ".yml", ".sql", ".onnx", ".txt", ".ubj"}, strings.ToLower(filepath.Ext(name)))
}

// isJobFile reports whether a file's name is that of a job file.
func isJobFile(name string) bool {
	return slices.Contains([]string{".yaml", ".yml", ".sql"}, strings.ToLower(filepath.Ext(name)))
}

// namesRows reports whether the last argument names the rows, and not one more JOB. Of a job and a topic with the same name, the job counts.
func (in *backtestInputs) namesRows(ctx context.Context, name string) (bool, error) {
	if !isFile(name) {
		text, err := in.jobText(ctx, name)
		if errors.Is(err, tidemill.ErrNotFound) {
			return true, nil
		}
		return sql.Fills(text), err // a pipe is named after the topic that it fills
	}
	if _, unknown := file.FormatOf(name); isJobFile(name) || unknown != nil && in.flags.format == "" {
		return false, nil
	}
	if ext := strings.ToLower(filepath.Ext(name)); ext != ".json" && ext != ".txt" && in.flags.format == "" {
		return true, nil
	}
	data, err := readModel(name) // LightGBM and XGBoost use the endings of tables
	if err == nil {
		_, err = foreign.Read(data)
	}
	return err != nil, nil
}

// jobText returns the file of a job in the cluster.
func (in *backtestInputs) jobText(ctx context.Context, job string) ([]byte, error) {
	if in.cluster == nil {
		c, err := in.peer.connect()
		if err != nil {
			return nil, err
		}
		in.cluster, in.closers = c, append(in.closers, c.close)
	}
	text, err := about(ctx, in.cluster, job, in.cluster.jobs.Spec)
	if errors.Is(err, tidemill.ErrUnavailable) {
		err = fmt.Errorf("there is no file %s, so it is looked up in the cluster: %w", job, err)
	}
	return []byte(text), err
}

// contender returns the job or model file that an argument names.
func (in *backtestInputs) contender(ctx context.Context, name string) (*backtest.Contender, error) {
	if !isFile(name) {
		return in.clusterJob(ctx, name)
	}
	if !isJobFile(name) {
		data, err := readModel(name)
		if err != nil {
			return nil, err
		}
		_, err = foreign.Read(data)
		if err == nil {
			o := in.flags.imports
			o.File = filepath.Base(name)
			return backtest.ModelFile(name, data, o), nil
		}
		if _, notYAML := spec.Parse(spec.Plain(data), name); notYAML != nil && !sql.Begins(data) {
			return nil, fmt.Errorf("%s is neither a job file nor a model file (a file of rows comes last, after a JOB): %w", name, err)
		}
	}
	text, err := readInput(in.a.in, name)
	if err != nil {
		return nil, err
	}
	text = spec.Plain(text)
	if sql.Is(name, text) && !sql.Fills(text) { // so that a malformed statement is not reported as malformed YAML
		if _, err := sql.Translate(text, name); err != nil {
			return nil, err
		}
	}
	c, err := backtest.Job(name, name, text)
	if err != nil {
		return nil, err
	}
	return c, attachFiles(c, text, name)
}

// attachFiles gives a job the graph file and the model files that its file names.
func attachFiles(c *backtest.Contender, text []byte, name string) error {
	yaml, located, err := asYAML(text, name)
	if err != nil {
		return err
	}
	doc, err := spec.Parse(yaml, name)
	if err != nil {
		return located(err)
	}
	graph, err := readGraph(doc, name)
	if err != nil {
		return located(err)
	}
	if graph != nil {
		c.Attach("", graph)
	}
	models, err := modelFiles(doc, name)
	for _, m := range models {
		c.Attach(m.name, m.data)
	}
	return located(err)
}

// clusterJob returns a job of the cluster. Its graph file and model files come from the object store.
func (in *backtestInputs) clusterJob(ctx context.Context, name string) (*backtest.Contender, error) {
	text, err := in.jobText(ctx, name)
	if err != nil {
		return nil, err
	}
	c, err := backtest.Job(name, "job "+name, text)
	if err != nil {
		return nil, err
	}
	doc, err := spec.Parse(text, "job "+name)
	if err != nil || doc.Spec.Architecture.Kind != tidemill.Graph && len(expr.Scored(doc.Spec)) == 0 {
		return c, err
	}
	stored, err := in.storedSpec(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("the files that job %s needs are found through its versions; name its job file instead: %w", name, err)
	}
	var opened rebuild.Config
	closeStore, err := in.peer.store(ctx, "", &opened)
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
		data, err := snapshot.ReadGraph(ctx, opened.Store, sum)
		if err != nil {
			return nil, err
		}
		c.Attach(file, data)
	}
	return c, nil
}

// storedSpec returns the spec of the newest version that a job has trained.
func (in *backtestInputs) storedSpec(ctx context.Context, job string) (*tidemill.Spec, error) {
	c := in.cluster
	versions, err := c.versions(ctx, job, false)
	if err != nil {
		return nil, err
	}
	for _, v := range slices.Backward(versions) {
		if v.Outside() {
			continue
		}
		e, err := judged(ctx, c, judge.VerbExplain, map[string]string{"model": job, "version": strconv.FormatInt(v.Number, 10)},
			func(ctx context.Context) (judge.Explanation, error) { return c.near.Explain(ctx, job, v.Number) })
		if err != nil || e.Spec != nil {
			return e.Spec, err
		}
	}
	return nil, fmt.Errorf("it has no version yet: %w", tidemill.ErrNotFound)
}

// source returns the rows of a file, or of a topic of the cluster.
func (in *backtestInputs) source(ctx context.Context, name string, format file.Format) (*backtest.Source, error) {
	if !isFile(name) {
		return in.topic(ctx, &tidemill.StreamSpec{Topic: name})
	}
	opts := in.flags.read
	opts.Format = format
	return backtest.File(name, opts, func(warning string) { in.a.say("%s: %s", name, warning) }), checkInputs([]string{name})
}

// kafkaTopic returns the rows of a job's topic in Kafka.
func (in *backtestInputs) kafkaTopic(ctx context.Context, job *tidemill.Spec) (*backtest.Source, error) {
	topic, hangUp, err := in.a.openKafkaTopic(ctx, &in.peer, job)
	if err != nil {
		return nil, err
	}
	in.closers = append(in.closers, hangUp)
	return backtest.Topic(ctx, topic)
}

// topic returns the rows of a topic in the cluster's stream.
func (in *backtestInputs) topic(ctx context.Context, s *tidemill.StreamSpec) (*backtest.Source, error) {
	if in.stream == nil {
		stream, hangUp, err := in.peer.openStream(ctx, in.streamURL)
		if err != nil {
			return nil, fmt.Errorf("read topic %s (to replay a file, name it as the last argument): %w", s.Topic, err)
		}
		in.stream, in.closers = stream, append(in.closers, hangUp)
	}
	topic, err := in.stream.Open(ctx, s.Topic)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, &tidemill.InputError{What: err.Error(), Remedy: "name a file or a topic with labelled rows"}
	}
	if err != nil {
		return nil, err
	}
	in.closers = append(in.closers, func() { _ = topic.Close() })
	return backtest.Topic(ctx, topic)
}
