package bench

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill/bench/report"
)

// A framework is a library whose models Tidemill trains. peers/own_model_speed.py has a class for each.
type framework struct {
	model string // its name among PeerModels, and that of its module in the Python package
	peer  string // its name among PeerNames
	loop  string // display name of its own training loop
}

var frameworks = []framework{{"keras", "tensorflow", "Keras, model.fit"}, {"torch", "torch", "PyTorch, a plain loop"}}

// ownModelRows is the number of rows that peers/own_model_speed.py times.
const ownModelRows = 49_760

// selectedFrameworks returns the frameworks whose models the run includes.
func (cfg *PeersConfig) selectedFrameworks() []framework {
	return slices.DeleteFunc(slices.Clone(frameworks), func(f framework) bool {
		return !slices.Contains(cfg.Models, f.model) || !slices.Contains(cfg.Only, f.peer)
	})
}

// compareOwnModels compares the CPU time of a node that trains a framework's models with that of the framework's own loop. Both
// run in the interpreter cfg.Python, because the peers' environment lacks the package tidemill.
func (cfg *PeersConfig) compareOwnModels(ctx context.Context, r *report.Report, f framework, scripts string, logf func(string, ...any)) (out []PeerResult, err error) {
	const metric = "rows/CPU-s"
	if cfg.Ratings == "" {
		return []PeerResult{{Workload: f.model, Metric: metric, PeerName: f.loop, Error: needsRatings}}, nil
	}
	env := &pythonEnv{python: cmp.Or(cfg.Python, "python3"), scripts: scripts}
	if err := checkExporter(ctx, env.python, f.model); err != nil {
		return []PeerResult{{Workload: f.model, Metric: metric, PeerName: f.loop, Error: err.Error()}}, ctx.Err()
	}
	passes := map[string]uint64{}
	for _, name := range []string{"dcn", "transformer"} {
		c := peerTrainingComparison{name: f.model + "/" + name, job: ClicksJobConfig{Engine: "tensorflow"}, metric: metric, quality: "AUC on the 10,000 rows that follow"}
		for _, batch := range []string{"32", "256"} {
			c.peers = append(c.peers, peerSystem{name: f.loop + ", batches of " + batch, args: []string{"--batch", batch}})
		}
		pass := func(p *peerSystem) (*trainingPassResult, error) {
			passes[name+p.name]++ // the initial weights change the AUC, so each round has another seed
			args := []string{"--framework", f.model, "--model", name, "--seed", fmt.Sprint(cfg.Seed + passes[name+p.name])}
			return env.runPeerTrainingPass(ctx, &peerSystem{script: "own_model_speed.py", args: slices.Concat(args, p.args)}, cfg.Ratings)
		}
		own := func() (*trainingPassResult, error) { return pass(&peerSystem{args: []string{"--program", cfg.Binary}}) }
		results, err := c.run(ctx, r, env, trainingPassRunners{pairs: cfg.Pairs, rows: ownModelRows, logf: logf, own: own, peer: pass})
		if err != nil {
			return nil, err
		}
		out = append(out, results...)
	}
	r.Note(fmt.Sprintf("The comparisons named %s run on MovieLens, and count rows per CPU second. Tidemill's time is that of a whole node.", f.model))
	return out, nil
}
