package diskspace

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestDecide(t *testing.T) {
	const mb = 1 << 20
	for _, c := range []struct {
		name string
		s    DiskMeasurement
		want Plan
	}{
		{"much room", DiskMeasurement{Limit: 1000 * mb, Stored: 10 * mb, Reserved: 16 * mb, Free: 9000 * mb, Total: 10000 * mb}, Plan{Bound: 1000 * mb}},
		{"a smaller disk than the limit", DiskMeasurement{Limit: 8000 * mb, Stored: 10 * mb, Reserved: 16 * mb, Free: 50 * mb, Total: 60 * mb}, Plan{Bound: 48 * mb}},
		{"a large disk that others have nearly filled", DiskMeasurement{Limit: 8000 * mb, Stored: 10 * mb, Free: 5990 * mb, Total: 500_000 * mb}, Plan{Bound: 3000 * mb}},
		{"the same, when rows have come", DiskMeasurement{Limit: 8000 * mb, Stored: 2000 * mb, Free: 4000 * mb, Total: 500_000 * mb}, Plan{Bound: 3000 * mb}},
		{"the same, with hardly anything left", DiskMeasurement{Limit: 8000 * mb, Free: 600 * mb, Total: 500_000 * mb}, Plan{Bound: 88 * mb}},
		{"no disk to ask", DiskMeasurement{Limit: 100 * mb, Stored: 10 * mb, Free: 0}, Plan{Bound: 100 * mb}},
	} {
		if got := PlanRetention(c.s); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
	if p := PlanRetention(DiskMeasurement{Limit: 100 * mb, Stored: 85 * mb, Reserved: 90 * mb}); p.Level != Tight || p.Drop < 14*mb || p.Drop > 16*mb {
		t.Errorf("above the first mark: %+v", p)
	}
	if p := PlanRetention(DiskMeasurement{Limit: 100 * mb, Stored: 99 * mb, Reserved: 100 * mb}); p.Level != Full {
		t.Errorf("above the second mark: %+v", p)
	}
	if p := PlanRetention(DiskMeasurement{Limit: 100 * mb, Stored: 60 * mb, Reserved: 96 * mb}); p.Settle != 18*mb {
		t.Errorf("a partition may need what another one has reserved: %+v", p)
	}
	if p := PlanRetention(DiskMeasurement{Limit: 200 * mb, Stored: 60 * mb, Reserved: 70 * mb, Free: -10 * mb, Total: 100 * mb}); p.Bound != 30*mb || p.Drop < 35*mb {
		t.Errorf("more in use than there is: %+v", p)
	}
	if p := PlanRetention(DiskMeasurement{Limit: 20 * mb, Stored: 50 * mb, Reserved: 64 * mb}); p.Level != Full || p.Settle != 44*mb || p.Drop < 35*mb {
		t.Errorf("a smaller limit than what is stored: %+v", p)
	}
}

// On any disk, the limit for topics leaves the spare space that snapshots and records need.
func TestBoundLeavesRoom(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := DiskMeasurement{
			Limit: rapid.Int64Range(1, 1<<40).Draw(t, "limit"), Stored: rapid.Int64Range(0, 1<<40).Draw(t, "stored"),
			Free: rapid.Int64Range(0, 1<<40).Draw(t, "free"),
		}
		s.Reserved = s.Stored + rapid.Int64Range(0, 1<<40).Draw(t, "unused")
		// other files take at least 1 byte, because a Total of 0 would mean an unknown disk size
		s.Total = s.Stored + s.Free + rapid.Int64Range(1, 1<<40).Draw(t, "others")
		p := PlanRetention(s)
		if p.Bound > s.Limit || p.Bound < 0 {
			t.Fatalf("%+v: %+v", s, p)
		}
		if more := p.Bound - s.Stored; more > 0 && s.Free-more < HeadroomBytes(s.Total, s.Stored+s.Free) {
			t.Fatalf("%+v: %+v leaves %d free", s, p, s.Free-more)
		}
		if (p.Drop > 0) != (p.Level > Roomy) && s.Stored > 100 {
			t.Fatalf("%+v: %+v", s, p)
		}
	})
}

func TestReserve(t *testing.T) {
	dir := t.TempDir()
	r := NewEmergencyReserve(dir, 0)
	free, total, ok := Disk(dir)
	if !ok || free < 4*r.size(total) {
		t.Skip("the disk is not known, or nearly full")
	}
	for range 2 {
		if err := r.Take(); err != nil {
			t.Fatal(err)
		}
	}
	st, err := os.Stat(filepath.Join(dir, reserveName))
	if err != nil || st.Size() != r.size(total) {
		t.Fatalf("%v %v", st, err)
	}
	if r.ReleaseIfNearlyFull() {
		t.Error("the reserve was given away while there was room")
	}
}

// A quota behaves like a disk of that size, and accounts for stream growth since the files were counted.
func TestQuota(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "rows"), make([]byte, 10<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, total, ok := Disk(dir); !ok || total < 200<<20 {
		t.Skip("the disk is not known, or small")
	}
	const most = 100 << 20
	q := NewQuota(dir, most)
	for stored, want := range map[int64]int64{8 << 20: 90 << 20, 18 << 20: 80 << 20, 0: 90 << 20, 1 << 30: 98<<20 - 1<<30} {
		q.mu.Lock()
		// pretending that the last count took an hour prevents a recount
		q.used, q.stored, q.counted, q.took = UsedBytes(dir), 8<<20, time.Now(), time.Hour
		q.mu.Unlock()
		if free, total, ok := q.Disk(stored); !ok || total != most || free != want {
			t.Errorf("with %d stored: %d of %d are free, want %d", stored, free, total, want)
		}
	}
	if q.Short() || !NewQuota(dir, 10<<20+100<<10).Short() {
		t.Error("short is a disk with less than a twentieth free")
	}
	all, _, _ := NewQuota(dir, 0).Disk(0)
	if real, _, _ := Disk(dir); all < real/2 {
		t.Errorf("without a quota %d are free of %d", all, real)
	}
	if CheckMinimumQuota(1<<20) == nil || CheckMinimumQuota(0) != nil {
		t.Error("a megabyte is too little, and 0 is the whole disk")
	}
}

// Old versions are deleted to free space only if they, and not the topics, are filling the disk.
func TestCrowds(t *testing.T) {
	const gb = 1 << 30
	for _, c := range []struct {
		name  string
		s     DiskMeasurement
		level Level
		want  bool
	}{
		{"topics that take all that is free", DiskMeasurement{Limit: 100 * gb, Stored: 80 * gb, Free: 10 * gb, Total: 100 * gb}, Roomy, false},
		{"a job that is behind", DiskMeasurement{Limit: 100 * gb, Stored: 80 * gb, Free: 10 * gb, Total: 100 * gb}, Full, false},
		{"versions that leave topics little", DiskMeasurement{Limit: 100 * gb, Stored: 20 * gb, Free: 10 * gb, Total: 100 * gb}, Full, true},
		{"versions that leave topics enough", DiskMeasurement{Limit: 100 * gb, Stored: 20 * gb, Free: 10 * gb, Total: 100 * gb}, Roomy, false},
		{"a store on a disk of its own", DiskMeasurement{Free: 50 * gb, Total: 100 * gb}, Roomy, false},
		{"one that fills", DiskMeasurement{Free: 12 * gb, Total: 100 * gb}, Roomy, true},
		{"no disk to ask", DiskMeasurement{}, Roomy, false},
	} {
		if got := c.s.MustDeleteVersions(c.level); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}
