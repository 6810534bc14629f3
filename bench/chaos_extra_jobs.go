package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// This file defines the jobs of other kinds that Chaos runs alongside its main job, which counts rows. Faults must not
// make any of them fail, and each must have processed exactly the rows of the topic at the end.

// extraChaosJob is an additional job on the counting job's topic.
type extraChaosJob struct {
	name      string
	file      string // name of the file that is submitted; name.sql by default
	statement string
	flags     []string // extra flags for tidemill submit
}

const (
	copiedTopic = "copied" // name of a topic, and of the SQL job that copies rows into it
	scoreFile   = "liked.txt"
)

// scoreModel is a LightGBM model of one tree, which predicts the label "liked" for rows with low keys.
const scoreModel = `tree
version=v4
num_class=1
num_tree_per_iteration=1
label_index=0
max_feature_idx=0
objective=binary sigmoid:1
feature_names=key
feature_infos=[0:499]

Tree=0
num_leaves=2
num_cat=0
split_feature=0
threshold=249.5
decision_type=2
left_child=-1
right_child=-2
leaf_value=2 -2

end of trees
`

// extraChaosJobs returns the jobs in the order in which they are submitted.
func extraChaosJobs() []extraChaosJob {
	const logistic = "WITH (architecture.kind = 'logistic')"
	windows := func(name, more string) string {
		return fmt.Sprintf(`CREATE MODEL %s %s AS SELECT key, COUNT(*) OVER h AS often%s, liked AS label FROM %s
WINDOW h AS (PARTITION BY key ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW)`, name, logistic, more, countsTopic)
	}
	return []extraChaosJob{
		{name: "auto", statement: "CREATE MODEL auto AS SELECT key, CAST(key % 7 AS VARCHAR) AS shelf, liked AS label FROM " + countsTopic},
		{name: "windows", statement: windows("windows", "")},
		{name: "rival", statement: windows("rival", ", MAX(id) OVER h AS latest"), flags: []string{"--rival-of", "windows"}},
		{name: sharedJob, file: sharedJob + ".yaml", statement: sharedYAML},
		{name: "scored", statement: fmt.Sprintf("CREATE MODEL scored %s AS SELECT SCORE('%s') AS base, liked AS label FROM %s", logistic, scoreFile, countsTopic)},
		{name: copiedTopic, statement: fmt.Sprintf("INSERT INTO %s SELECT * FROM %s", copiedTopic, countsTopic)},
	}
}

// submitExtraJobs submits the companions of the run.
func (c *chaosRun) submitExtraJobs(ctx context.Context) error {
	if err := os.WriteFile(filepath.Join(c.cfg.Dir, scoreFile), []byte(scoreModel), 0o644); err != nil {
		return err
	}
	for _, job := range c.companions {
		if err := c.submitJob(ctx, filepath.Join(c.cfg.Dir, cmp.Or(job.file, job.name+".sql")), job.statement, job.flags...); err != nil {
			return err
		}
	}
	return nil
}

// awaitServedAndExtraJobsTrained waits until the job that clients query, and each companion, has processed all rows.
func (c *chaosRun) awaitServedAndExtraJobsTrained(ctx context.Context) error {
	names := []string{c.queries.model}
	for _, job := range c.companions {
		names = append(names, job.name)
	}
	for _, name := range names {
		if err := c.awaitJobTrained(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// awaitJobTrained waits until a job has processed all rows. It returns an error at once if the job has ended or has counted too many.
func (c *chaosRun) awaitJobTrained(ctx context.Context, job string) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Patient)
	defer cancel()
	for {
		st, err := c.fetchJobStatus(ctx, job)
		if err == nil && (st.State == tidemill.JobFailed || st.Examples > int64(c.rows)) {
			err = tidemill.ErrCorrupt
		}
		if err == nil && st.Examples == int64(c.rows) && (job != sharedJob || st.SnapshotExamples == st.Examples) {
			return nil
		}
		if err != nil || !retry.Sleep(ctx, 300*time.Millisecond) {
			return fmt.Errorf("job %s is %s (%s) with %d examples of %d: %w", job, st.State, st.Reason, st.Examples, c.rows, errors.Join(err, ctx.Err()))
		}
	}
}
