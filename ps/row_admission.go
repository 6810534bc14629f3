package ps

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// # Row admission
//
// Most ids in a click stream occur once or twice. Their rows use memory and learn almost nothing, so tables: {NAME: {admit: …}} can delay
// their creation.
//
//   - By count (after: 3). Each shard has a counting Bloom filter, 4 MiB per table in total. It never undercounts, so a frequent id always
//     gets its row. Counters are halved periodically, since the filter would otherwise admit everything in the end.
//   - By probability (probability: 0.1). A hash of seed, table, id and example count decides, so no state is needed.
//
// Rejected:
//   - Exact counts. They take as much memory as the rows that they should avoid.
//   - Counting pulls. Scoring and prefetching would change what is trained.
//   - A shared row for ids that are not admitted. It would be the hottest row of all, and meaningless.
//
// Limits. With admission by count, the digest depends on the number of shards. A warm start resets the counts, since shards and filters may
// differ.

// rowAdmission decides which of the pushed ids get a row. A table that admits every id has a nil admission.
//
// Admission by probability is a pure function of the seed, the id and the number of examples before the batch.
// Admission by count uses a counting Bloom filter with 8-bit counters. The two counters of an id are in one cache line,
// and only the smaller one is incremented. All counters are halved each time the number of occurrences reaches a
// quarter of the number of counters. The filter therefore never fills up, and an id gets a row once it has occurred
// often enough recently. The filter is part of the job's state: it is stored in snapshots and moves with its shard.
type rowAdmission struct {
	rule     tidemill.Admission
	seed     uint64
	counters []uint8 // Bloom filter counters; nil for admission by probability
	seen     uint64  // number of occurrences since the counters were last halved
	declined int64   // number of occurrences that did not create a row
}

// lineCounters is the number of counters in a cache line.
const lineCounters = 64

// newRowAdmission returns the admission state for one of a table's v shards, or nil if rule admits every id.
func newRowAdmission(rule tidemill.Admission, seed, name uint64, v int) *rowAdmission {
	if rule == (tidemill.Admission{}) {
		return nil
	}
	a := &rowAdmission{rule: rule, seed: tidemill.Mix(seed^0x3c6ef372fe94f82b) ^ name}
	if rule.Probability == 0 {
		all := rule.Counters
		if all == 0 {
			all = tidemill.DefaultCounters
		}
		lines := max(1, (all+int64(v)*lineCounters-1)/(int64(v)*lineCounters))
		a.counters = make([]uint8, lines*lineCounters)
	}
	return a
}

// admits records an occurrence of an id that has no row, and reports whether the id now gets one. before is the number
// of examples that the job trained before this batch.
func (a *rowAdmission) admits(id uint64, before int64) bool {
	ok := false
	if a.counters == nil {
		u := tidemill.Mix(a.seed ^ tidemill.Mix(id+uint64(before)*0x9e3779b97f4a7c15))
		ok = float64(u>>11)/(1<<53) < a.rule.Probability
	} else {
		ok = a.countOccurrence(id) >= a.rule.After
	}
	if !ok {
		a.declined++
	}
	return ok
}

// countOccurrence records an occurrence of id and returns its estimated count, which hash collisions can inflate.
func (a *rowAdmission) countOccurrence(id uint64) int {
	if a.seen++; a.seen > uint64(len(a.counters)/4) {
		for i, c := range a.counters {
			a.counters[i] = c / 2
		}
		a.seen = 1
	}
	h := tidemill.Mix(a.seed ^ tidemill.Mix(id))
	lines := uint64(len(a.counters) / lineCounters)
	l := a.counters[(h>>32)*lines>>32*lineCounters:][:lineCounters]
	p, q := h%lineCounters, h/lineCounters%lineCounters
	if p == q {
		q ^= 1
	}
	n := min(l[p], l[q])
	if n == 255 {
		return 255
	}
	n++
	l[p], l[q] = max(l[p], n), max(l[q], n)
	return int(n)
}

// admissionEntryName returns the name under which a snapshot stores a table's admission state.
func admissionEntryName(table int) string { return fmt.Sprintf("%s%02d", snapshot.AuxAdmission, table) }

// appendTo appends the encoded state to b: the fields a.seen and a.declined as 8 little-endian bytes each, followed by
// the Bloom filter's counters.
func (a *rowAdmission) appendTo(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, a.seen)
	b = binary.LittleEndian.AppendUint64(b, uint64(a.declined))
	return append(b, a.counters...)
}

// load replaces the state with one that appendTo encoded.
func (a *rowAdmission) load(b []byte) error {
	if len(b) != 16+len(a.counters) {
		return fmt.Errorf("%d bytes, want %d: %w", len(b), 16+len(a.counters), tidemill.ErrCorrupt)
	}
	seen, declined := binary.LittleEndian.Uint64(b), int64(binary.LittleEndian.Uint64(b[8:]))
	if seen > uint64(len(a.counters)/4) || declined < 0 {
		return fmt.Errorf("invalid admission counts: %d seen (limit %d), %d declined: %w", seen, len(a.counters)/4, declined, tidemill.ErrCorrupt)
	}
	a.seen, a.declined = seen, declined
	a.counters = append(a.counters[:0], b[16:]...)
	return nil
}

// admissionSnapshotEntries returns the admission states of the shard's tables as auxiliary entries of a snapshot. It returns nil if
// all tables admit every id.
func (s *shard) admissionSnapshotEntries() map[string][]byte {
	var aux map[string][]byte
	for i, t := range s.tables {
		if t.admission == nil {
			continue
		}
		if aux == nil {
			aux = map[string][]byte{}
		}
		aux[admissionEntryName(i)] = t.admission.appendTo(make([]byte, 0, 16+len(t.admission.counters)))
	}
	return aux
}

// loadAdmission restores a table's admission state from the snapshot's auxiliary entry with the given name.
func (s *shard) loadAdmission(name string, data []byte) error {
	i := slices.IndexFunc(s.tables, func(t *table) bool {
		return t.admission != nil && admissionEntryName(slices.Index(s.tables, t)) == name
	})
	if i < 0 {
		return fmt.Errorf("ps: restore: %s of shard %d matches no table with an admission rule: %w", name, s.number, tidemill.ErrCorrupt)
	}
	if err := s.tables[i].admission.load(data); err != nil {
		return fmt.Errorf("ps: restore: %s of shard %d: %w", name, s.number, err)
	}
	return nil
}
