package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// Summary describes one restorable backup (a Cut).
type Summary struct {
	Number  int64     `json:"number"`
	At      time.Time `json:"at,omitzero"` // time of the backup; zero if its record is damaged
	Cluster string    `json:"cluster,omitempty"`
	Files   int       `json:"files"` // number of files, including those shared with other backups
	Bytes   int64     `json:"bytes"` // total size of the backup's files
	// Verified is true if every file was read and compared with its checksum.
	Verified bool `json:"verified"`
	// Damage has one message for each reason why the backup cannot be restored.
	Damage []string `json:"damage,omitempty"`
}

// ListOptions controls which backups List describes and how thoroughly it checks them.
type ListOptions struct {
	// Verify makes List read every file, and check that the backup has the rows that each job and pipe needs. Otherwise
	// List checks only that the files exist and have the right size.
	Verify bool
	// Only is the number of the one backup to list; 0 lists all.
	Only int64
	// Progress, if not nil, is called before a file is read.
	Progress func(file string)
}

// List describes the backups in b, oldest first. It only reads, and reports damage in the summaries. If there is no
// backup, the error wraps tidemill.ErrNotFound.
func List(ctx context.Context, b *blob.Bucket, opts ListOptions) ([]Summary, error) {
	numbers, err := listBackupNumbers(ctx, b)
	if err != nil {
		return nil, err
	}
	sizes, err := fileSizes(ctx, b)
	if err != nil {
		return nil, err
	}
	v := verifier{b: b, progress: opts.Progress, blobs: map[string]error{}, pieces: map[segmentMessageRange]segmentVerifyResult{}}
	var out []Summary
	for _, n := range numbers {
		if opts.Only != 0 && n != opts.Only {
			continue
		}
		s := Summary{Number: n}
		c, err := readManifest(ctx, b, n)
		switch {
		case isCorruptionError(err):
			s.Damage, err = []string{err.Error()}, nil
		case errors.Is(err, tidemill.ErrNotFound): // the backup was pruned after the listing
			continue
		case err == nil:
			s.At, s.Cluster = c.At, c.Cluster
			for name := range c.files() {
				s.Files, s.Bytes = s.Files+1, s.Bytes+sizes[name]
			}
			if s.Damage = c.missingFiles(sizes); opts.Verify && len(s.Damage) == 0 {
				s.Verified = !slices.ContainsFunc(slices.Collect(maps.Values(c.Store)), func(f StoreFile) bool { return f.Sum == "" })
				s.Damage, err = v.verifyBackup(ctx, c)
			}
		}
		if err != nil {
			return nil, err
		}
		if len(s.Damage) > 0 {
			name := manifestChain(b).Name(n)
			there, err := b.Exists(ctx, name)
			if err != nil {
				return nil, snapshot.WrapStoreError("look for", name, err)
			}
			if !there {
				continue // the files are missing because the backup was just pruned
			}
			s.Verified = false
		}
		out = append(out, s)
	}
	return out, nil
}

// verifier reads and checks the files of backups. It caches the results, because most files belong to many backups.
type verifier struct {
	b        *blob.Bucket
	progress func(file string)
	blobs    map[string]error
	pieces   map[segmentMessageRange]segmentVerifyResult
}

type segmentVerifyResult struct {
	rows offsetRange
	err  error
}

// verifyBackup verifies the backup c, and returns one message for each reason why it cannot be restored.
func (v *verifier) verifyBackup(ctx context.Context, c *Cut) (damage []string, err error) {
	// record notes damage, and returns any other error. A store that is down thus ends the check at the first file.
	record := func(err error) error {
		if !isCorruptionError(err) {
			return cmp.Or(err, ctx.Err())
		}
		damage = append(damage, err.Error())
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(c.Store)) {
		if err := record(v.verifyStoreFile(ctx, name, c.Store[name])); err != nil {
			return nil, err
		}
	}
	spans := map[string]offsetRange{}
	for _, s := range c.Streams {
		if err := record(s.checkSegmentsReachPartitionEnd()); err != nil {
			return nil, err
		}
		var rows offsetRange
		for p := range s.segmentRanges() {
			r := v.verifySegmentRange(ctx, p)
			if err := record(r.err); err != nil {
				return nil, err
			}
			rows = rows.concat(r.rows)
		}
		spans[s.Config.Name] = rows
	}
	if len(damage) > 0 {
		return damage, nil
	}
	return describeUnresumableJobs(ctx, v.b, c, spans)
}

func (v *verifier) verifyStoreFile(ctx context.Context, name string, f StoreFile) error {
	file := f.backupPath(name)
	err, ok := v.blobs[file]
	if !ok {
		v.reportProgress(file)
		err = readAndVerifyStoreFile(ctx, v.b, name, f, func(in io.Reader) error {
			_, err := io.Copy(io.Discard, in)
			return snapshot.WrapStoreError("read", file, err)
		})
		v.blobs[file] = err
	}
	return err
}

func (v *verifier) verifySegmentRange(ctx context.Context, p segmentMessageRange) segmentVerifyResult {
	r, ok := v.pieces[p]
	if !ok {
		v.reportProgress(p.Name)
		r.rows, r.err = p.read(ctx, v.b, func(streamMessage) error { return nil })
		v.pieces[p] = r
	}
	return r
}

func (v *verifier) reportProgress(file string) {
	if v.progress != nil {
		v.progress(file)
	}
}

// missingFiles returns one message for each file of c that is absent from sizes or has the wrong size.
func (c *Cut) missingFiles(sizes map[string]int64) []string {
	var out []string
	for name, want := range c.files() {
		if size, ok := sizes[name]; !ok {
			out = append(out, fmt.Sprintf("file %s is missing", name))
		} else if !isExpectedFileSize(size, want) {
			out = append(out, fmt.Sprintf("file %s has the wrong size, %d bytes", name, size))
		}
	}
	slices.Sort(out)
	return out
}

// IsBackupBucket reports whether b is the destination of backups, even if none of them has completed.
func IsBackupBucket(ctx context.Context, b *blob.Bucket) (bool, error) {
	for _, prefix := range append([]string{cutPrefix}, dataPrefixes...) {
		if _, err := b.List(&blob.ListOptions{Prefix: prefix}).Next(ctx); err == nil {
			return true, nil
		} else if err != io.EOF { // errors.Is is not used, because a wrapped EOF means a broken connection
			return false, snapshot.WrapStoreError("list", prefix, err)
		}
	}
	return false, nil
}
