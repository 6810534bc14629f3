package main

import (
	"fmt"
	"math"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// A taskModel is the trained model of one task. All cells of the task share it, so none may append to its topic or
// change the version that serves.
type taskModel struct {
	*taskFixture
	task    *task.Task
	cluster *taskCluster
	name    string // of the job, the model and the topic

	historyFile  string // the rows of the topic
	requestsFile string // the requests, with their labels
	replayFile   string // the history, followed by the requests without labels
	shopsFile    string // the joined table; "" if the model has none
	graphFile    string // the path of the Keras model; "" for a built-in model

	spec *tidemill.Spec // the complete job

	version string      // the version that serves, as MODEL@V
	served  []rowAnswer // its answers to the requests
}

func submitTaskModel(t *testing.T, cluster *taskCluster, tk *task.Task, joined bool) *taskModel {
	t.Helper()
	m := &taskModel{taskFixture: taskFixtures()[tk], task: tk, cluster: cluster, name: tk.Name}
	if m.taskFixture == nil {
		t.Fatalf("task %s has no fixture", tk.Name)
	}
	if joined {
		m.joinShops(t)
	}
	return m.submit(t)
}

// submit produces the model's rows and starts its job. It returns m.
func (m *taskModel) submit(t *testing.T) *taskModel {
	t.Helper()
	m.historyFile = tempTextFile(t, "history.csv", shopCSV(m.rows(0, historyRows)))
	m.requestsFile = tempTextFile(t, "requests.csv", shopCSV(m.requests()))
	m.replayFile = tempTextFile(t, "replay.csv", shopCSV(m.replayRows()))
	m.produce(t, m.name, m.rows(0, historyRows))
	m.cluster.submit(t, "job.yaml", m.job(m.name, m.name))
	return m
}

func (m *taskModel) replayRows() []shopRow {
	requests := m.requests()
	for i := range requests {
		requests[i].label = math.NaN()
	}
	return append(m.rows(0, historyRows), requests...)
}

// recordAnswers waits until the model is trained, and records what it serves. The answers must fit the fixture's labels.
func (m *taskModel) recordAnswers(t *testing.T) {
	t.Helper()
	c := &taskCell{T: t, taskModel: m}
	m.spec = c.parseJob(m.cluster.mustRun(t, "job", m.name, "--yaml"))
	if m.task == task.OwnLoss { // a job file lacks what a submit adds
		m.spec.Architecture.GraphLoss = &tidemill.GraphLoss{}
	}
	m.served = c.trainedAnswers(m.name, m.requestsFile)
	m.version = fmt.Sprint(m.name, "@", m.served[0]["version"])
	c.wantRight(m.served)
}

// A taskCell is the test of one task at one entrance.
type taskCell struct {
	*testing.T
	*taskModel
	answered, refused int // the numbers of results and of refusals that were checked
}

func (c *taskCell) parseJob(yaml string) *tidemill.Spec {
	c.Helper()
	doc, err := spec.Parse([]byte(yaml), "job.yaml")
	if err != nil {
		c.Fatal(err)
	}
	return doc.Spec
}

// predictArgs returns the command line that asks a model for all outputs of the task.
func (c *taskCell) predictArgs(model, file string) []string {
	args := []string{"predict", model, "--file", file, "--json"}
	if c.task.Has(task.Quantiles) {
		args = append(args, "--quantiles", quantileLevels)
	}
	if c.task.Has(task.Horizon) {
		args = append(args, "--stale")
	}
	return args
}

func (c *taskCell) predict(model, file string, flags ...string) []rowAnswer {
	c.Helper()
	return c.cluster.results(c.T, append(c.predictArgs(model, file), flags...)...)
}

// awaitAnswers waits until the given version serves on a cluster, and returns its answers.
func (c *taskCell) awaitAnswers(cluster *taskCluster, model, file string, version any) (served []rowAnswer) {
	c.Helper()
	retryUntilNil(c.T, func() error {
		out, err := cluster.run(c.T, c.predictArgs(model, file)...)
		if err != nil {
			return err
		}
		served = jsonLines(c.T, out)
		if served[0]["version"] != version {
			return fmt.Errorf("version %v of %s serves, want %v", served[0]["version"], model, version)
		}
		return nil
	})
	return served
}

// trainedAnswers waits until a job has finished, and returns the answers of its champion.
func (c *taskCell) trainedAnswers(model, file string) []rowAnswer {
	c.Helper()
	status := c.cluster.awaitJob(c.T, model)
	if !(jsonNumber(status["champion"]) > 0) {
		c.Fatalf("no version of %s serves: %v", model, status)
	}
	return c.awaitAnswers(c.cluster, model, file, status["champion"])
}

// wantSame checks that two lists of answers agree in every output of the task, bit for bit.
func (c *taskCell) wantSame(got, want []rowAnswer) {
	c.Helper()
	c.answered++
	if name := differingOutput(c.outputNames(), got, want); name != "" {
		c.Errorf("the answers differ in %s:\n got %v\nwant %v", name, got, want)
	}
}

// wantServed checks that the last answers are those that the task's model serves for the requests.
func (c *taskCell) wantServed(got []rowAnswer) {
	c.Helper()
	c.wantSame(lastAnswers(got), c.served)
}

// wantReplayed checks the answers of a replay of replayFile. A replay of anomalies counts each row before it scores the next, so
// only the first request gets the served answer. Every row must have the score that it has in a job that trains on the file.
func (c *taskCell) wantReplayed(got []rowAnswer) {
	c.Helper()
	if c.task != task.Anomalies {
		c.wantServed(got)
		return
	}
	c.wantSame(lastAnswers(got)[:1], c.served[:1])
	name := c.name + "_whole_" + path.Base(c.Name())
	c.produce(c.T, name, c.replayRows())
	c.cluster.submit(c.T, "job.yaml", c.job(name, name))
	c.cluster.awaitJob(c.T, name)
	c.wantSame(got, c.scoreTopic(name, name, ""))
}

// lastAnswers returns the answers to the requests, which follow those to the history.
func lastAnswers(all []rowAnswer) []rowAnswer { return all[max(0, len(all)-shopCount):] }

// wantRight checks answers to the requests against the fixture's labels.
func (c *taskCell) wantRight(got []rowAnswer) {
	c.Helper()
	c.answered++
	for i, r := range c.requests() {
		if !c.isRight(r, i == shopCount-1, got[i]) {
			c.Errorf("%s: the answer for %+v is %v", c.task.Name, r, got[i])
		}
	}
}

// wantNumber checks a JSON number, up to the rounding of 32-bit arithmetic.
func (c *taskCell) wantNumber(what string, got any, want float64) {
	c.Helper()
	c.answered++
	if !(math.Abs(jsonNumber(got)-want) <= 1e-4*max(1, math.Abs(want))) {
		c.Errorf("%s is %v, want %v", what, got, want)
	}
}

// anySubject stands for the subject of a refusal, which each entrance words itself.
const anySubject = "SUBJECT"

// wantRefusal checks that err has the text that follows the subject in a refusal of the table.
func (c *taskCell) wantRefusal(err, refusal error) {
	c.Helper()
	c.refused++
	_, want, _ := strings.Cut(errtext.StripErrorKinds(refusal.Error()), anySubject)
	// The program writes a command in its advice with its own name and data directory.
	got := strings.NewReplacer(programName(os.Args[0])+" ", "tidemill ", " --data-dir "+c.cluster.dataDir, "").Replace(fmt.Sprint(err))
	if want == "" || !strings.Contains(strings.Join(strings.Fields(got), " "), want) {
		c.Errorf("the error is %q, want the refusal %q", got, want)
	}
}

// refuses reports whether the task lacks a capability. If so, it checks that the command fails with the table's refusal.
func (c *taskCell) refuses(needed task.Capability, args ...string) bool {
	c.Helper()
	refusal := c.task.Check(needed, anySubject)
	if refusal == nil {
		return false
	}
	_, err := c.cluster.run(c.T, args...)
	c.wantRefusal(err, refusal)
	return true
}

// absentOutputs returns the table's refusals of the outputs that only other tasks have, by name.
func (c *taskCell) absentOutputs() map[string]error {
	refusals := map[string]error{}
	if err := c.task.Check(task.Quantiles, anySubject); err != nil {
		refusals[highQuantile] = err
	}
	anyModel := *c.spec
	anyModel.Model = anySubject
	for _, other := range taskFixtures() {
		for _, f := range task.UsualOutputs(c.parseJob(other.job("other", "other"))) {
			if !slices.Contains(c.outputNames(), f.Name) {
				_, refusals[f.Name] = task.Output(&anyModel, f.Name)
			}
		}
	}
	return refusals
}
