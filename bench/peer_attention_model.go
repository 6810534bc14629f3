package bench

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// historyModel is a DeepFM with attention over the last items that a user liked, on MovieLens. peers/torch_history.py is the same model.
const historyModel = "history"

// needsRatings is the reason why a comparison on MovieLens is not measured.
const needsRatings = "it needs the MovieLens ratings: give --ratings FILE"

// ratingsJob returns the job of historyModel, with or without its history feature. Like the peer, it uses full batches
// from the first row on.
func ratingsJob(batch int, seed uint64, history bool) string {
	job := fmt.Sprintf(`model: ratings
stream: {topic: ratings}
seed: %[2]d
label: {column: rating, at_least: 4}
time: {column: timestamp}
architecture: {kind: deepfm, dim: 16, hidden: [64, 32]}
optimizer: {sparse: {adagrad: {lr: 0.1, initial: 0.1}}, dense: {adagrad: {lr: 0.05, initial: 0.1}}}
train: {batch: %[1]d, first_batch: %[1]d, reduction: sum}
features:
  - {name: user, column: user_id, hash: {}}
  - {name: item, column: item_id, hash: {}}
`, batch, seed)
	if history {
		job += `  - {column: history, multi_hot: {attend: item}, ids: item}
columns: [{name: history, recent: CASE WHEN rating >= 4 THEN item_id END, n: 20, by: [user_id], within: 365d}]
`
	}
	return job
}

// includesAttentionModel reports whether the run includes historyModel.
func (cfg *PeersConfig) includesAttentionModel() bool {
	return slices.Contains(cfg.Models, historyModel) && slices.Contains(cfg.Only, "torch")
}

// compareAttentionModel compares historyModel, a DeepFM with attention over a user's recent items, with its PyTorch equivalent and
// with the same job without those items.
func (cfg *PeersConfig) compareAttentionModel(ctx context.Context, r *report.Report, env *pythonEnv, logf func(string, ...any)) (out []PeerResult, err error) {
	const torch = "PyTorch, compiled"
	if cfg.Ratings == "" {
		return []PeerResult{{Workload: historyModel, Metric: "rows/s", PeerName: torch, Error: needsRatings}}, nil
	}
	data, err := os.ReadFile(cfg.Ratings)
	if err != nil {
		return nil, tidemill.Invalid("the ratings in %s cannot be read: %v", "examples/ratings describes this file", cfg.Ratings, errtext.WithoutPath(err))
	}
	rows := int64(bytes.Count(bytes.TrimSpace(data), []byte("\n")))
	for _, batch := range cfg.Batches {
		c := peerTrainingComparison{name: fmt.Sprintf("%s/batch=%d", historyModel, batch), scope: trainingOnly, peers: []peerSystem{
			{torch, "torch", "torch_history.py", []string{"--batch", fmt.Sprint(batch), "--threads", fmt.Sprint(runtime.GOMAXPROCS(0))}},
			{name: "Tidemill without the history"},
		}}
		// The initial weights change the AUC, so each pass of a system has another seed.
		passes := map[string]uint64{}
		seed := func(system string) uint64 {
			passes[system]++
			return cfg.Seed + passes[system]
		}
		results, err := c.run(ctx, r, env, trainingPassRunners{
			pairs: cfg.Pairs, rows: rows, logf: logf,
			own: func() (*trainingPassResult, error) {
				return cfg.trainOnRatingsDataset(ctx, ratingsJob(batch, seed(""), true), rows)
			},
			peer: func(p *peerSystem) (*trainingPassResult, error) {
				if p.script == "" {
					return cfg.trainOnRatingsDataset(ctx, ratingsJob(batch, seed(p.name), false), rows)
				}
				seeded := *p
				seeded.args = slices.Concat(p.args, []string{"--seed", fmt.Sprint(seed(p.name))})
				return env.runPeerTrainingPass(ctx, &seeded, cfg.Ratings)
			},
		})
		if err != nil {
			return nil, err
		}
		out = append(out, results...)
	}
	r.Note("The comparisons named history run on MovieLens. Tidemill reads a filled topic and keeps the histories while it trains. PyTorch gets them as arrays in memory.")
	return out, nil
}

// trainOnRatingsDataset runs one training pass over the ratings. The speed excludes the time needed to append the file to the
// topic.
func (cfg *PeersConfig) trainOnRatingsDataset(ctx context.Context, job string, rows int64) (*trainingPassResult, error) {
	path := filepath.Join(cfg.Dir, "ratings.yaml")
	if err := os.WriteFile(path, []byte(job), 0o600); err != nil {
		return nil, err
	}
	t, err := cfg.runBenchTrain(ctx, rows, []string{
		"bench", "train", "--json", "--job", path, "--data", cfg.Ratings, "--rows", fmt.Sprint(rows), "--partitions", "1", "--dir", filepath.Join(cfg.Dir, "stream"),
	})
	if err != nil {
		return nil, err
	}
	return &trainingPassResult{Speed: float64(rows) / (t.Seconds - t.LoadSeconds), CPU: t.CPUSeconds, RSS: float64(t.PeakBytes), Quality: t.AUC}, nil
}
