//go:build !noasm

// This file is excluded from noasm builds, because the native engine's tests cover the CPU instruction levels.

package cuda_test

import (
	"testing"

	"github.com/tidemill/tidemill"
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
	enginetest.Run(t, compile)
}
