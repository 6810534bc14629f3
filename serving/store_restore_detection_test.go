package serving

import (
	"slices"
	"testing"
	"time"

	"gocloud.dev/blob"
)

// A store that was restored from a backup reuses version numbers that a replica has already loaded. The replica unloads
// everything and serves the store's versions. A store that is missing entirely changes nothing.
func TestRestoredStore(t *testing.T) {
	w := start(t, Config{Models: []string{"m"}})
	if err := w.store.WriteAll(t.Context(), clusterBlob, []byte("{}"), nil); err != nil {
		t.Fatal(err)
	}
	for n := range int64(4) {
		w.publish("m", n+1)
	}
	drop := func(prefix string, from string) {
		t.Helper()
		it := w.store.List(&blob.ListOptions{Prefix: prefix})
		for o, err := it.Next(t.Context()); err == nil; o, err = it.Next(t.Context()) {
			if o.Key >= prefix+from {
				if err := w.store.Delete(t.Context(), o.Key); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	served := func() []int64 { return w.server.model("m").loadedVersionNumbers() }
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	lives := func(n int64) {
		t.Helper()
		for end := time.Now().Add(time.Minute); w.server.Live("m") != n || slices.Max(append(served(), 0)) != n; <-tick.C {
			w.server.Hint("m")
			if time.Now().After(end) {
				t.Fatalf("version %d serves, of %v in memory, and the store's last is %d", w.server.Live("m"), served(), n)
			}
		}
	}
	// The backup is from before version 3.
	drop("models/m/champion/", "000000003")
	drop("models/m/version/", "000000003")
	lives(2)
	// A different version 3 reuses the number, followed by a version that the replica has never seen.
	w.seq["m"] = 2
	w.publish("m", 3)
	lives(3)
	drop("models/m/champion/", "000000003")
	drop("models/m/version/", "000000003")
	w.seq["m"] = 2
	for n := range int64(3) {
		w.publish("m", n+3)
	}
	lives(5)
	// Remove everything, including the cluster's marker file, as if the store were not mounted.
	drop(clusterBlob, "") // remove the marker first, or a poll between the two steps would take the store for a restored backup
	drop("models/m/champion/", "")
	for range 10 { // give the replica time to poll the empty store
		w.server.Hint("m")
		<-tick.C
	}
	lives(5)
}
