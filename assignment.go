package tidemill

import "encoding/json"

// # Job records
//
// A job's record is JSON under the key jobs.JOB of the records bucket. Its format is 1. unconverted is true if the job has not been
// converted yet. The key protocol holds, in digits, the newest protocol version that all nodes have had at once.

// Assignment is a job's record: it lists the owners of the job's partitions and shards. Only the leading trainer writes
// it, by compare-and-set. All other processes take their work from this record alone.
type Assignment struct {
	Format AssignmentFormat `json:"format"`

	Job  string `json:"job"`
	Spec Spec   `json:"spec"`
	// Schema is the topic's schema at the time the job was validated, encoded as an Arrow IPC stream without batches.
	Schema []byte `json:"schema"`
	// Seq counts the writes of this record. An Owner's Epoch is the Seq of the write that made it the owner.
	Seq uint64 `json:"seq"`
	// Generation rises with every rewind, that is, every restart of the job from a snapshot. Each RPC carries it.
	Generation uint64 `json:"generation"`
	State      string `json:"state"`
	Reason     string `json:"reason,omitempty"` // reason why the job failed
	Lineage    string `json:"lineage"`
	Leader     Member `json:"leader"`
	// Snapshot is the number of the snapshot from which the job last started or restarted; 0 means the initial state.
	// Cut holds the snapshot's offset in every partition. Round and Examples count the training rounds and the examples
	// before Cut. A partition that joined after the snapshot starts at its Origin.First.
	Snapshot int64 `json:"snapshot"`
	Cut      Cut   `json:"cut"`
	Round    int64 `json:"round"`
	Examples int64 `json:"examples"`
	// Lanes is set only if the job, in this generation, merges its topic's partitions into one log and splits that log
	// into lanes, the units of work that workers own. It holds the number of rows in each lane up to Cut. If Lanes is
	// set, Partitions lists the owners of the lanes, followed by the owners of partitions of other topics.
	Lanes Cut `json:"lanes,omitempty"`
	// Proof, if not 0, requests a snapshot when the job's offsets add up to this number, regardless of the spec's
	// interval. That snapshot omits the last rows of the initial backlog, so that its version can be evaluated on them.
	Proof int64 `json:"proof,omitempty"`
	// Proofs lists further positions at which a snapshot is taken, each as a sum of offsets, in ascending order. The
	// last position is the end of the backlog that existed at submit. The gate uses the versions made at these
	// positions to evaluate the job's sequence of versions as a whole.
	Proofs []int64 `json:"proofs,omitempty"`
	// ProofRows is set if Proofs leaves out the early positions. It is the number of rows after each position on which the gate may
	// test that version, in place of 1,000. A test gets more rows if these have too few rare labels.
	ProofRows int64 `json:"proof_rows,omitempty"`
	// FewVersions is true if the job makes versions only at Proofs and at its end, and no live updates. Its other
	// snapshots are only for recovery, and no version serves before the last one has been judged.
	FewVersions bool `json:"few_versions,omitempty"`
	// RivalOf names a model that this job competes with. The job's versions also serve under that model's name while
	// they are proven better than the model's own.
	RivalOf string `json:"rival_of,omitempty"`
	// Profile names the numeric profile (engine, processor architecture, Go version and instruction set) that all
	// owners use at staleness 0, so that their results are bit-identical. It changes only at the start of a generation.
	// If it is empty, each owner uses its fastest profile.
	Profile string `json:"profile,omitempty"`
	// Identity identifies the topic. A topic that is deleted and created again has a new identity.
	Identity   string  `json:"identity"`
	Partitions []Owner `json:"partitions"` // owning workers, indexed by partition
	Shards     []Owner `json:"shards"`     // owning parameter servers, indexed by shard
	// Origins lists the log that each of the job's partitions reads. It may be shorter than Partitions, so read it
	// through the Origin method. Entries are only appended: a partition never changes its number.
	Origins []Origin `json:"origins,omitempty"`
	// Pardon holds the operator's decisions about the job's bad rows.
	Pardon  Pardon            `json:"pardon,omitzero"`
	Members map[string]Member `json:"members"` // the owners in Partitions and Shards, by member ID
	// Unconverted is true if an earlier release has trained the job by other rules. Such a job is converted before it trains another row.
	Unconverted bool `json:"unconverted,omitempty"`
}

// JobRecordFormat is the format of an encoded Assignment.
const JobRecordFormat = 1

// AssignmentFormat puts JobRecordFormat into every encoded Assignment. Package jobrecord reads the number.
type AssignmentFormat struct{}

// MarshalJSON returns JobRecordFormat.
func (AssignmentFormat) MarshalJSON() ([]byte, error) { return json.Marshal(JobRecordFormat) }

// UnmarshalJSON accepts any value.
func (*AssignmentFormat) UnmarshalJSON([]byte) error { return nil }

// Competes reports whether the job competes to serve under another model's name (RivalOf). A finished job still
// competes, with its last version.
func (a *Assignment) Competes() bool {
	return a.RivalOf != "" && a.State != JobCancelled && a.State != JobFailed
}

// Origin is the log that one of a job's partitions reads: a partition of the spec's topic, or of another topic with the
// same schema. The job numbers its partitions in the order in which they were added. Its records of offsets and batches
// use these numbers, so they do not depend on where the rows come from.
type Origin struct {
	Topic     string `json:"topic"`
	Partition int    `json:"partition"`
	First     int64  `json:"first"` // offset of the first row that the job reads
	// Round is the first training round in which the partition takes part. It lets a job that restarts from an earlier
	// snapshot form the same rounds again. It is 0 if the partition took part from the start, or if the staleness is
	// not 0.
	Round int64 `json:"round,omitempty"`
	// End, if not 0, is the offset at which a bounded job stops reading the partition. For a partition of the spec's
	// topic, the spec gives the end.
	End int64 `json:"end,omitempty"`
	// Identity identifies Topic if that is not the job's own topic. Otherwise it is empty.
	Identity string `json:"identity,omitempty"`
}

// Pardon holds the operator's decisions about a job's bad rows: how many no longer count against the budget, and the
// budget for the rest.
type Pardon struct {
	Bad  int64 `json:"bad,omitempty"`  // number of bad rows that the operator has accepted
	Read int64 `json:"read,omitempty"` // number of rows that had been read when the bad rows were accepted
	// Resumed counts how often an operator has resumed the job or given it a new budget.
	Resumed int64 `json:"resumed,omitempty"`
	// MaxBadRows, unless zero, overrides the spec's train.max_bad_rows.
	MaxBadRows BadBudget `json:"max_bad_rows,omitzero"`
}

// OfTopic converts the offsets in c, which are indexed by a job's partitions, to offsets indexed by the partitions of
// one topic. The result ends with the highest partition that the job read, and has 0 for partitions that the job did
// not read. Partitions without an entry in origins belong to the job's own topic, whose name is the argument own.
func (c Cut) OfTopic(topic, own string, origins []Origin) Cut {
	var out Cut
	for p, next := range c {
		o := Origin{Topic: own, Partition: p}
		if p < len(origins) && origins[p].Topic != "" {
			o = origins[p]
		}
		if o.Topic != topic {
			continue
		}
		for len(out) <= o.Partition {
			out = append(out, 0)
		}
		out[o.Partition] = next
	}
	return out
}

// SameLog reports whether o and p name the same topic and partition, regardless of their offsets.
func (o Origin) SameLog(p Origin) bool { return o.Topic == p.Topic && o.Partition == p.Partition }

// Origin returns the log that the job's given partition reads. The default is the partition with the same number in the
// spec's topic, from the spec's start offset.
func (a *Assignment) Origin(partition int) Origin {
	if partition < len(a.Origins) && a.Origins[partition].Topic != "" {
		return a.Origins[partition]
	}
	o := Origin{Topic: a.Spec.Stream.Topic, Partition: partition}
	if from := a.Spec.Stream.Offsets; partition < len(from) {
		o.First = from[partition]
	}
	if end := a.Spec.Train.End; partition < len(end) {
		o.End = end[partition]
	}
	return o
}

// Routes returns the version of the map from shards to owners. It is the Seq at which a shard last changed its owner,
// or 0 if no shard has an owner yet. Requests for shards carry the version of the map that the sender used.
func (a *Assignment) Routes() uint64 {
	var r uint64
	for _, o := range a.Shards {
		r = max(r, o.Epoch)
	}
	return r
}

// Owner names the member that holds a partition or shard, and the epoch at which it became the owner. The zero value
// means that there is no owner.
type Owner struct {
	Member string `json:"member"`
	Epoch  uint64 `json:"epoch"`
}

// Member is a process of the cluster, with its address.
type Member struct {
	ID   string `json:"id"`
	Addr string `json:"addr"` // address of the cluster RPC port
}

// PSes returns the members that own shards, each once, in order of their first shard.
func (a *Assignment) PSes() []string {
	var ids []string
	seen := map[string]bool{}
	for _, o := range a.Shards {
		if !seen[o.Member] && o.Member != "" {
			seen[o.Member] = true
			ids = append(ids, o.Member)
		}
	}
	return ids
}

// Run is a sequence of Count consecutive batches from each partition in Parts. At staleness 0 the batches make up the
// rounds Round … Round+Count-1. Round number Round+k takes the k-th batch of every part. Its batches are computed on
// the parameters that the previous round left, and are applied in partition order.
type Run struct {
	Round int64     `json:"round"`
	Count int64     `json:"count"`
	Parts []PartRun `json:"parts"` // the partitions' shares of the run, sorted by partition
}

// PartRun is one partition's share of a sequence of training rounds (Run). Its batch k covers the offsets
// [First+k·Step, First+(k+1)·Step).
type PartRun struct {
	Partition int   `json:"partition"`
	First     int64 `json:"first"`
	Step      int64 `json:"step"`
}

// Batch returns the k-th batch of p.
func (p PartRun) Batch(k int64) Range {
	return Range{p.First + k*p.Step, p.First + (k+1)*p.Step}
}

// Part returns the run's share of a partition.
func (r *Run) Part(partition int) (PartRun, bool) {
	for _, p := range r.Parts {
		if p.Partition == partition {
			return p, true
		}
	}
	return PartRun{}, false
}

// Rounds is a schedule: a sequence of runs that records which batches made up each round.
type Rounds []Run

// Append adds a run. If r continues the last run, the two are merged.
func (s Rounds) Append(r Run) Rounds {
	if n := len(s); n > 0 {
		last := &s[n-1]
		if last.Round+last.Count == r.Round && len(last.Parts) == len(r.Parts) {
			for i, p := range r.Parts {
				q := last.Parts[i]
				if q.Partition != p.Partition || q.Step != p.Step || q.First+last.Count*q.Step != p.First {
					return append(s, r)
				}
			}
			last.Count += r.Count
			return s
		}
	}
	return append(s, r)
}

// OnGPUs is the prefix of the names of numeric profiles that compute on a GPU. A numeric profile identifies the
// hardware and software that determine floating-point results. Holding is the profile of a process that can store a
// job's parameters while other processes compute its gradients on GPUs.
const (
	OnGPUs  = "cuda/"
	Holding = OnGPUs + "parameters"
)
