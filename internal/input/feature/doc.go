// Package feature turns the columns of a stream into model inputs. Training and serving run the same code, so there is
// no skew between them.
//
// Compile checks a spec against a schema and returns a Plan, which is immutable and safe for concurrent use. For each
// batch, a caller then runs
//
//	bad := plan.Check(rows, true)        // find the unusable rows
//	rows = feature.Drop(rows, bad)       // remove them
//	plan.Sparse(w, &in, rows, state)     // ids, before parameters are pulled
//	plan.Numeric(w, &in, rows, state)    // dense numbers, with the state from the pull
//	plan.Labels(&in, rows)               // training only
//
// where w is the goroutine's own Workspace. The loops are typed and run over Arrow's value slices. Once the buffers
// have grown, nothing is allocated.
//
// # Dense and sparse inputs
//
// A number without bucketize becomes one dense column, and a vector becomes one per element. Every other feature
// becomes a sparse field with a 64-bit id per value. Ids are hashed with a seed derived from the feature's name or its
// ids key, so that one table holds all fields. A list with attention has a second field for the strength of its match.
// A null, a value outside the vocabulary, and a value whose buckets are not learned yet each have their own id. All
// sparse values are 1, so Inputs.Values stays empty.
//
// The transforms subtract, clip and log1p are in fixed_transforms.go, and hash is in category_encoder.go. The transforms
// standardize, bucketize, vocabulary, multihot, attend, vector, cross and part each have a file of that name.
//
// # Learned state
//
// Standardize keeps running moments. Quantile buckets and learned vocabularies collect the first learn_rows values and
// then freeze. A batch's contribution is a delta (AppendDelta). It travels with the batch's push to the home shard,
// which merges it into the job's State in partition order (State.Merge). The same deltas in the same order always give
// the same bits. The part of the state that Sparse and Numeric need returns to the workers with their pulls
// (AppendPublic). Ids that depend on learned edges include a hash of the edges, so a weight never changes its meaning.
// docs/format/transform-state.md describes the encoding.
package feature
