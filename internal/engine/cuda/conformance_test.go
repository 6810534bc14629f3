//go:build !noasm

// This file is excluded from noasm builds, because the native engine's tests cover the CPU instruction levels.

package cuda_test

import (
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/engine/cuda"
	"github.com/tidemill/tidemill/internal/engine/cuda/cudatest"
	"github.com/tidemill/tidemill/internal/engine/enginetest"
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
