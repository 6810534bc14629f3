package bench

import (
	"context"
	"fmt"
	"net/url"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
)

// verifySnapshots stops the cluster and compares the snapshots in its store with the rows in its stream. The argument a is the
// job's record.
func (c *chaosRun) verifySnapshots(ctx context.Context, a *tidemill.Assignment, answered []int64) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Patient)
	defer cancel()
	schema, err := model.DecodeSchema(a.Schema)
	if err != nil {
		return err
	}
	m, err := model.Compile(&a.Spec, schema)
	if err != nil {
		return err
	}
	exact := true
	l, err := indexAppendedRows(ctx, c.fleet.streamURL(), countsTopic, m, int64(c.rows))
	if err == nil && len(c.companions) > 0 {
		if _, err = indexAppendedRows(ctx, c.fleet.streamURL(), copiedTopic, m, int64(c.rows)); err != nil {
			err = fmt.Errorf("the pipe's topic: %w", err)
		}
	}
	if err == nil && c.singleEvents != nil {
		if _, err = indexAppendedRows(ctx, c.fleet.streamURL(), eventsTopic, m, int64(c.eventCount())); err != nil {
			err = fmt.Errorf("the topic of single events: %w", err)
		}
	}
	if err == nil && c.fileLoads != nil {
		if _, err = indexAppendedRows(ctx, c.fleet.streamURL(), loadedTopic, m, int64(c.rows)); err != nil {
			err = fmt.Errorf("the topic of the growing file: %w", err)
		}
	}
	if err != nil {
		exact = false
		c.recordViolation("%v", err)
	}
	if err := c.fleet.stopAll(ctx); err != nil {
		c.recordViolation("%v", err)
	}
	// Only one process at a time may use the store, so it is opened after the nodes have stopped.
	var bucket *blob.Bucket
	if c.fleet.store != "" {
		bucket, err = snapshot.OpenBucket(ctx, c.fleet.store)
	} else {
		bucket, err = fileblob.Open(c.fleet.storeDir(), fileblob.Options{})
	}
	if err != nil {
		return err
	}
	defer bucket.Close()
	if l != nil {
		a, err := l.verifyAllSnapshots(ctx, bucket)
		c.res.Snapshots, c.res.SnapshotsChecked = a.snapshots, a.checked
		if err != nil {
			exact = false
			c.recordViolation("%v", err)
		}
		c.res.SharedRounds = a.shared
		if a.shared == 0 && c.spec.staleness == 0 && c.spec.lanes != 1 {
			c.recordViolation("no round had more than one push")
		}
	}
	if len(c.companions) > 0 {
		if err := c.verifyWindowCountsAndSums(ctx, bucket); err != nil {
			exact = false
			c.recordViolation("job %s: %v", sharedJob, err)
		}
	}
	c.res.LedgerExact = exact
	c.logf("%d snapshots compared, row by row, with %d acknowledged rows: exact %v", c.res.SnapshotsChecked, c.rows, exact)
	champions, err := readChampionRecords(ctx, bucket, c.queries.model)
	if err != nil {
		c.recordViolation("the champions cannot be read: %v", err)
	}
	for _, v := range unpublishedVersions(answered, append(champions, c.replaced...)) {
		c.recordViolation("version %d answered requests and was never published", v)
	}
	return nil
}

// storeFolderURL returns the URL of a folder in the store at a URL.
func storeFolderURL(store, name string) (string, error) {
	u, err := url.Parse(store)
	if err != nil || u.Host == "" && (u.Scheme != "file" || u.Path == "") {
		return "", tidemill.Invalid("the store's URL has no bucket name", "give s3://BUCKET?…, gs://BUCKET or file:///DIRECTORY")
	}
	return u.JoinPath(name).String(), nil
}
