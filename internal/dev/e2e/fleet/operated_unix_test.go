//go:build unix

package fleet

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/jobs"
)

// The jobs start at submitDay, before the first checkpoint is due. The days up to backupEnd arrive while the backup runs, and those up to operatedEnd after it.
const (
	submitDay   = historyDays - 10
	backupEnd   = historyDays + 3
	operatedEnd = backupEnd + 2
)

// Every task works on separate roles with certificates and a token. A cluster that is restored from a backup under load ends with the
// counts and the answers of the original cluster. A replica reports missing rows, and so does each reader of Kafka.
func TestAllTasksAsOperated(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it runs two clusters, and waits for a checkpoint")
	original := newOperatedCluster(t)
	original.startRoles()
	original.produceDays(0, submitDay)
	original.submitAllTasks()
	original.produceDays(submitDay, historyDays)
	original.labelChampions()
	original.checkPipeCounts("scored", scoredOrders, historyDays*ordersPerDay, 0)
	original.dropOldLogins()
	original.checkIncompleteJoinIsRefused()
	backup := original.backUpUnderLoad()
	original.finishTraining()
	want := map[string][]string{}
	for _, k := range task.BuiltIn() {
		want[k.Name] = original.checkRowsAreIndependent(k)
	}
	original.checkCommands()
	folders := original.storeFolders()
	original.checkPipesAccountForRecords()
	original.checkEndOfBurstIsJudged()
	original.checkOutageOfKafka()
	original.checkCutOffReplicaIsReported()
	original.nodes["stream"].Kill()
	killed := time.Now()
	for _, k := range []*task.Task{task.Classify, task.Recommend} {
		original.awaitStaleAnswers(k.Name, operatedEnd)
	}
	if took := time.Since(killed); took > 15*time.Second { // the mark must follow the lost connection, and not the timeout of a read
		t.Errorf("the answers were marked only %v after the stream had died", took)
	}
	for _, m := range original.nodes {
		m.Kill()
	}

	restored := newOperatedCluster(t)
	_, err := restored.bin.Run(t.Context(), "restore", backup, "--data-dir", restored.dataDir("stream"))
	restored.must(err)
	if got := restored.storeFolders(); !slices.Equal(got, folders) {
		t.Fatalf("the restored store has the folders %v, and the original one %v", got, folders)
	}
	restored.startRoles()
	restored.finishTraining()
	for _, k := range task.BuiltIn() {
		if got := restored.checkRowsAreIndependent(k); !slices.Equal(got, want[k.Name]) {
			t.Errorf("after the restore, model %s answers\n%v\nand the original cluster answered\n%v", k.Name, got, want[k.Name])
		}
	}
	restored.checkLostRowsAreReported()
}

// submitAllTasks starts the jobs.
func (c *operatedCluster) submitAllTasks() {
	for _, k := range task.BuiltIn() {
		job, ok := operatedJobs[k]
		if !ok {
			c.t.Fatalf("operatedJobs lacks the task %s", k.Name)
		}
		const form = "CREATE MODEL %s WITH (%s, shards = 4, train.snapshot.every = '1s') AS SELECT %s"
		c.command("submit", writeText(c.t, "job.sql", fmt.Sprintf(form, k.Name, job.options, job.query)))
	}
}

// labelChampions gives one version of each model the label "early".
func (c *operatedCluster) labelChampions() {
	for k, job := range operatedJobs {
		st := c.wait(k.Name, "--examples", fmt.Sprint(job.rowsPerDay*historyDays), "--champion", "1")
		c.command("label", fmt.Sprint(k.Name, "@", st.Champion), "early")
	}
}

// dropOldLogins waits until most of the second stream exists only in checkpoints.
func (c *operatedCluster) dropOldLogins() {
	c.command("topic", "logins", "--keep", "100KiB")
	c.eventually(func() error {
		var logins struct{ First tidemill.Cut }
		c.must(c.runJSON(&logins, c.asAdmin("topic", "logins")...))
		if dropped := logins.First.Rows(); dropped < (historyDays-10)*loginsPerDay {
			return fmt.Errorf("the stream has dropped only %d logins", dropped)
		}
		return nil
	})
}

// backUpUnderLoad returns the directory of a backup. The backup is held up after it has copied the records, while several days are
// produced and trained, as if it took minutes.
func (c *operatedCluster) backUpUnderLoad() string {
	dir := filepath.Join(c.dir, "backup")
	backup := c.bin.Start(c.t, "backup", c.asAdmin("backup", dir)...)
	proctest.Until(c.t, waitTimeout, "the first file of the backup", func() bool {
		_, err := os.Stat(filepath.Join(dir, "store"))
		return err == nil
	})
	c.must(syscall.Kill(backup.PID(), syscall.SIGSTOP))
	for day := historyDays; day < backupEnd; day++ {
		c.produceDays(day, day+1)
		c.trained(task.Forecast.Name, (day+1)*operatedUsers)
	}
	c.must(syscall.Kill(backup.PID(), syscall.SIGCONT))
	<-backup.Done()
	c.must(backup.Err())
	return dir
}

// storeFolders returns the kinds of state in the object store.
func (c *operatedCluster) storeFolders() (names []string) {
	entries, err := os.ReadDir(filepath.Join(c.dataDir("stream"), "store"))
	c.must(err)
	for _, e := range entries {
		if e.IsDir() && !strings.HasPrefix(e.Name(), ".") {
			names = append(names, e.Name())
		}
	}
	return names
}

// finishTraining produces the remaining days. Each job must train on each row once, and the replica must have read all rows.
func (c *operatedCluster) finishTraining() {
	for day := historyDays; day < operatedEnd; day++ {
		c.produceDays(day, day+1)
	}
	for k, job := range operatedJobs {
		rows := int64(job.rowsPerDay * operatedEnd)
		c.eventually(func() error {
			st, err := c.job(k.Name)
			if err == nil && (st.Examples != rows || st.SnapshotExamples != rows || slices.ContainsFunc(st.Problems, isMissingRows)) {
				err = fmt.Errorf("job %s has trained %d of %d rows, and has the problems %v", k.Name, st.Examples, rows, st.Problems)
			}
			return err
		})
		if job.joins() {
			c.eventually(func() error { return c.checkComputedInputs(k.Name) })
		}
	}
}

func isMissingRows(p jobs.Problem) bool { return p.Kind == jobs.ProblemMissingRows }

// checkComputedInputs checks the inputs that the replica computes from the topics. The request's second row supplies explicit values.
func (c *operatedCluster) checkComputedInputs(model string) error {
	text, _, err := c.askReplica("/v2/models/"+model+"/infer", `{"inputs": [
		{"name": "ts", "datatype": "BYTES", "shape": [1], "data": ["`+operatedTime(operatedEnd, 0)+`"]},
		{"name": "user", "datatype": "BYTES", "shape": [1], "data": ["u3"]},
		{"name": "amount", "datatype": "FP64", "shape": [1], "data": [5]},
		{"name": "orders", "datatype": "INT64", "shape": [2], "data": [null, 7]},
		{"name": "u.tier", "datatype": "BYTES", "shape": [2], "data": [null, "own"]},
		{"name": "failed", "datatype": "INT64", "shape": [2], "data": [null, 9]}
	], "outputs": [{"name": "orders"}, {"name": "u.tier"}, {"name": "failed"}]}`)
	if err != nil {
		return err
	}
	var answer struct{ Outputs []struct{ Data []any } }
	c.must(json.Unmarshal([]byte(text), &answer))
	want := fmt.Sprintf("[{[%d 7]} {[%s own]} {[%d 9]}]", operatedEnd*ordersPerDay/operatedUsers+1, tierOn(operatedEnd-1, 3), 30*failedLoginsPerDay)
	if got := fmt.Sprint(answer.Outputs); got != want {
		return fmt.Errorf("model %s gets the inputs %s, want %s", model, got, want)
	}
	return nil
}

// requestRow returns a row for any of the models. more holds further members.
func requestRow(user int, more string) string {
	return fmt.Sprintf(`{"ts":%q,"user":"u%d","amount":40.5%s}`, operatedTime(operatedEnd, 0), user, more)
}

// checkRowsAreIndependent returns a model's answers for some rows, of which several send inputs that the replica could compute. Each
// row must get the same answer alone.
func (c *operatedCluster) checkRowsAreIndependent(k *task.Task) []string {
	rows := []string{requestRow(1, ""), requestRow(2, ""), requestRow(99, "")}
	switch {
	case operatedJobs[k].joins():
		rows = append(rows, requestRow(3, `,"u.tier":"gold"`), requestRow(4, `,"orders":3`), requestRow(5, `,"failed":0,"u.tier":null`))
	case task.Recommend == k:
		rows = append(rows, `{"history":["i4"]}`, requestRow(3, `,"history":[]`), requestRow(4, `,"(top)":1,"history":null`))
	}
	var together []string
	c.eventually(func() (err error) {
		var stale bool
		if together, stale, err = c.predict(k.Name, rows...); stale {
			return fmt.Errorf("the answers of model %s are stale", k.Name)
		}
		return err
	})
	for i, row := range rows {
		alone, _, err := c.predict(k.Name, row)
		c.must(err)
		if alone[0] != together[i] {
			c.t.Errorf("model %s answers %s with\n%s alone, and with\n%s beside other rows", k.Name, row, alone[0], together[i])
		}
	}
	return together
}

// awaitStaleAnswers waits until the replica marks a model's answers, and reports the model in its metrics. The events end before day.
func (c *operatedCluster) awaitStaleAnswers(model string, day int) {
	row := fmt.Sprintf(`{"ts":%q,"user":"u1","amount":40.5}`, operatedTime(day, 0))
	c.eventually(func() error {
		_, stale, err := c.predict(model, row)
		if err != nil || !stale {
			return fmt.Errorf("the answer of model %s is not marked as stale: %v", model, err)
		}
		metrics, _, err := c.askReplica("/metrics", "")
		if want := `tidemill_serving_missing_rows{model="` + model + `"} 1`; !strings.Contains(metrics, want) {
			return fmt.Errorf("the metrics lack %s: %v", want, err)
		}
		return nil
	})
}

// checkLostRowsAreReported deletes the only copies of the old logins and of some new orders, and restarts the roles that had read them.
func (c *operatedCluster) checkLostRowsAreReported() {
	c.command("job", task.Recommend.Name, "finish")
	c.finished(task.Recommend.Name)
	c.produceDays(operatedEnd, operatedEnd+1)
	c.produceDays(operatedEnd+1, operatedEnd+2)
	c.purge("orders")
	c.must(os.RemoveAll(filepath.Join(c.dataDir("stream"), "store", "tables")))
	for _, role := range []string{"serving", "trainer"} {
		c.nodes[role].stop()
		c.start(role, role)
	}
	c.awaitStaleAnswers(task.Classify.Name, operatedEnd+2)
	c.awaitStaleAnswers(task.Recommend.Name, operatedEnd+2)
	for _, command := range [][]string{{"job", task.Classify.Name}, {"doctor"}} {
		c.eventually(func() error {
			out, _ := c.bin.Run(c.t.Context(), c.asAdmin(append(command, "--json")...)...) // doctor may exit with 1
			for _, want := range []string{"are stale: topic logins has lost", "are incomplete: topic logins has lost"} {
				if !strings.Contains(string(out), want) {
					return fmt.Errorf("%v does not print %q:\n%s", command, want, out)
				}
			}
			return nil
		})
	}

	backup := filepath.Join(c.dir, "backup")
	c.command("backup", backup)
	out, err := c.bin.Run(c.t.Context(), "restore", backup, "--data-dir", c.dataDir("again"), "--json")
	if want := "model classify joins topic logins, and the backup has neither"; err != nil || !strings.Contains(string(out), want) {
		c.t.Errorf("the restore of a backup without checkpoints prints %s: %v", out, err)
	}
}
