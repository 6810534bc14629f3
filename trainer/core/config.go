package core

import "github.com/tidemill/tidemill"

// Config holds the settings of a job that the core needs.
type Config struct {
	// Job is the job's name. It seeds the choice of owners if there are more members than partitions or shards. If it
	// is empty, the members' names decide.
	Job        string
	Staleness  int
	Batch      int64
	Window     int64   // maximum number of granted rows that are not acknowledged yet; at least two batches
	Every      int64   // rows between cuts; with 0, cuts are taken only on request
	Proofs     []int64 // sums of the offsets at which a cut is always taken, ascending
	Partitions int     // number of partitions that the job reads, whether or not it has lanes
	Shards     int
	End        tidemill.Cut       // the cut at which a bounded job ends; nil for an unbounded job
	MaxBadRows tidemill.BadBudget // the job pauses when its bad rows exceed this budget
	Rows       int64              // total number of rows that a bounded job reads
	// CutBacklogs adds cuts whenever the job is behind its stream, once it has trained the initial backlog. Existing is
	// the sum of the offsets at which that backlog ends.
	CutBacklogs bool
	Existing    int64
	// BacklogSpacing is set for a model whose versions are expensive. It then gets about half as many of those cuts, which are at
	// least this many rows apart.
	BacklogSpacing int64
	// Dense is the number of dense parameters in each shard, or nil if there are none. Placement spreads them evenly
	// over the servers.
	Dense []int
	// OneNode gives the job one parameter server and one worker, in the same process if possible.
	OneNode bool
}
