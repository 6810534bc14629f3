package auto

import (
	"os"
	"strconv"
)

func knob(n string, d float64) float64 {
	if x, err := strconv.ParseFloat(os.Getenv(n), 64); err == nil {
		return x
	}
	return d
}

var (
	kUnit   = knob("K_UNIT", 0)
	kNoise  = knob("K_NOISE", 0.5)
	kClip   = knob("K_CLIP", 8)
	kPool   = knob("K_POOL", 50)
	kGroups = knob("K_GROUPS", 3)
	kSpare  = knob("K_SPARE", 0)
	kHist   = knob("K_HIST", 1)
	kShare  = knob("K_SHARE", 20)
	kLevel  = knob("K_LEVEL", 0)
)
