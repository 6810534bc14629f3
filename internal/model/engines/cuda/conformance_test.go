//go:build !noasm

// This file is excluded from noasm builds, because the native engine's tests cover the CPU instruction levels.

package cuda_test

import (
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/engine/enginetest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/model/engines/cuda"
	"github.com/tidemill/tidemill/internal/model/engines/cuda/cudatest"
)

func compile(s *tidemill.Spec, shape engine.Shape) (engine.Model, error) {
	return cuda.Compile(s, shape, engine.Options{})
}

func TestConformance(t *testing.T) {
	cudatest.Use(t)
	// The stand-in is slow, so the default run checks three architectures.
	kinds := testrun.SlowSize(t, []string{tidemill.Softmax, tidemill.DeepFM, tidemill.DLRM}, nil)
	enginetest.Suite{Compile: compile, Kinds: kinds}.Run(t)
}
