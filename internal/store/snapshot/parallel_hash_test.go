package snapshot

import (
	"crypto/sha256"
	"encoding/hex"
	"math/rand/v2"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// TestSums hashes files of random lengths, some concurrently. Each result must equal the standard SHA-256 of the file.
func TestSums(t *testing.T) {
	seed := testrun.Seed(t)
	for _, together := range []bool{false, true} {
		if together && !kernel.HasSIMDSHA256() {
			t.Skip("this machine or build hashes one file at a time")
		}
		all := newParallelHasher()
		all.together = together
		const files = 60
		var got, want [files]string
		var g errgroup.Group
		g.SetLimit(10)
		for k := range files {
			rng := rand.New(rand.NewPCG(seed, uint64(k)))
			g.Go(func() error {
				// Lengths include whole pages, zero, and values close to a block or page boundary.
				n := max(0, rng.IntN(12)*pageBytes+rng.IntN(3)*rng.IntN(pageBytes)+rng.IntN(130)-65)
				data := make([]byte, n)
				_, _ = rand.NewChaCha8([32]byte{byte(k), byte(seed)}).Read(data)
				sum := sha256.Sum256(data)
				want[k] = hex.EncodeToString(sum[:])
				f, page := all.startFile(), pages.Get().(*[]byte)
				for ; len(data) >= pageBytes; data = data[pageBytes:] {
					*page = append(*page, data[:pageBytes]...)
					page = f.add(page)
				}
				*page = append(*page, data...)
				f.addLastPage(page, &got[k])
				if k%7 == 0 {
					all.finish()
					if got[k] != want[k] {
						t.Errorf("file %d of %d bytes, while others are written: %s, want %s", k, n, got[k], want[k])
					}
				}
				return nil
			})
		}
		if err := g.Wait(); err != nil {
			t.Fatal(err)
		}
		all.finish()
		if got != want {
			t.Errorf("together %v: hashes are others than one by one", together)
		}
		if all.waiting != 0 || len(all.files)+len(all.ended) != 0 {
			t.Errorf("together %v: %d bytes of %d files still wait", together, all.waiting, len(all.files))
		}
	}
}
