package trainer

import (
	"errors"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// This file decides how often a large model gets versions and snapshots. Live updates keep serving fresh between them.
//
// # Time between candidates
//
// Every snapshot of a model of up to 20 MB becomes a candidate. Larger models are paced by their size, and live updates keep serving fresh
// in between:
//
//   - After a whole version, the job waits one second for every 2 MB of it.
//   - After a thin version it waits as long, but at most a minute unless most of the model changes. A model of over 128 MiB does not wait
//     once 64 MiB have changed, because live updates carry only twice that.
//   - gate: {every: 10m} replaces these rules, and does not make recovery points rarer.
//
// If the trainer falls behind, it leaves out the older snapshots. A job's first version never waits, and neither do those that are cut for
// the gate in the rows that exist at submit.
//
// After the interval the newest snapshot becomes a candidate, even on a quiet stream or in a paused job. A job's last snapshot always does.
//
// Limits. The snapshots in between are not read back. Damage to them is found only by the next candidate or by a restore.

const (
	// versionRate is the rate in bytes per second at which versions may be written, on average.
	versionRate = 2_000_000
	// A version of at most unpacedBytes does not delay the next one.
	unpacedBytes = 20_000_000
	// thinWait is the longest delay of a version that has few changes and shares its other table rows with its
	// predecessor (a thin version).
	thinWait = time.Minute
)

// versionCost describes the job's last version.
type versionCost struct {
	size    int64 // size of the version's weights, in bytes
	written int64 // bytes that were stored for this version alone
	thin    bool
}

// nextPause returns the pause between the last version and the next one. changed is the size in bytes of the table rows that
// differ.
func (c versionCost) nextPause(changed int64) time.Duration {
	toWrite := func(bytes int64) time.Duration { return time.Duration(bytes) * (time.Second / versionRate) }
	switch {
	case c.size <= unpacedBytes:
		return 0
	// the changes will soon exceed the size limit of live updates
	case c.thin && c.size > delta.MaxThinBytes && changed > delta.MaxThinBytes/2:
		return 0
	case c.thin:
		return max(min(toWrite(c.size), thinWait), toWrite(min(c.written, changed)))
	}
	return toWrite(c.size)
}

// versionDueTime returns the time at which a snapshot becomes a version, unless a later one replaces it or the job ends first.
func (o *versionMaker) versionDueTime(m *snapshot.Manifest) time.Time {
	if every := o.r.spec.Gate.Every; every > 0 {
		return o.made.Add(every)
	}
	if o.isNeededByGate(m) {
		return time.Time{}
	}
	if o.fewVersions {
		return never
	}
	return o.made.Add(o.cost.nextPause(m.MaxChangedRowBytes(o.offered)))
}

// postponeIfShortOfSpace schedules another attempt at a snapshot if err, the result of the last one, is a lack of disk or
// memory. A quiet stream would otherwise get no version after space is freed. The pauses double.
func (o *versionMaker) postponeIfShortOfSpace(m *snapshot.Manifest, err error) {
	if !errors.Is(err, tidemill.ErrFull) {
		o.shortSince = time.Time{}
		return
	}
	now := time.Now()
	if o.shortSince.IsZero() {
		o.shortSince = now
	}
	o.passed = m
	o.retryAt = now.Add(min(max(offerFirst, now.Sub(o.shortSince)), offerMost))
}

// postponedDueTime returns the time at which the postponed snapshot becomes a version.
func (o *versionMaker) postponedDueTime() time.Time {
	due := o.versionDueTime(o.passed)
	if due.Before(o.retryAt) {
		return o.retryAt
	}
	return due
}

// never is the due time of a snapshot that becomes a version only if it is the job's last.
var never = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

// isNeededByGate reports whether a snapshot was taken so that its version can be tested on the following rows. If that
// snapshot got no version, the next one takes its place.
func (o *versionMaker) isNeededByGate(m *snapshot.Manifest) bool {
	return jobrecord.IsEvaluationCut(o.proofs, o.madeAt, m.Cut.Rows())
}

// Bounds on the snapshots that wait to become versions.
const (
	// queue limit with "gate.prove: line", where the judge evaluates a job's versions as one series: it needs the
	// newest version quickly and can do without some earlier ones
	mostQueuedInLine = 3
	mostQueued       = 32
	longestQueued    = 5 * time.Second // maximum age difference between the oldest and the newest queued snapshot
)

// shouldSkipQueuedSnapshot reports whether m should be skipped in favour of the snapshots that are queued after it.
func (o *versionMaker) shouldSkipQueuedSnapshot(m *snapshot.Manifest) bool {
	if isTrainedGraph(m) {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	n := len(o.queue)
	if o.isNeededByGate(m) {
		return n > mostQueued && !o.fewVersions
	}
	stale := n > 1 && o.queue[n-1].Created.Sub(m.Created) > longestQueued
	return stale || n > mostQueued || n > mostQueuedInLine && o.r.spec.Gate.Lined()
}

// A snapshot of largeState bytes or more is postponed while fewer than fewRows rows were trained since the last one,
// for at most longestPutOff. After a rewind, training these rows again takes less time than loading the state.
const (
	largeState    = 512 << 20
	longestPutOff = time.Minute
	fewRows       = 20_000
)

// shouldSkipSnapshot reports whether a job skips a periodic snapshot, because its state is large and few rows were trained since
// the last one. It applies only to jobs with the default snapshot interval.
func shouldSkipSnapshot(s *tidemill.Spec, stateBytes, rows int64, since time.Duration) bool {
	every := s.Train.Snapshot.Time
	return every == tidemill.DefaultSnapshotTime && stateBytes >= largeState && rows < fewRows && since+every/2 < longestPutOff
}

// shouldSkipDueSnapshot reports whether the job should skip the periodic snapshot that is due now; see shouldSkipSnapshot.
func (r *jobRunner) shouldSkipDueSnapshot() bool {
	r.t.mu.Lock()
	size, last := r.size, r.summary
	r.t.mu.Unlock()
	return last != nil && shouldSkipSnapshot(&r.spec, size.bytes, r.core.RowsSinceCut(), time.Since(last.Created))
}
