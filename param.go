package tidemill

import (
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// DefaultShards is the number of shards of a job whose spec does not set it.
const DefaultShards = 64

// BlockSize is how many values of a dense tensor live in one block; blocks, not tensors, are
// spread over shards.
const BlockSize = 1 << 14

// InitKind is the distribution from which the weights of an untrained row are drawn.
type InitKind uint8

// Kinds of initial value.
const (
	InitZero     InitKind = iota // all zero
	InitNormal                   // normal, mean 0, standard deviation Scale
	InitUniform                  // uniform in [-Scale, Scale)
	InitConstant                 // all values equal Scale
)

// Init is the distribution of initial values. Values are a function of (seed, name, id,
// position) alone, so every process computes the same ones.
type Init struct {
	Kind  InitKind `json:"kind"`
	Scale float32  `json:"scale,omitempty"`
	// From is the first position that Kind applies to; positions before it are zero (an FM
	// row keeps its linear weight at zero and randomises its factors).
	From int `json:"from,omitempty"`
}

// TableSpec describes a sparse table. Each row holds Dim float32 values and is keyed by a 64-bit id.
type TableSpec struct {
	Name string `json:"name"`
	Dim  int    `json:"dim"`
	Init Init   `json:"init"`
	// MaxRows limits the number of rows in the whole table; 0 means no limit. Each of V shards admits MaxRows/V rows.
	// After that, its unknown ids share one fallback row.
	MaxRows int64 `json:"max_rows,omitempty"`
	TableChoice
}

// TableChoice controls which ids have a row in a sparse table, and how the rows are stored. With the zero value, every
// trained id gets a row and keeps it forever.
type TableChoice struct {
	Admit  Admission `json:"admit,omitzero" yaml:"admit"`
	Expire Expiry    `json:"expire,omitzero" yaml:"expire"`
	// format of the weights in the servers and, for a large model, in versions and replicas; also `bfloat16`, `float16`, `int8`. Default:
	// `float32`
	//
	// The narrower formats use unbiased stochastic rounding at each update.
	Values string `json:"values,omitempty" yaml:"values"`
}

// Formats of a table's weights. Optimizer state and averages are always float32.
const (
	ValuesFloat32  = "float32"
	ValuesBFloat16 = "bfloat16"
	ValuesFloat16  = "float16"
	ValuesInt8     = "int8" // 8-bit integers, with a power-of-two scale for each row
)

// Expiry controls when rows are deleted from a table. Each row is checked once per Every examples of the job, at a
// point that depends on its id. It is deleted if fewer than Uses batches have updated it since the previous check. The
// first check only starts the count, so a row lives for at least Every examples. An id whose row was deleted is treated
// as new. The zero value keeps all rows.
type Expiry struct {
	// number of examples between two checks for unused rows. Default: never
	Every int64 `json:"every,omitempty" yaml:"every"`
	// a check deletes each row that was updated by fewer than this many rounds since the previous check. Default: 1
	Uses int `json:"uses,omitempty" yaml:"uses"`
}

// Admission controls which pushed ids get a row, either by count or by probability. The gradients of other ids are
// dropped. The zero value admits all ids.
type Admission struct {
	// number of times an id must be seen before it gets a row. Default: 1
	//
	// A counting filter tracks the occurrences of ids without a row. It halves its counts whenever the number of such occurrences reaches
	// a quarter of its counters. Collisions can admit an id early, but never late.
	After int `json:"after,omitempty" yaml:"after"`
	// bytes of memory for these counts. Default: 4194304
	Counters int64 `json:"counters,omitempty" yaml:"counters"`
	// instead of `after`: probability that an id gets its row each time it is seen. Default: 1
	Probability float64 `json:"probability,omitempty" yaml:"probability"`
}

// DefaultCounters is the size of a table's admission filter.
const DefaultCounters = 1 << 22

// TensorSpec describes a dense tensor, stored row-major.
type TensorSpec struct {
	Name  string `json:"name"`
	Shape []int  `json:"shape"`
	Init  Init   `json:"init"`
}

// Len returns the number of values of the tensor.
func (t TensorSpec) Len() int {
	n := 1
	for _, d := range t.Shape {
		n *= d
	}
	return n
}

// Blocks returns the number of blocks the tensor is stored in.
func (t TensorSpec) Blocks() int { return (t.Len() + BlockSize - 1) / BlockSize }

// Mix is the finaliser of SplitMix64 (Steele, Lea, Flood, OOPSLA 2014): a bijection on
// uint64 whose output bits all depend on all input bits.
func Mix(x uint64) uint64 {
	x ^= x >> 30
	x *= 0xbf58476d1ce4e5b9
	x ^= x >> 27
	x *= 0x94d049bb133111eb
	x ^= x >> 31
	return x
}

// Hash returns the 64-bit FNV-1a hash of s, passed through Mix. It is used for the names of tables, tensors and
// members. Package internal/input/feature has a separate hash for feature values.
func Hash(s string) uint64 {
	h := uint64(14695981039346656037)
	for i := 0; i < len(s); i++ {
		h ^= uint64(s[i])
		h *= 1099511628211
	}
	return Mix(h)
}

// ShardOf returns the shard in [0, v) that holds id, the same for every table of a job.
func ShardOf(id uint64, v int) int {
	return int((Mix(id) >> 32) * uint64(v) >> 32)
}

// BlockShard returns the shard in [0, v) that holds block b of the named dense tensor.
func BlockShard(tensor string, b, v int) int {
	return ShardOf(Hash(tensor)+uint64(b)*0x9e3779b97f4a7c15, v)
}

// HomeShard returns the shard in [0, v) that holds a job's learned state other than parameters: transform state and
// progressive metrics.
func HomeShard(v int) int { return ShardOf(Hash("home"), v) }

// Fill writes initial values to dst. For a table they are those of row id. For a tensor, id is 0 and they start at
// position base. name is the Hash of the table's or tensor's name.
func (in Init) Fill(dst []float32, seed, name, id uint64, base int) {
	if in.Kind == InitZero {
		clear(dst)
		return
	}
	if in.Kind == InitConstant {
		for i := range dst {
			dst[i] = 0
			if base+i >= in.From {
				dst[i] = in.Scale
			}
		}
		return
	}
	for base < in.From && len(dst) > 0 {
		dst[0] = 0
		dst, base = dst[1:], base+1
	}
	const step = 0x9e3779b97f4a7c15 // increment of the random key from one position to the next
	key := Mix(seed^0x6a09e667f3bcc909) ^ name ^ Mix(id+0x9e3779b97f4a7c15)
	key += uint64(base) * step
	if in.Kind == InitUniform {
		for i := range dst {
			dst[i] = in.Scale * float32(float64(int64(Mix(key)>>11))/(1<<52)-1)
			key += step
		}
		return
	}
	level := kernel.Best()
	var random [16]uint64
	for len(dst) > 0 {
		n := min(len(dst), len(random))
		for i := range n {
			random[i] = Mix(key)
			key += step
		}
		level.Normals(dst[:n], random[:n], in.Scale)
		dst = dst[n:]
	}
}
