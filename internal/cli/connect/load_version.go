package connect

import (
	"context"

	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/snapshot/remoteblob"
)

// LoadVersion loads a version of a model from the cluster's object store. The caller closes the result.
func LoadVersion(ctx context.Context, c *Cluster, model string, version int64) (*predict.Model, error) {
	store := remoteblob.Open(c.Conn)
	defer store.Close()
	return predict.ReadAndLoad(ctx, nil, store, model, version)
}
