package integrity

import (
	"bytes"
	"maps"
	"math"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker/storefile"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
)

// This file decides what a stream has lost, and how its files have to change. It does no I/O.

// plan describes the changes to one stream. Every damaged block is also written again without its damaged bytes.
type plan struct {
	*survey
	// template is the configuration that replaces a damaged one. If there is none, such a stream is moved aside.
	template *jetstream.StreamConfig
	insert   map[int][]storefile.Message // new messages, by block number and in order
	drop     []span                      // sequences of intact messages that have to go
	losses   []Loss
	// undecided says why more may be lost than the plan knows. It is empty if the plan is certain.
	undecided string
}

// changesMessages reports whether the plan does more to the blocks than to cut off an interrupted write.
func (p *plan) changesMessages() bool {
	return p.isDamaged() || len(p.insert) > 0 || len(p.drop) > 0 || len(p.losses) > 0
}

func (p *plan) add(block int, m storefile.Message) {
	if p.insert == nil {
		p.insert = map[int][]storefile.Message{}
	}
	p.insert[block] = append(p.insert[block], m)
}

// partitionEvidence is what is known about a partition apart from its own files.
type partitionEvidence struct {
	natsource.StoredPartition // its End is the later of the bucket's and the witness's
	// witnessed is true if the witness is intact. End then covers every acknowledged append.
	witnessed bool
	// purgedBelow is the sequence below which a purge may have removed messages. It is 0 if that is not known.
	purgedBelow uint64
}

// planPartition finds the rows that a partition has lost. Offsets have no gaps, so the neighbours of a lost message tell its rows. Before
// the first message that is the topic's floor, and after the last one the known end. now is in Unix nanoseconds.
func planPartition(s *survey, e partitionEvidence, now int64) plan {
	p := plan{survey: s, template: &e.Config}
	deleted := s.deleted()
	purged := deleted.highestUpTo(max(1, e.purgedBelow) - 1)
	// expected is the sequence that has to come next, and offset the first row that it has to hold.
	expected, offset, begun := max(1, e.purgedBelow, s.config.FirstSeq), e.Floor, false
	lose := func(block int, lastSeq uint64, next int64) {
		if lastSeq == 1 {
			offset = 0
		}
		if lastSeq >= expected && lastSeq > purged && !deleted.has(lastSeq) && next > offset {
			p.loseRows(e, block, lastSeq, tidemill.Range{First: offset, Next: next}, now)
		}
	}
	for _, r := range s.runs() {
		// If purges are not known, one whose floor was not stored looks like a missing first block.
		if !r.rows.Empty() && (begun || e.purgedBelow > 0 || s.isDamaged()) {
			lose(r.block, r.first-1, r.rows.First)
		}
		expected = r.last + 1
		if !r.rows.Empty() {
			offset, begun = r.rows.Next, true
		}
		if r.last < purged {
			offset = max(offset, e.Floor)
		}
	}

	last, end := s.lastBlock(), e.End
	damagedEnd := last.damage.Tail > storefile.TombstoneBytes && !last.damage.Torn
	if damagedEnd && end.Seq < expected { // the damaged message is newer than the known end, so only its own header tells its rows
		if first, next, ok := frame.OffsetsOfCorruptFrame(last.damage.TailData); ok && first == offset {
			end = natsource.LogEnd{Seq: expected, Next: next}
		} else if !e.witnessed {
			end = natsource.LogEnd{Seq: expected, Next: offset + 1}
		}
	}
	known := len(p.losses)
	lose(max(1, last.Number), end.Seq, end.Next)
	if !e.witnessed && (len(p.losses) > known || (last.Number == 0 && e.Ready)) {
		p.undecided = "its newest rows are lost, and their number is not known"
		if len(p.losses) == known {
			p.losses = append(p.losses, Loss{Topic: e.Topic, Partition: e.Partition, Offsets: tidemill.Range{First: offset, Next: offset}})
		}
		p.losses[known].AtLeast = true
	}
	if purged > 0 && p.isDamaged() { // a purged message would return if its tombstone was among the damaged bytes
		p.drop = []span{{1, purged}}
	}
	return p
}

// loseRows records a loss, and adds the messages that stand for the rows. The last of them gets the sequence lastSeq.
func (p *plan) loseRows(e partitionEvidence, block int, lastSeq uint64, rows tidemill.Range, now int64) {
	p.losses = append(p.losses, Loss{Topic: e.Topic, Partition: e.Partition, Offsets: rows})
	const most = math.MaxUint32 // rows of one message
	for first := rows.First; first < rows.Next; first += most {
		p.add(block, storefile.Message{
			Seq: lastSeq - uint64((rows.Next-first-1)/most), Time: now, Subject: []byte(e.SubjectWithoutKey()),
			Header: []byte(storefile.EmptyHeader), Data: frame.NewLost(first, min(most, rows.Next-first)),
		})
	}
}

// planBucket finds the records that a bucket has lost, and appends their copies from the witness under new revisions. It also returns the
// bucket's records after these changes, by subject. witnessed is true if the witness is intact.
func planBucket(s *survey, template jetstream.StreamConfig, copies map[string]storefile.Message, witnessed bool) (plan, map[string]storefile.Message) {
	p := plan{survey: s, template: &template}
	stored := map[string]storefile.Message{}
	for _, b := range s.blocks {
		maps.Copy(stored, b.records)
	}
	var copied uint64 // the newest revision that the witness has seen
	subjectAt := map[uint64]string{}
	for subject, m := range copies {
		copied, subjectAt[m.Seq] = max(copied, m.Seq), subject
	}
	runs, deleted := s.runs(), s.deleted()
	newest := max(copied, deleted.highestUpTo(math.MaxUint64))
	if len(runs) > 0 {
		last := runs[len(runs)-1]
		newest = max(newest, last.last)
		// The witness may lag, as long as the bucket still shows every change since then.
		witnessed = witnessed && (last.last <= copied || last.first <= copied+1)
	}
	if !witnessed && (s.isDamaged() || len(s.blocks) == 0) {
		p.undecided, p.losses = "records in it are damaged, and their copies are missing or out of date", []Loss{{AtLeast: true}}
	} else if !witnessed {
		copies = nil // a copy that is out of date would bring a deleted record back
	}

	// In a message without a header, the checksum does not fix where the subject ends.
	for subject, m := range stored {
		_, known := copies[subject]
		if other, ok := subjectAt[m.Seq]; witnessed && len(m.Header) == 0 && m.Seq <= copied && (!known || (ok && other != subject)) {
			p.drop = append(p.drop, span{m.Seq, m.Seq})
			delete(stored, subject)
		}
	}
	for _, subject := range slices.Sorted(maps.Keys(copies)) {
		m, old := copies[subject], stored[subject]
		hasExpired := bytes.Contains(m.Header, []byte(jetstream.MsgTTLHeader)) && (old.Seq == 0 || deleted.has(old.Seq))
		if old.Seq < m.Seq && !hasExpired {
			newest++
			m.Seq = newest
			p.add(s.lastBlock().Number+1, m)
			stored[subject] = m
		}
	}
	maps.DeleteFunc(stored, func(_ string, m storefile.Message) bool { return len(m.Data) == 0 || deleted.has(m.Seq) })
	return p, stored
}
