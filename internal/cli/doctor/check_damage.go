package doctor

import (
	"maps"
	"slices"

	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// checkDamage reports the damage that was found in the data directory's stream, whether or not its node runs.
func (e *checker) checkDamage() {
	const check = "damage"
	if !e.usable {
		return
	}
	incidents, err := node.ReadIncidents(e.cfg.DataDir)
	lost := incidents.Describe()
	switch {
	case err != nil:
		e.addFinding(check, Fail, "the folder stream-quarantine cannot be read: %v", "check its owner and permissions", errtext.WithoutPath(err))
	case len(lost) == 0 && len(incidents.Folders) > 0:
		e.addFinding(check, Warn, "damaged files were moved aside or repaired", "check the disk, and delete the folder stream-quarantine of the data directory")
	}
	for _, topic := range slices.Sorted(maps.Keys(lost)) {
		e.addFinding(check, Fail, "%s", wire.LossRemedy, lost[topic])
	}
}
