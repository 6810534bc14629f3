package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill/internal/rules/task"
)

// completeJob returns the task's job with all inferred settings under another model name. format is --yaml or --sql.
func (c *taskCell) completeJob(format, model string) string {
	c.Helper()
	text := c.storedJob(format, c.name)
	return strings.NewReplacer("model: "+c.name, "model: "+model, "CREATE MODEL "+c.name, "CREATE MODEL "+model).Replace(text)
}

// The complete job file trains the same model as the short one.
func checkYAML(c *taskCell) {
	model := c.name + "_yaml"
	c.cluster.submit(c.T, "job.yaml", c.completeJob("--yaml", model))
	c.wantServed(c.trainedAnswers(model, c.requestsFile))
}

func checkSQL(c *taskCell) {
	model := c.name + "_sql"
	c.cluster.submit(c.T, "job.sql", c.completeJob("--sql", model))
	c.wantServed(c.trainedAnswers(model, c.requestsFile))
}

func checkLearn(c *taskCell) {
	model := c.name + "_learned"
	args := []string{"learn", c.historyFile, "--model", model, "--ignore", c.ignore, "--exit", "--no-job-file"}
	result := c.cluster.results(c.T, slices.Concat(args, c.learnFlags, c.joinFlags())...)[0]
	c.wantServed(c.awaitAnswers(c.cluster, model, c.requestsFile, result["served_version"]))
}

// A job that starts from a version, and finds no further rows, has that version's answers.
func checkWarmStart(c *taskCell) {
	model := c.name + "_warm"
	args := []string{"submit", tempTextFile(c.T, "job.yaml", c.job(model, c.name)), "--from", c.version, "--until-end"}
	if c.refuses(task.WarmStarts, args...) {
		return
	}
	c.cluster.mustRun(c.T, args...)
	c.cluster.awaitJob(c.T, model)
	c.wantServed(c.predict(model+"@1", c.requestsFile))
}

func checkRebuild(c *taskCell) {
	out := c.cluster.mustRun(c.T, "rebuild", c.version)
	c.answered++
	if !strings.Contains(out, "is identical bit for bit") {
		c.Errorf("rebuild printed %s", out)
	}
}

// A rival that reads the price takes over from a job that does not. Its answers are then served under the model's name.
func checkRival(c *taskCell) {
	if c.refuses(task.Rivals, "submit", tempTextFile(c.T, "job.yaml", c.job(c.name, c.name)), "--rival-of", c.name) {
		return
	}
	model, rival := c.name+"_weak", c.name+"_strong"
	c.produce(c.T, model, c.rows(0, historyRows))
	weak := c.job(model, model)
	switch {
	case c.task == task.OwnLoss || c.task == task.OwnTargets: // only a graph with the same loss can compete
		weak += "optimizer: {dense: frozen}\n"
	case c.graphFile != "" || c.hasRatio(): // a graph cannot do without one of its inputs, and the ratio reads the price
		weak = taskFixtures()[c.task].job(model, model)
		fallthrough
	default:
		weak = strings.Replace(weak, "ignore: [", "ignore: [price,", 1)
	}
	c.cluster.submit(c.T, "job.yaml", weak)
	c.cluster.submit(c.T, "job.yaml", c.job(rival, model), "--rival-of", model)
	c.cluster.awaitJob(c.T, model)
	c.trainedAnswers(rival, c.requestsFile)

	// Only rows that arrive after the comparison has begun count.
	const batch = 25 * shopCount
	next := historyRows
	retryUntilNil(c.T, func() error {
		contenders := jsonLines(c.T, c.cluster.mustRun(c.T, "rivals", model, "--json")) // empty until the judge has reported
		if slices.ContainsFunc(contenders, func(a rowAnswer) bool { return a["name"] == rival && a["serves"] == true }) {
			return nil
		}
		c.produce(c.T, model, c.rows(next, next+batch))
		next += batch
		return fmt.Errorf("the rival does not serve: %v", contenders)
	})

	// The replica loads the new champion, and the windows of both models catch up with the topic.
	requests := tempTextFile(c.T, "requests.csv", shopCSV(c.rows(next, next+shopCount)))
	var got, want []rowAnswer
	retryUntilNil(c.T, func() error {
		got = c.predict(model, requests)
		want = c.predict(rival, requests)
		if name := differingOutput(c.outputNames(), got, want); name != "" {
			return fmt.Errorf("the model and its rival differ in %s:\n%v\n%v", name, got, want)
		}
		return nil
	})
	c.wantSame(got, want)
}

// A model is trained in two jobs. A rollback brings back the answers of the first.
func checkRollback(c *taskCell) {
	const firstRows = historyRows * 3 / 4
	model := c.name + "_twice"
	c.produce(c.T, model, c.rows(0, firstRows))
	c.cluster.submit(c.T, "job.yaml", c.job(model, model))
	first := c.cluster.awaitJob(c.T, model)["champion"]
	firstName := fmt.Sprint(model, "@", first)
	c.produce(c.T, model, c.rows(firstRows, historyRows))
	c.cluster.submit(c.T, "job.yaml", c.storedJob("--yaml", model), "--from", firstName)
	c.wantNumber("the examples of both jobs", c.cluster.awaitJob(c.T, model)["examples"], historyRows)
	versions := c.cluster.results(c.T, "versions", model)
	last := versions[len(versions)-1]["version"]
	// The gate may want more rows before the second job serves.
	c.cluster.mustRun(c.T, "promote", fmt.Sprint(model, "@", last), "--why", "a test")
	newer := c.awaitAnswers(c.cluster, model, c.requestsFile, last)
	c.wantRight(newer)
	older := c.predict(firstName, c.requestsFile)
	if differingOutput([]string{"prediction"}, older, newer) == "" {
		c.Fatalf("both jobs give the answers %v", newer)
	}

	c.cluster.mustRun(c.T, "rollback", firstName, "--why", "a test")
	c.wantSame(c.awaitAnswers(c.cluster, model, c.requestsFile, first), older)
}
