// Package storetest is the conformance suite for object stores. It tests the behaviour that snapshots rely on. A
// driver's test calls Run with a function that opens an empty store.
package storetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"
	"pgregory.net/rapid"
)

// Options exempts a store from parts of the suite.
type Options struct {
	// AnyName is set if the store has no directory and therefore accepts names such as "../x".
	AnyName bool
	// NothingAtEnd is set if the store rejects ranges that begin at the end of a blob, as HTTP services do.
	NothingAtEnd bool
	// Tree is set if the store has real folders, as SeaweedFS does. Such a store sorts a folder by its name without the
	// slash, reads a folder as an empty blob, removes empty folders with a delay, and returns its own error for copying
	// a missing blob. Tidemill tolerates this: it relies on order only among names of equal length, treats an empty
	// folder as missing, and copies by reading and writing.
	Tree bool
}

// suite holds the tests that depend on the options.
type suite struct{ Options }

// Run runs the suite. open returns an empty store, which the suite closes.
func Run(t *testing.T, opts Options, open func(t *testing.T) *blob.Bucket) {
	s := suite{opts}
	tests := []struct {
		name string
		f    func(t *testing.T, b *blob.Bucket)
	}{
		{"ReadBack", testReadBack}, {"Ranges", func(t *testing.T, b *blob.Bucket) { testRangeReads(t, b, !opts.NothingAtEnd) }}, {"Missing", s.testMissingBlob}, {"CreateOnly", testCreateOnly},
		{"CreateOnlyRace", testCreateOnlyRace}, {"Replace", testReplace}, {"Cancelled", testCancelledWrite},
		{"List", s.testList}, {"ListPages", testListPages}, {"Delete", s.testDelete}, {"Copy", s.testCopy}, {"Model", testAgainstMap},
	}
	if !opts.AnyName {
		tests = append(tests, struct {
			name string
			f    func(t *testing.T, b *blob.Bucket)
		}{"Names", testBlobNames})
	}
	for _, c := range tests {
		t.Run(c.name, func(t *testing.T) {
			b := open(t)
			defer func() {
				if err := b.Close(); err != nil {
					t.Errorf("close: %v", err)
				}
			}()
			c.f(t, b)
		})
	}
}

var ctx = context.Background()

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantErrorCode(t testing.TB, err error, code gcerrors.ErrorCode) {
	t.Helper()
	if gcerrors.Code(err) != code {
		t.Fatalf("error is %v (code %v), want code %v", err, gcerrors.Code(err), code)
	}
}

// sampleBytes returns n bytes of test data that vary with their position.
func sampleBytes(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i>>8) ^ byte(i*7)
	}
	return b
}

func testReadBack(t *testing.T, b *blob.Bucket) {
	for _, n := range []int{0, 1, 511, 512, 1 << 16, 3<<20 + 17} {
		name := fmt.Sprintf("a/b/size-%d", n)
		must(t, b.WriteAll(ctx, name, sampleBytes(n), nil))
		got, err := b.ReadAll(ctx, name)
		must(t, err)
		if !bytes.Equal(got, sampleBytes(n)) {
			t.Fatalf("%d bytes came back as %d other ones", n, len(got))
		}
		attrs, err := b.Attributes(ctx, name)
		must(t, err)
		if attrs.Size != int64(n) || attrs.ModTime.IsZero() {
			t.Fatalf("attributes of %d bytes: size %d, modified %v", n, attrs.Size, attrs.ModTime)
		}
	}
}

func testRangeReads(t *testing.T, b *blob.Bucket, atEnd bool) {
	want := sampleBytes(600_000)
	must(t, b.WriteAll(ctx, "r", want, nil))
	for _, c := range []struct{ offset, length int64 }{{0, 0}, {0, 10}, {5, 1}, {300_000, 200_000}, {599_999, 5}, {600_000, -1}, {7, -1}, {600_000, 3}} {
		if c.offset == int64(len(want)) && !atEnd {
			continue
		}
		r, err := b.NewRangeReader(ctx, "r", c.offset, c.length, nil)
		must(t, err)
		got, err := io.ReadAll(r)
		must(t, err)
		must(t, r.Close())
		end := int64(len(want))
		if c.length >= 0 {
			end = min(end, c.offset+c.length)
		}
		if !bytes.Equal(got, want[c.offset:end]) {
			t.Errorf("range [%d,+%d) gave %d bytes, want %d", c.offset, c.length, len(got), end-c.offset)
		}
		if r.Size() != int64(len(want)) {
			t.Errorf("range [%d,+%d): size %d, want that of the whole blob", c.offset, c.length, r.Size())
		}
	}
}

func (s suite) testMissingBlob(t *testing.T, b *blob.Bucket) {
	_, err := b.ReadAll(ctx, "no/such")
	wantErrorCode(t, err, gcerrors.NotFound)
	_, err = b.Attributes(ctx, "no/such")
	wantErrorCode(t, err, gcerrors.NotFound)
	wantErrorCode(t, b.Delete(ctx, "no/such"), gcerrors.NotFound)
	ok, err := b.Exists(ctx, "no/such")
	must(t, err)
	if ok {
		t.Error("a blob that nobody wrote exists")
	}
	must(t, b.WriteAll(ctx, "x/y", nil, nil))
	if got, err := b.ReadAll(ctx, "x"); !s.Tree || err != nil || len(got) > 0 {
		wantErrorCode(t, err, gcerrors.NotFound)
	}
}

func testCreateOnly(t *testing.T, b *blob.Bucket) {
	only := &blob.WriterOptions{IfNotExist: true}
	must(t, b.WriteAll(ctx, "c/1", []byte("first"), only))
	wantErrorCode(t, b.WriteAll(ctx, "c/1", []byte("second"), only), gcerrors.FailedPrecondition)
	got, err := b.ReadAll(ctx, "c/1")
	must(t, err)
	if string(got) != "first" {
		t.Fatalf("the second writer left %q", got)
	}
	must(t, b.Delete(ctx, "c/1"))
	must(t, b.WriteAll(ctx, "c/1", []byte("third"), only))
}

// testCreateOnlyRace lets 16 writers race to create the same blob, for up to 20 rounds. Exactly one must win, and every
// loser must be able to read the winner's data. No round starts after the first minute, because a server may delay each
// loser for seconds.
func testCreateOnlyRace(t *testing.T, b *blob.Bucket) {
	for round, began := 0, time.Now(); round < 20 && time.Since(began) < time.Minute; round++ {
		name := fmt.Sprintf("race/%d", round)
		start := make(chan struct{})
		errs := make([]error, 16)
		seen := make([]string, 16)
		var wg sync.WaitGroup
		for i := range errs {
			wg.Go(func() {
				<-start
				errs[i] = b.WriteAll(ctx, name, fmt.Appendf(nil, "writer %d", i), &blob.WriterOptions{IfNotExist: true})
				got, err := b.ReadAll(ctx, name)
				seen[i] = fmt.Sprintf("%s %v", got, err)
			})
		}
		close(start)
		wg.Wait()
		winner := -1
		for i, err := range errs {
			if err == nil {
				if winner >= 0 {
					t.Fatalf("round %d: writers %d and %d both created it", round, winner, i)
				}
				winner = i
				continue
			}
			wantErrorCode(t, err, gcerrors.FailedPrecondition)
		}
		for i, s := range seen {
			if want := fmt.Sprintf("writer %d <nil>", winner); s != want {
				t.Fatalf("round %d: writer %d then read %q, want %q", round, i, s, want)
			}
		}
	}
}

func testReplace(t *testing.T, b *blob.Bucket) {
	must(t, b.WriteAll(ctx, "same", []byte("one"), nil))
	must(t, b.WriteAll(ctx, "same", []byte("another"), nil))
	got, err := b.ReadAll(ctx, "same")
	must(t, err)
	if string(got) != "another" {
		t.Fatalf("read %q after it was replaced", got)
	}
}

func testCancelledWrite(t *testing.T, b *blob.Bucket) {
	for _, size := range []int{0, 10, 2 << 20} {
		c, cancel := context.WithCancel(ctx)
		w, err := b.NewWriter(c, "cancelled", &blob.WriterOptions{ContentType: "application/octet-stream"})
		must(t, err)
		_, err = w.Write(sampleBytes(size))
		must(t, err)
		cancel()
		if err := w.Close(); !errors.Is(err, context.Canceled) && gcerrors.Code(err) != gcerrors.Canceled {
			t.Errorf("close of a cancelled write of %d bytes: %v", size, err)
		}
		ok, err := b.Exists(ctx, "cancelled")
		must(t, err)
		if ok {
			t.Fatalf("a cancelled write of %d bytes is visible", size)
		}
	}
}

func listKeys(t testing.TB, b *blob.Bucket, prefix, delimiter string) []string {
	t.Helper()
	out := []string{}
	objects, listErr := b.List(&blob.ListOptions{Prefix: prefix, Delimiter: delimiter}).All(ctx)
	for o := range objects {
		if o.IsDir != strings.HasSuffix(o.Key, "/") {
			t.Fatalf("%q: IsDir is %v", o.Key, o.IsDir)
		}
		out = append(out, o.Key)
	}
	must(t, listErr())
	return out
}

func (s suite) testList(t *testing.T, b *blob.Bucket) {
	all := []string{"a-b/x", "a/b/c", "a/b/d", "a/e", "a0", "b/1", "b/2", "ba"}
	for _, k := range all {
		must(t, b.WriteAll(ctx, k, []byte(k), nil))
	}
	for _, c := range []struct {
		prefix, delimiter string
		want              []string
	}{
		{"", "", all},
		{"a/", "", []string{"a/b/c", "a/b/d", "a/e"}},
		{"a", "", []string{"a-b/x", "a/b/c", "a/b/d", "a/e", "a0"}},
		{"", "/", []string{"a-b/", "a/", "a0", "b/", "ba"}},
		{"a/", "/", []string{"a/b/", "a/e"}},
		{"a/b", "/", []string{"a/b/"}},
		{"a/b/", "/", []string{"a/b/c", "a/b/d"}},
		{"b/2", "", []string{"b/2"}},
		{"none/", "", []string{}},
		{"a/e/", "", []string{}},
	} {
		got := listKeys(t, b, c.prefix, c.delimiter)
		if s.Tree {
			// ignore the empty folder that the probe left behind when the store was opened
			got = slices.DeleteFunc(got, func(key string) bool { return key == "probe/" })
			slices.Sort(got)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("list of %q by %q is %q, want %q", c.prefix, c.delimiter, got, c.want)
		}
	}
}

func testListPages(t *testing.T, b *blob.Bucket) {
	var want []string
	for i := range 25 {
		k := fmt.Sprintf("p/%02d/x", i)
		want = append(want, k)
		must(t, b.WriteAll(ctx, k, []byte("x"), nil))
	}
	for _, size := range []int{1, 2, 7, 24, 25, 26} {
		var got []string
		for token := blob.FirstPageToken; len(token) > 0; {
			page, next, err := b.ListPage(ctx, token, size, &blob.ListOptions{Prefix: "p/"})
			must(t, err)
			if len(page) > size {
				t.Fatalf("a page of %d has %d objects", size, len(page))
			}
			for _, o := range page {
				if o.Size != 1 {
					t.Fatalf("%s has size %d", o.Key, o.Size)
				}
				got = append(got, o.Key)
			}
			token = next
		}
		if !slices.Equal(got, want) {
			t.Errorf("in pages of %d: %q", size, got)
		}
	}
}

func (s suite) testDelete(t *testing.T, b *blob.Bucket) {
	must(t, b.WriteAll(ctx, "d/1/a", nil, nil))
	must(t, b.WriteAll(ctx, "d/2/a", nil, nil))
	must(t, b.Delete(ctx, "d/1/a"))
	if got := listKeys(t, b, "d/", "/"); !slices.Equal(got, []string{"d/2/"}) && (!s.Tree || !slices.Equal(got, []string{"d/1/", "d/2/"})) {
		t.Errorf("after a delete the folders are %q", got)
	}
	must(t, b.WriteAll(ctx, "d/1/b", nil, nil))
	if got := listKeys(t, b, "", ""); !slices.Equal(got, []string{"d/1/b", "d/2/a"}) {
		t.Errorf("after a write into a folder that had become empty: %q", got)
	}
}

func (s suite) testCopy(t *testing.T, b *blob.Bucket) {
	must(t, b.WriteAll(ctx, "from", sampleBytes(1000), nil))
	must(t, b.Copy(ctx, "deep/to", "from", nil))
	got, err := b.ReadAll(ctx, "deep/to")
	must(t, err)
	if !bytes.Equal(got, sampleBytes(1000)) {
		t.Error("the copy differs")
	}
	if err := b.Copy(ctx, "x", "missing", nil); !s.Tree || err == nil {
		wantErrorCode(t, err, gcerrors.NotFound)
	}
}

func testBlobNames(t *testing.T, b *blob.Bucket) {
	for _, bad := range []string{"..", "../x", "a/../../x", "a/..", "/etc/x", "a//b", "a/", ".", "./a", `a\b`, "C:x", "a\x00b", "a\nb",
		"FORMAT", "LOCK", "format", ".tmp/1", strings.Repeat("n", 256)} {
		wantErrorCode(t, b.WriteAll(ctx, bad, []byte("x"), nil), gcerrors.InvalidArgument)
		if _, err := b.ReadAll(ctx, bad); err == nil {
			t.Errorf("%q can be read", bad)
		}
		if err := b.Delete(ctx, bad); err == nil {
			t.Errorf("%q can be deleted", bad)
		}
	}
	for _, good := range []string{"a.b-c_d", "..a/...b", "ü/ß", "sub/FORMAT", strings.Repeat("n", 255)} {
		must(t, b.WriteAll(ctx, good, []byte("x"), nil))
		_, err := b.ReadAll(ctx, good)
		must(t, err)
	}
	if got := listKeys(t, b, "../", ""); len(got) != 0 {
		t.Errorf("list of ../ shows %q", got)
	}
}

// testAgainstMap applies random operations to the store and to a map, and compares the results.
func testAgainstMap(t *testing.T, b *blob.Bucket) {
	trial := 0
	rapid.Check(t, func(r *rapid.T) {
		trial++
		root := fmt.Sprintf("t%d/", trial)
		want := map[string]string{}
		name := rapid.SampledFrom([]string{"a", "b/c", "b/d", "b/e/f", "g-h"})
		for range rapid.IntRange(1, 12).Draw(r, "steps") {
			k := name.Draw(r, "name")
			v := rapid.StringN(0, 8, -1).Draw(r, "value")
			_, had := want[k]
			switch rapid.SampledFrom([]string{"write", "create", "delete", "read"}).Draw(r, "op") {
			case "write":
				if err := b.WriteAll(ctx, root+k, []byte(v), nil); err != nil {
					r.Fatal(err)
				}
				want[k] = v
			case "create":
				err := b.WriteAll(ctx, root+k, []byte(v), &blob.WriterOptions{IfNotExist: true})
				if had != (gcerrors.Code(err) == gcerrors.FailedPrecondition) || !had && err != nil {
					r.Fatalf("create, existing %v: %v", had, err)
				}
				if !had {
					want[k] = v
				}
			case "delete":
				err := b.Delete(ctx, root+k)
				if had != (err == nil) {
					r.Fatalf("delete, existing %v: %v", had, err)
				}
				delete(want, k)
			case "read":
				got, err := b.ReadAll(ctx, root+k)
				if had != (err == nil) || string(got) != want[k] {
					r.Fatalf("read %q, %v; want %q, existing %v", got, err, want[k], had)
				}
			}
		}
		var list []string
		for k := range want {
			list = append(list, root+k)
		}
		slices.Sort(list)
		if got := listKeys(t, b, root, ""); !slices.Equal(got, list) {
			r.Fatalf("listed %q, want %q", got, list)
		}
	})
}
