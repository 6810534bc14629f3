package bench

import (
	"context"

	"github.com/tidemill/tidemill/internal/dev/peerenv"
)

// pythonEnv is a Python environment in which peers run; see peerenv.Env.
type pythonEnv struct {
	python  string
	scripts string
	missing map[string]error
}

// setUpPythonEnv returns the environment that peerenv.SetUp prepares.
func setUpPythonEnv(ctx context.Context, venv, python, scripts string, locks []string, logf func(string)) (*pythonEnv, error) {
	e, err := peerenv.SetUp(ctx, venv, python, scripts, locks, logf)
	if err != nil {
		return nil, err
	}
	return &pythonEnv{python: e.Python, scripts: e.Scripts, missing: e.Missing}, nil
}
