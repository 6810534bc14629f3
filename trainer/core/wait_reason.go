package core

import (
	"fmt"
	"slices"
	"strings"
)

// Wait describes the event that a job needs from another process in order to continue. If two calls of Awaits return
// equal values, the job has made no progress in between.
type Wait struct {
	What     string // description of the awaited event, to follow the words "waits for"; empty if the job waits only for new rows
	progress int64
}

// Awaits returns the job's current wait. In a healthy cluster each wait is short.
func (c *Core) Awaits() Wait {
	switch {
	case c.phase == phaseIdle || c.phase == phaseOver:
		return Wait{}
	case c.phase == phaseFencing:
		return Wait{"the object store, to begin a generation", int64(c.assignment.Generation)}
	case c.writingAssignment:
		return Wait{"the stream, to store the job's record", int64(c.assignment.Generation)}
	case c.phase != phaseRunning:
		return Wait{}
	}
	if who := c.describeOwners(func(p *workUnit) bool { return !p.joined }); who != "" {
		return Wait{fmt.Sprintf("%s to take up partitions, which requires access to the topic and the shards to be restored on %s", who, formatMemberList("ps", c.shardServers)), int64(c.assignment.Generation)}
	}
	b := c.snapshot
	switch {
	case b != nil && b.committing:
		return Wait{fmt.Sprintf("the object store, to commit snapshot %d", b.number), 0}
	case b != nil && len(b.marked) == len(c.shardServers):
		return Wait{fmt.Sprintf("%s to write snapshot %d to the object store", c.describePendingServers(b.written), b.number), 0}
	}
	var acked int64
	for p := range c.workUnits {
		acked += c.workUnits[p].acked
	}
	if who := c.describeOwners(func(p *workUnit) bool { return p.acked < p.next }); who != "" {
		return Wait{fmt.Sprintf("%s and %s to train the batches that were granted", who, formatMemberList("ps", c.shardServers)), acked}
	}
	if b != nil {
		return Wait{fmt.Sprintf("%s to begin snapshot %d", c.describePendingServers(b.marked), b.number), 0}
	}
	if c.laneCount() > 0 && len(c.workUnits) > 0 && !c.workUnits[0].atEnd && !c.paused {
		return Wait{"the stream, to read the topic and order its rows", acked}
	}
	if who := c.describeOwners(func(p *workUnit) bool { return len(p.offers) == 0 && !p.atEnd }); who != "" && !c.paused {
		return Wait{who + " to read the topic", acked}
	}
	return Wait{}
}

// describeOwners names the owners of the matching partitions, or returns "" if none matches.
func (c *Core) describeOwners(match func(*workUnit) bool) string {
	var names []string
	for p := range c.workUnits {
		if q := &c.workUnits[p]; q.owner.Member != "" && match(q) {
			names = append(names, q.owner.Member)
		}
	}
	slices.Sort(names)
	return formatMemberList("worker", slices.Compact(names))
}

// describePendingServers names the job's parameter servers that are not done.
func (c *Core) describePendingServers(done map[string]bool) string {
	return formatMemberList("ps", slices.DeleteFunc(slices.Clone(c.shardServers), func(id string) bool { return done[id] }))
}

// formatMemberList lists the first few members of a role, for a message.
func formatMemberList(role string, names []string) string {
	const most = 3
	switch {
	case len(names) == 0:
		return ""
	case len(names) > most:
		return fmt.Sprintf("%s %s and %d more", role, strings.Join(names[:most], ", "), len(names)-most)
	}
	return role + " " + strings.Join(names, ", ")
}
