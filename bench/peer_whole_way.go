package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/jobs"
)

// Values of PeerResult.Scope.
const (
	wholeWay     = "from the file to a model that can answer; Tidemill's has passed the gate and is served"
	trainingOnly = "training only; reading the file, storing its rows, the gate and serving are left out"
)

// laterRows is the number of rows on which the model of a whole way is scored. They follow the rows of the file, and are in the
// subfolder laterFolder.
const (
	laterRows   = 50_000
	laterFolder = "later"
)

// fromFile returns the variant of c in which all systems go the whole way from a file, and that has the peers that read this source.
// Vowpal Wabbit reads its own text format where Tidemill reads CSV. Tidemill's job is synchronous, as by default.
func (c *peerTrainingComparison) fromFile(source string) peerTrainingComparison {
	out := peerTrainingComparison{name: c.name + "/" + source, job: c.job, source: source, scope: wholeWay, quality: "AUC on the 50,000 rows that follow"}
	out.job.Staleness = 0
	for _, p := range c.peers {
		if readsText := p.lock == "vw"; readsText == (source == fromCSV) {
			p.args = slices.Concat(p.args, []string{"--source", "file"})
			out.peers = append(out.peers, p)
		}
	}
	return out
}

// goWholeWay starts a node on an empty data directory, and runs the commands with which a user gets from the file to a served
// version. The time is that of the node and of all commands. rows is the folder with the files.
func (cfg *PeersConfig) goWholeWay(ctx context.Context, c *peerTrainingComparison, rows string) (_ *trainingPassResult, err error) {
	dir, err := os.MkdirTemp(cfg.Dir, "node")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	job, err := ClicksJob(c.job)
	if err != nil {
		return nil, err
	}
	jobFile, data := filepath.Join(dir, "job.yaml"), filepath.Join(dir, "data")
	if err := os.WriteFile(jobFile, []byte(replaceLines(string(job), map[string]string{"gate:": ""})), 0o600); err != nil {
		return nil, err
	}
	run := func(args ...string) ([]byte, error) {
		return process.Run(ctx, cfg.Binary, append(args, "--json", "--data-dir", data)...)
	}

	began, cpuBefore := time.Now(), process.ChildSeconds()
	n, err := launch.StartChild(launch.Command{Program: cfg.Binary, DataDir: data})
	if err != nil {
		return nil, err
	}
	defer n.Kill()
	if err := n.Ready(ctx); err != nil {
		return nil, err
	}
	var out []byte
	for _, command := range [][]string{
		{"produce", topicName, filepath.Join(rows, rawFileName(c.source))},
		{"submit", jobFile, "--until-end"},
		{"job", servedModel, "wait"}, // returns when the gate has decided on the last version, and the champion is loaded
	} {
		if out, err = run(command...); err != nil {
			return nil, err
		}
	}
	pass := &trainingPassResult{
		Speed: float64(cfg.Rows) / time.Since(began).Seconds(),
		CPU:   process.ChildSeconds() - cpuBefore + cpuSecondsOf(n.PID()), RSS: float64(peakRSSOf(n.PID())),
	}

	var st jobs.Status
	if err := json.Unmarshal(out, &st); err != nil || st.Examples != cfg.Rows {
		return nil, fmt.Errorf("the job has trained %d of %d rows: %w", st.Examples, cfg.Rows, errors.Join(err, tidemill.ErrCorrupt))
	}
	if st.Champion == 0 { // no version has passed the gate, so the model ranks no better than a constant
		pass.Quality = 0.5
		return pass, nil
	}
	if out, err = run("evaluate", servedModel, filepath.Join(rows, laterFolder, rawFileName(c.source))); err != nil {
		return nil, err
	}
	var scored struct{ AUC float64 }
	err = json.Unmarshal(out, &scored)
	pass.Quality = scored.AUC
	return pass, err
}
