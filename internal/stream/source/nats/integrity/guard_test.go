package integrity

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/broker/storefile"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
)

const partition0, partition1 = "TIDEMILL_ev_0", "TIDEMILL_ev_1"

// fill stores 40 messages of 3 rows in each partition, and the records kept and changed. It deletes the record gone. With large set,
// partition 0 gets several blocks, and loses its first messages to a purge.
func (s *store) fill(large bool) {
	s.t.Helper()
	for i := range int64(40) {
		size := 10
		if large && i%2 == 0 {
			size = 200_000
		}
		s.append(0, 3*i, 3, size)
		s.append(1, 3*i, 3, 10)
	}
	ctx := s.t.Context()
	_, keptErr := s.records.Create(ctx, "kept", []byte("kept value"))
	changed, changedErr := s.records.Create(ctx, "changed", []byte("old value"))
	gone, goneErr := s.records.Create(ctx, "gone", []byte("gone value"))
	_, updateErr := s.records.Update(ctx, "changed", []byte("new value"), changed)
	must(s.t, errors.Join(keptErr, changedErr, goneErr, updateErr, s.records.Delete(ctx, "gone", gone)))
	if large {
		must(s.t, errors.Join(s.topic.Retain(ctx, "job", tidemill.Cut{0, 0}), s.topic.Retain(ctx, "job", tidemill.Cut{9, 0})))
		_, err := s.stream.DropRowsToFreeSpace(ctx, 1<<30, false)
		must(s.t, err)
		if s.info().First[0] != 9 {
			s.t.Fatalf("after the purge the topic begins at %v", s.info().First)
		}
	}
	s.awaitWitness()
}

func (s *store) checkRecords() {
	s.t.Helper()
	entries, err := s.records.List(s.t.Context(), "")
	must(s.t, err)
	got := ""
	for _, e := range entries {
		got += fmt.Sprintf("%s: %s; ", e.Key, e.Value)
	}
	if want := "changed: new value; kept: kept value; "; got != want {
		s.t.Errorf("the records are %q, want %q", got, want)
	}
}

// intactOffsets returns the offsets of a partition whose messages are unchanged in dir. It reads them from the files of the original.
func intactOffsets(t *testing.T, original, dir, name string) (intact []int64) {
	from, to := streamIn(original, name), streamIn(dir, name)
	blocks, err := from.Blocks()
	must(t, err)
	for _, b := range blocks {
		was, err := os.ReadFile(from.BlockPath(b.Number))
		must(t, err)
		is, _ := os.ReadFile(to.BlockPath(b.Number)) // the file may have been removed
		at := 0
		from.Codec(b.Number).Scan(was, func(m storefile.Message) {
			end := at + len(from.Codec(b.Number).Append(nil, m))
			if _, deletes := m.Deletes(); !deletes && end <= len(is) && bytes.Equal(was[at:end], is[at:end]) {
				intact = append(intact, int64(3*m.Seq-3), int64(3*m.Seq-2), int64(3*m.Seq-1))
			}
			at = end
		})
	}
	return intact
}

// damageAtRandom damages one file or folder, and describes what it did. It prefers blocks, and in them the beginning of a message.
func damageAtRandom(t *testing.T, r *rand.Rand, dir string) string {
	files := filesIn(t, dir)
	if r.IntN(3) > 0 {
		files = slices.DeleteFunc(files, func(f string) bool { return !strings.HasSuffix(f, ".blk") })
	}
	path := files[r.IntN(len(files))]
	data, err := os.ReadFile(path)
	must(t, err)
	at := r.IntN(len(data) + 1)
	if i := max(bytes.LastIndex(data[:at], []byte("tm.ev.")), bytes.LastIndex(data[:at], []byte("$KV."))); i >= 22 && r.IntN(2) == 0 {
		at = i - 22 + r.IntN(2)*r.IntN(60)
	}
	switch action := r.IntN(8); {
	case action == 0 && strings.HasSuffix(path, ".blk"):
		path = filepath.Dir(filepath.Dir(path))
		fallthrough
	case action <= 1 || at >= len(data):
		must(t, os.RemoveAll(path))
		return "removed " + path
	case action <= 3:
		edit(t, path, func(b []byte) []byte { return b[:at] })
		return fmt.Sprintf("cut %s at %d", path, at)
	case action == 4:
		edit(t, path, func(b []byte) []byte { clear(b[at:min(len(b), at+512)]); return b })
		return fmt.Sprintf("cleared %s from %d", path, at)
	}
	bit := r.IntN(8)
	edit(t, path, func(b []byte) []byte { b[at] ^= 1 << bit; return b })
	return fmt.Sprintf("flipped bit %d of byte %d of %s", bit, at, path)
}

// After any damage to one file, every intact row and every record is there, the lost rows are reported, and no offset is used again.
func TestDamageCostsOnlyTheDamagedMessages(t *testing.T) {
	var originals []string
	for _, large := range []bool{false, true} {
		s := open(t, newDir(t))
		s.fill(large)
		killed := copyDir(t, s.dir)
		s.close()
		originals = append(originals, killed, s.dir)
	}
	seed := testrun.Seed(t)
	for i := range uint64(testrun.Size(testrun.SlowSize(t, 12, 100), 2000)) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, i))
			original := originals[i%4]
			dir := copyDir(t, original)
			t.Log(damageAtRandom(t, r, dir))
			intact := [][]int64{intactOffsets(t, original, dir, partition0), intactOffsets(t, original, dir, partition1)}
			first := tidemill.Cut{9 * int64(i%4/2), 0}
			for next := int64(120); next <= 121; next++ { // the second start finds nothing new
				s := open(t, dir)
				s.checkRecords()
				if got := s.info().First; got[0] > first[0] || got[1] > first[1] {
					t.Errorf("the topic begins at %v, want %v", got, first)
				}
				for p := range 2 {
					s.append(p, next, 1, 10)
					lost, reported := s.lostOffsets(p), s.reportedOffsets(p)
					if !slices.Equal(lost, reported) || slices.ContainsFunc(lost, func(at int64) bool { return slices.Contains(intact[p], at) }) {
						t.Errorf("partition %d has lost %v and reports %v; intact are %v", p, lost, reported, intact[p])
					}
				}
				s.close()
			}
		})
	}
}

// The guard reads what the server writes, and its configurations are the real ones.
func TestFormatsMatchTheServer(t *testing.T) {
	s := open(t, newDir(t))
	s.fill(true)
	js, err := jetstream.New(s.nc)
	must(t, err)
	stream, err := js.Stream(t.Context(), partition1)
	must(t, err)
	must(t, errors.Join(stream.DeleteMsg(t.Context(), 5), stream.SecureDeleteMsg(t.Context(), 9))) // an operator's deletion is no damage
	s.close()
	f, err := check(s.dir, buckets, readWitness(s.dir), true)
	must(t, err)
	for _, p := range f.plans {
		if !p.hasConfig || p.changesMessages() || p.undecided != "" {
			t.Errorf("%s counts as damaged: %+v", p.stream.Name(), p)
		}
		if p.template == nil {
			continue
		}
		if _, blocks, _ := listStream(p.stream); !p.isBucket() && !p.stream.IsIndexed(blocks) {
			t.Errorf("%s does not count as closed cleanly", p.stream.Name())
		}
		got, want := *p.template, p.config.StreamConfig
		delete(want.Metadata, "_nats.req.level")
		if len(want.Metadata) == 0 {
			want.Metadata = nil
		}
		want.FirstSeq = 0
		if !p.isBucket() {
			got.MaxBytes, got.MaxConsumers, got.MaxMsgsPerSubject, got.MaxMsgSize = want.MaxBytes, -1, -1, -1
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("the template is\n%+v, want\n%+v", got, want)
		}
	}
}

// killedStore returns the directory of a small store whose broker was killed.
func killedStore(t *testing.T) string {
	s := open(t, newDir(t))
	s.fill(false)
	return copyDir(t, s.dir)
}

func TestDamagedBytesAreKept(t *testing.T) {
	dir := killedStore(t)
	block := streamIn(dir, partition1).BlockPath(1)
	edit(t, block, flipIn("row-31;"))
	damaged, err := os.ReadFile(block)
	must(t, err)
	s := open(t, dir)
	if !slices.ContainsFunc(filesIn(t, QuarantineDir(dir)), func(f string) bool { kept, _ := os.ReadFile(f); return bytes.Equal(kept, damaged) }) {
		t.Error("the damaged block is not in the quarantine")
	}
	checkLosses := func(want string) {
		t.Helper()
		incidents, err := ReadIncidents(dir)
		if got := incidents.Describe(); err != nil || !reflect.DeepEqual(got, map[string]string{"ev": want}) {
			t.Errorf("the losses are %v, want %q: %v", got, want, err)
		}
	}
	checkLosses("topic ev has lost 3 of its rows to damage on the stream's disk: offsets [30,33) of partition 1")

	// A second incident covers the same offsets, which count once.
	s.close()
	must(t, os.Remove(block))
	open(t, dir)
	checkLosses("topic ev has lost 120 of its rows to damage on the stream's disk: offsets [0,120) of partition 1")
}

// A write that a kill or a full disk has interrupted is no damage, with or without the witness.
func TestTornWriteIsCutOff(t *testing.T) {
	original := killedStore(t)
	for _, witnessed := range []bool{true, false} {
		dir := copyDir(t, original)
		for _, block := range []string{streamIn(dir, partition0).BlockPath(1), streamIn(dir, buckets[0].Name).BlockPath(1)} {
			edit(t, block, func(b []byte) []byte { return append(b, b[:60]...) })
		}
		if !witnessed {
			must(t, os.Remove(filepath.Join(dir, witnessFile)))
		}
		open(t, dir).append(0, 120, 1, 10)
		if exists(QuarantineDir(dir)) {
			t.Errorf("with witness %t, there is an incident", witnessed)
		}
	}
}

// The end of an append is known at once, also if another process made it, and so a cut between two messages is found.
func TestCutRightAfterAnAppend(t *testing.T) {
	for _, remote := range []bool{false, true} {
		s := open(t, newDir(t))
		if remote {
			other, err := natsource.New(s.nc, natsource.Config{})
			must(t, err)
			defer other.Close()
			s.topic, err = other.Open(t.Context(), "ev")
			must(t, err)
		}
		s.append(0, 0, 3, 10)
		block, err := os.Stat(streamIn(s.dir, partition0).BlockPath(1))
		must(t, err)
		s.append(0, 3, 2, 10)
		subject := endPrefix + "tm.ev." + s.info().Identity + ".0"
		proctest.Until(t, time.Minute, "the witness", func() bool {
			w := s.guard.witness.Load()
			return (!remote || w.get(subject).Seq == 2) && bytes.Contains(w.get("$KV."+natsource.TopicsBucket+".t.ev").Data, []byte("ready"))
		})
		w := readWitness(s.dir)
		if got := w.end(strings.TrimPrefix(subject, endPrefix)); got != (natsource.LogEnd{Seq: 2, Next: 5}) {
			t.Fatalf("with remote %t, the witness has the end %v", remote, got)
		}
		dir := copyDir(t, s.dir)
		must(t, os.Truncate(streamIn(dir, partition0).BlockPath(1), block.Size()))
		after := open(t, dir)
		after.append(0, 5, 1, 10)
		if got := after.reportedOffsets(0); !slices.Equal(got, []int64{3, 4}) {
			t.Errorf("with remote %t, the lost offsets are %v", remote, got)
		}
	}
}

// Where the guard cannot decide, it changes nothing, and Repair keeps all that is intact.
func TestRefusalAndRepair(t *testing.T) {
	original := killedStore(t)
	withoutWitness := func(damage func(dir string)) func(string) {
		return func(dir string) {
			must(t, os.Remove(filepath.Join(dir, witnessFile)))
			damage(dir)
		}
	}
	replaceByLink := func(path, target string) { must(t, errors.Join(os.RemoveAll(path), os.Symlink(target, path))) }
	for _, c := range []struct {
		name   string
		damage func(dir string)
		lost   [2]int
		says   string
	}{
		{"the last message", withoutWitness(func(dir string) { edit(t, streamIn(dir, partition0).BlockPath(1), flipIn("row-119;")) }), [2]int{3, 0}, "at least 3 of its rows"},
		{"a partition", withoutWitness(func(dir string) { must(t, os.RemoveAll(string(streamIn(dir, partition1)))) }), [2]int{0, 120}, "at least 120 of its rows"},
		{"a record", withoutWitness(func(dir string) { edit(t, streamIn(dir, buckets[1].Name).BlockPath(2), flipIn("old value")) }), [2]int{}, "destroyed records"},
		{"all streams", func(dir string) { must(t, os.RemoveAll(filepath.Join(dir, "jetstream"))) }, [2]int{120, 120}, "lost 240 of its rows"},
		// Unlike a missing permission, a loop of links also stops root.
		{"an unreadable configuration", func(dir string) {
			replaceByLink(streamIn(dir, partition0).Path(storefile.ConfigFile), storefile.ConfigFile)
		}, [2]int{}, ""},
		{"an unreadable block", func(dir string) { replaceByLink(streamIn(dir, partition0).BlockPath(1), "1.blk") }, [2]int{120, 0}, "lost 120 of its rows"},
		{"a stream that the server deletes", func(dir string) { replaceByLink(streamIn(dir, partition0).Path(storefile.ConsumersDir), "nowhere/obs") }, [2]int{}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			if runtime.GOOS == "windows" {
				t.Skip("the test needs symbolic and hard links")
			}
			dir := copyDir(t, original)
			c.damage(dir)
			if _, err := tryOpen(t, dir); !errors.Is(err, tidemill.ErrCorrupt) || exists(QuarantineDir(dir)) {
				t.Fatalf("the start returned %v, and has an incident: %t", err, exists(QuarantineDir(dir)))
			}
			if folder, err := Repair(dir, buckets); err != nil || !exists(folder) {
				t.Fatalf("Repair returned %q, %v", folder, err)
			}
			s := open(t, dir)
			s.checkRecords()
			for p, want := range c.lost {
				s.append(p, 120, 1, 10)
				if got := s.lostOffsets(p); len(got) != want || !slices.Equal(got, s.reportedOffsets(p)) {
					t.Errorf("partition %d has lost %v and reports %v, want %d rows", p, got, s.reportedOffsets(p), want)
				}
			}
			incidents, err := ReadIncidents(dir)
			if said := fmt.Sprint(incidents.Describe()); err != nil || !strings.Contains(said, c.says) {
				t.Errorf("the losses are %s, want %q: %v", said, c.says, err)
			}
		})
	}
}

// A missing first block is a loss, unless a purge has removed it. A purge on a full disk may not get to store the topic's floor.
func TestMissingFirstBlock(t *testing.T) {
	for _, purged := range []bool{false, true} {
		s := open(t, newDir(t))
		for i := range int64(12) {
			s.append(0, i, 1, 800_000)
		}
		w, files := s.guard.witness.Load(), streamIn(s.dir, partition0)
		want := uint64(1)
		if purged {
			js, err := jetstream.New(s.nc)
			must(t, err)
			stream, err := js.Stream(t.Context(), partition0)
			must(t, err)
			want = 12
			must(t, stream.Purge(t.Context(), jetstream.WithPurgeSequence(want)))
		}
		proctest.Until(t, time.Minute, "the witness", func() bool { return w.purgedBelow(partition0) == want })
		s.awaitWitness()
		dir := copyDir(t, s.dir)
		if exists(files.BlockPath(1)) == purged {
			t.Fatalf("with purged %t, the first block exists: %t", purged, !purged)
		}
		must(t, removeIfExists(streamIn(dir, partition0).BlockPath(1)))
		s = open(t, dir)
		if lost := s.reportedOffsets(0); (len(lost) == 0) != purged || !slices.Equal(lost, s.lostOffsets(0)) {
			t.Errorf("with purged %t, the partition has lost %v and reports %v", purged, s.lostOffsets(0), lost)
		}
	}
}

// If the process ends after the server has deleted a stream, the next start puts it back.
func TestInterruptedStartLosesNoStream(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("streams are not linked on Windows")
	}
	dir := killedStore(t)
	must(t, errors.Join(linkStreams(dir), os.RemoveAll(string(streamIn(dir, partition0)))))
	if s := open(t, dir); len(s.lostOffsets(0)) > 0 || s.info().Next[0] != 120 || exists(filepath.Join(dir, linksDir)) {
		t.Errorf("the partition has lost %v, or the links are still there", s.lostOffsets(0))
	}
}

// A witness that missed a deletion, because an earlier release ran meanwhile, does not bring the record back.
func TestOutdatedWitnessIsIgnored(t *testing.T) {
	s := open(t, newDir(t))
	s.fill(false)
	_, err := s.records.Create(t.Context(), "late", []byte("late value"))
	must(t, err)
	s.awaitWitness()
	outdated, err := os.ReadFile(filepath.Join(s.dir, witnessFile))
	must(t, err)
	js, err := jetstream.New(s.nc)
	must(t, err)
	stream, err := js.Stream(t.Context(), buckets[1].Name)
	must(t, err)
	last := stream.CachedInfo().State.LastSeq
	s.close()
	// The record and its marker are gone, and later records follow.
	files := streamIn(s.dir, buckets[1].Name)
	var block []byte
	edit(t, files.BlockPath(2), func(b []byte) []byte {
		files.Codec(2).Scan(b, func(m storefile.Message) {
			if m.Seq == last {
				m.Seq, m.Subject, m.Data = last+2, []byte("$KV."+recordsBucket+".kept"), []byte("kept value")
			}
			block = files.Codec(2).Append(block, m)
		})
		return block
	})
	must(t, errors.Join(os.WriteFile(filepath.Join(s.dir, witnessFile), outdated, 0o600), os.Remove(files.Path(storefile.BlocksDir, storefile.IndexFile))))
	open(t, s.dir).checkRecords()
}

// After a clean stop, a large partition is read while the server runs. Damage in it ends the broker, and the next start repairs it.
func TestLargePartitionIsReadInTheBackground(t *testing.T) {
	s := open(t, newDir(t))
	for i := range int64(quickBytes/800_000 + 2) {
		s.append(0, i, 1, 800_000)
	}
	s.close()
	edit(t, streamIn(s.dir, partition0).BlockPath(1), flipIn("row-1;"))
	if s = open(t, s.dir); exists(QuarantineDir(s.dir)) {
		t.Fatal("the start has read the partition")
	}
	if err := s.broker.AwaitFailure(t.Context()); !strings.Contains(fmt.Sprint(err), "block 1 of "+partition0) {
		t.Fatalf("the broker ended with %v", err)
	}
	s.close()
	if s = open(t, s.dir); !slices.Equal(s.lostOffsets(0), []int64{1}) || !slices.Equal(s.reportedOffsets(0), []int64{1}) {
		t.Errorf("the partition has lost %v and reports %v", s.lostOffsets(0), s.reportedOffsets(0))
	}
}

// A witness that cannot be written is removed, and returns whole. It does not grow with the number of appends.
func TestWitnessFile(t *testing.T) {
	dir := t.TempDir()
	w := readWitness(dir)
	defer w.close()
	w.setState(running)
	for seq := range uint64(50_000) {
		w.raiseEnd("p", natsource.LogEnd{Seq: seq, Next: int64(seq)})
	}
	if info, err := os.Stat(w.path); err != nil || info.Size() > witnessSlackBytes+1000 {
		t.Fatalf("the file is %+v: %v", info, err)
	}
	must(t, w.file.Close())
	w.raiseEnd("p", natsource.LogEnd{Seq: 60_000, Next: 7})
	if readWitness(dir).intact {
		t.Fatal("the witness lacks an entry, and counts as intact")
	}
	w.failedAt = time.Time{}
	w.setState(stopped)
	if again := readWitness(dir); !again.intact || again.end("p").Next != 7 {
		t.Errorf("the witness is intact: %t, and has the end %v", again.intact, again.end("p"))
	}
}

// badSector fails every read that touches its second page.
type badSector struct{ io.ReaderAt }

func (r badSector) ReadAt(b []byte, at int64) (int, error) {
	if at < 8192 && at+int64(len(b)) > 4096 {
		return 0, errors.New("input/output error")
	}
	return r.ReaderAt.ReadAt(b, at)
}

func TestReadAroundErrors(t *testing.T) {
	want := bytes.Repeat([]byte{1}, 10_000)
	got, whole := readAroundErrors(badSector{bytes.NewReader(want)}, 10_000)
	clear(want[4096:8192])
	if whole || !bytes.Equal(got, want) {
		t.Errorf("whole is %t, and %d bytes were read", whole, bytes.Count(got, []byte{1}))
	}
}
