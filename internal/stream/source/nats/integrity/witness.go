package integrity

import (
	"bytes"
	"encoding/binary"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/tidemill/tidemill/internal/net/broker/storefile"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/system/atomicfile"
)

// witnessFile is the witness's name in the broker's directory. It also keys the checksums, so it includes the number of the format.
const witnessFile = "witness.1"

// Subjects of the witness's entries. The copy of a record has the record's subject.
const (
	stateSubject = "state"   // its data is running or stopped
	endPrefix    = "end."    // followed by a partition's subject
	purgePrefix  = "purged." // followed by a stream's name
)

const running, stopped = "running", "stopped"

const (
	// witnessSlackBytes is how much the file may grow beyond twice its size before it is written again.
	witnessSlackBytes = 1 << 20
	// witnessRetry is the time between attempts to write the file after a failure.
	witnessRetry = time.Second
)

// witness holds what the streams' files must contain. Its file is a log of entries, of which the last for each subject counts. It is safe
// for concurrent use.
//
// An entry is written after the server has synced its message, so the witness is never ahead of an intact stream. It is not synced itself:
// it survives a kill, and after a power failure it only knows less. If a write fails, the file is removed until it can be written whole.
type witness struct {
	path string
	// intact is true if the file was found without damage.
	intact bool

	mu       sync.Mutex
	codec    *storefile.Codec
	entries  map[string]storefile.Message
	file     *os.File  // nil until an entry is appended
	room     int       // bytes that may be appended before the file has to be written whole
	failedAt time.Time // time of the last failure to write
	closed   bool
}

// readWitness reads the intact entries of a broker's witness. It changes nothing until an entry is put.
func readWitness(dir string) *witness {
	w := &witness{path: filepath.Join(dir, witnessFile), codec: storefile.NewCodec(witnessFile), entries: map[string]storefile.Message{}}
	data, err := os.ReadFile(w.path)
	damage := w.codec.Scan(data, func(m storefile.Message) { w.entries[string(m.Subject)] = m })
	w.intact = err == nil && w.state() != "" && !damage.Inside && (damage.Tail == 0 || damage.Torn)
	w.room = witnessSlackBytes - len(data)
	for subject, m := range w.entries {
		w.entries[subject] = m.Clone()
		w.room += 2 * len(m.Data)
	}
	if !w.intact || damage.Any() {
		w.room = 0
	}
	return w
}

func (w *witness) get(subject string) storefile.Message {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.entries[subject]
}

// state returns running or stopped, or "" if it is not known.
func (w *witness) state() string { return string(w.get(stateSubject).Data) }

func (w *witness) setState(state string) {
	w.put(storefile.Message{Subject: []byte(stateSubject), Data: []byte(state)})
}

// end returns the end of the partition with the given subject.
func (w *witness) end(partition string) natsource.LogEnd {
	m := w.get(endPrefix + partition)
	next, _ := binary.Varint(m.Data)
	return natsource.LogEnd{Seq: m.Seq, Next: next}
}

// raiseEnd records the end of a partition, unless a later one is known.
func (w *witness) raiseEnd(partition string, end natsource.LogEnd) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if end.Seq > w.entries[endPrefix+partition].Seq {
		w.putLocked(storefile.Message{Subject: []byte(endPrefix + partition), Seq: end.Seq, Data: binary.AppendVarint(nil, end.Next)})
	}
}

// purgedBelow returns the sequence below which a purge may have removed the messages of a stream, or 0 if that is not known.
func (w *witness) purgedBelow(stream string) uint64 { return w.get(purgePrefix + stream).Seq }

func (w *witness) setPurgedBelow(stream string, seq uint64) {
	if seq != w.purgedBelow(stream) {
		w.put(storefile.Message{Subject: []byte(purgePrefix + stream), Seq: seq})
	}
}

// records returns the entries whose subjects begin with prefix.
func (w *witness) records(prefix string) map[string]storefile.Message {
	w.mu.Lock()
	defer w.mu.Unlock()
	found := maps.Clone(w.entries)
	maps.DeleteFunc(found, func(subject string, _ storefile.Message) bool { return !strings.HasPrefix(subject, prefix) })
	return found
}

// keepOnly removes the entries whose subjects begin with prefix, except those for whose rest the function wanted returns true.
func (w *witness) keepOnly(prefix string, wanted func(rest string) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	before := len(w.entries)
	maps.DeleteFunc(w.entries, func(subject string, _ storefile.Message) bool {
		rest, ok := strings.CutPrefix(subject, prefix)
		return ok && !wanted(rest)
	})
	if len(w.entries) < before && !w.closed {
		w.writeWhole()
	}
}

// put adds an entry, and takes over its memory.
func (w *witness) put(m storefile.Message) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.putLocked(m)
}

func (w *witness) putLocked(m storefile.Message) {
	if len(m.Header) == 0 {
		m.Header = []byte(storefile.EmptyHeader) // without a header, the checksum would not fix where the subject ends
	}
	old, known := w.entries[string(m.Subject)]
	if w.closed || (known && old.Seq == m.Seq && bytes.Equal(old.Data, m.Data) && w.room > 0) {
		return
	}
	w.entries[string(m.Subject)] = m
	entry := w.codec.Append(nil, m)
	if w.room -= len(entry); w.room < 0 {
		w.writeWhole()
		return
	}
	var err error
	if w.file == nil {
		w.file, err = os.OpenFile(w.path, os.O_WRONLY|os.O_APPEND, 0)
	}
	if err == nil {
		_, err = w.file.Write(entry)
	}
	if err != nil {
		w.giveUpFile()
	}
}

// writeWhole replaces the file by one with only the current entries. The caller holds w.mu.
func (w *witness) writeWhole() {
	if time.Since(w.failedAt) < witnessRetry {
		return
	}
	w.closeFile()
	var data []byte
	for subject, m := range w.entries {
		if subject != stateSubject {
			data = w.codec.Append(data, m)
		}
	}
	data = w.codec.Append(data, w.entries[stateSubject]) // the state comes last, so that a file that is cut short is not intact
	if err := atomicfile.WriteFile(w.path, data, 0o600); err != nil {
		w.giveUpFile()
		return
	}
	w.room = len(data) + witnessSlackBytes
}

// giveUpFile removes a file that lacks an entry, because the next check would trust it.
func (w *witness) giveUpFile() {
	w.closeFile()
	_ = os.Remove(w.path) // if even this fails, the disk accepts no messages either
	w.room, w.failedAt = -1, time.Now()
}

func (w *witness) closeFile() {
	if w.file != nil {
		_ = w.file.Close() // every write has been checked
		w.file = nil
	}
}

// close makes further changes do nothing.
func (w *witness) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closeFile()
	w.closed = true
}
