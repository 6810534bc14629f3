package numerics

import (
	"testing"

	"github.com/tidemill/tidemill"
)

func TestDeviceOfAProfile(t *testing.T) {
	for profile, want := range map[string]struct{ gpu, engine bool }{
		"":                                      {},
		tidemill.Holding:                        {},
		"native/amd64/go1.26.8/avx2":            {},
		"tensorflow/amd64/go1.26.8/avx2/2.22.1": {},
		"cuda/amd64/go1.26.8/sm_80/12080/1f":    {gpu: true},
		"tensorflow/amd64/go1.26.8/avx2/2.22.1/cuda":                {gpu: true, engine: true},
		"tensorflow/amd64/go1.26.8/avx2/2.22.1/Tesla-T4/12080/cuda": {gpu: true, engine: true},
	} {
		if OnGPU(profile) != want.gpu || OnEngineGPU(profile) != want.engine {
			t.Errorf("%q: OnGPU is %v and OnEngineGPU is %v, want %+v", profile, OnGPU(profile), OnEngineGPU(profile), want)
		}
	}
}
