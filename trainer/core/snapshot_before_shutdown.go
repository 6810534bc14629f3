package core

// Rested reports whether a core that was told to prepare for shutdown (the event Rest) can stop. That is so if all
// trained rows are in a committed snapshot, or if no snapshot is possible because the job is not running here or a
// worker is missing.
func (c *Core) Rested() bool {
	if !c.resting {
		return false
	}
	if c.phase != phaseRunning || c.snapshot == nil && !c.writingAssignment && c.rowsSinceCut == 0 {
		return true
	}
	for p := range c.workUnits {
		if !c.isWorkerAlive(c.workUnits[p].owner.Member) {
			return true
		}
	}
	return false
}
