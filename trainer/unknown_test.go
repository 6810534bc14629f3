package trainer

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

// A job whose record has a format or settings that this release does not support is left unchanged, and its status gives the reason.
func TestLeavesAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := memblob.OpenBucket(nil)
		defer b.Close()
		stream := mem.New(mem.Config{})
		defer stream.Close()
		tr, stop := leads(t, Config{Bucket: b, Source: stream})
		defer stop()
		for job, record := range map[string]string{
			"key":  `{"format":2,"job":"key","state":"running","lineage":"1","spec":{"model":"key","dreams":{"electric":true}}}`,
			"kind": `{"format":1,"job":"kind","state":"running","lineage":"1","schema":` + schemaJSON(t) + `,"spec":{"model":"kind","label":{"column":"y","type":"binary"},"architecture":{"kind":"oracle"},"shards":1}}`,
		} {
			_, err := tr.cfg.Records.Create(t.Context(), wire.JobPrefix+job, []byte(record))
			must(t, err)
			synctest.Wait()
			e, err := tr.cfg.Records.Get(t.Context(), wire.JobPrefix+job)
			must(t, err)
			if string(e.Value) != record {
				t.Errorf("%s: the record became %s", job, e.Value)
			}
			if _, why := tr.Live(job); !strings.Contains(why, "upgrade") {
				t.Errorf("%s: %q", job, why)
			}
		}
	})
}

// schemaJSON returns a topic's schema in the encoding of a job's record.
func schemaJSON(t *testing.T) string {
	t.Helper()
	schema, err := json.Marshal(ended(t, memblob.OpenBucket(nil), tidemill.JobFinished).Schema)
	must(t, err)
	return string(schema)
}
