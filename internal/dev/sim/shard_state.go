package sim

import (
	"maps"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// The names of the simulated job, its model and its topic.
const (
	jobName   = "job"
	modelName = "job"
	topicName = "t"
)

// shard holds parameters of the counting job. For each id it has the number of occurrences, and a value that depends on
// every optimizer step that touched the id.
type shard struct {
	count map[uint64]int64
	value map[uint64]uint64
}

func newShard() shard { return shard{map[uint64]int64{}, map[uint64]uint64{}} }

func (s shard) clone() shard { return shard{maps.Clone(s.count), maps.Clone(s.value)} }

func emptyShards(n int) []shard {
	out := make([]shard, n)
	for i := range out {
		out[i] = newShard()
	}
	return out
}

// paramHash returns a hash of an id and its parameter value. A batch sums these hashes to stand for the parameters that it
// pulled.
func (s shard) paramHash(id uint64) uint64 { return tidemill.Mix(s.value[id] ^ id) }

// gradientSum is the input of one optimizer step: the sum of the gradients of one or more pushes, by id.
type gradientSum map[uint64]rowUpdate

type rowUpdate struct {
	count int64
	grad  uint64
}

// add adds a batch's gradient to the update. It derives a different gradient for each row of the batch.
func (u gradientSum) add(ids []uint64, grad uint64) {
	for i, id := range ids {
		u[id] = rowUpdate{u[id].count + 1, u[id].grad + tidemill.Mix(grad+uint64(i))}
	}
}

// optimizerStep takes an optimizer step on one row. It is not linear, so one step on a sum differs from a step on each term.
func (s shard) optimizerStep(id uint64, u rowUpdate) {
	s.count[id] += u.count
	s.value[id] = tidemill.Mix(s.value[id] + u.grad)
}

// gradientOf returns the gradient of a batch. Like a real gradient, it depends on the pulled values. For merged
// partitions, the caller passes the batch's position in the merged log and partition 0. The result then equals that for
// the same rows in a topic with one partition.
func gradientOf(pulled uint64, first int64, partition int) uint64 {
	return tidemill.Mix(pulled + uint64(first)*7 + uint64(partition))
}

// committedSnapshot is a committed snapshot, with the shards read from its blobs.
type committedSnapshot struct {
	manifest *snapshot.Manifest
	shards   []shard
}

func acceptAllShards(int) bool { return true }
