package jobs

import (
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// Status describes the current state of a job.
type Status struct {
	Job   string `json:"job"`
	Model string `json:"model"`
	Topic string `json:"topic"`
	State string `json:"state"`
	// Judging is set for an ended job whose versions are still being evaluated, whose dead letters are still being
	// written, or whose old snapshots are being deleted.
	Judging    bool         `json:"judging,omitempty"`
	Reason     string       `json:"reason,omitempty"`
	Generation uint64       `json:"generation"`
	Snapshot   int64        `json:"snapshot"` // number of the newest committed snapshot
	Cut        tidemill.Cut `json:"cut"`      // cut of the newest committed snapshot
	// Examples is the number of examples trained so far. If the job is not running, it is the number in the last
	// snapshot.
	Examples int64 `json:"examples"`
	// Digest is the digest of the newest committed snapshot, and SnapshotExamples is the number of examples in that
	// snapshot.
	Digest           string `json:"digest"`
	SnapshotExamples int64  `json:"snapshot_examples"`
	Champion         int64  `json:"champion"` // number of the serving version; 0 if none serves
	// Constant is the constant baseline's prediction for each output. It is set while the baseline serves because no
	// version beats it any more.
	Constant []float32 `json:"constant,omitempty"`
	// Provisional is set if the champion serves but is not yet proven.
	Provisional bool `json:"provisional,omitempty"`
	// Figures holds the measurements of the model as all interfaces show them, the headline first. The next fields have their raw values.
	Figures []tidemill.Figure `json:"figures,omitempty"`
	// Served is the model's headline figure: the loss of the served predictions on unseen rows, at the job's label delay. It is nil until
	// the gate has scored rows, and with gate.mode off.
	Served *tidemill.ServedLoss `json:"served,omitempty"`
	// Alerts takes the place of Served in a job without a label. Progress and Recent then have the rate of alerts as their loss.
	Alerts *AnomalyAlertStats `json:"alerts,omitempty"`
	// Live compares the serving version with the constant baseline on the newest rows. It is set while the gate
	// monitors that version.
	Live *Reign `json:"live,omitempty"`
	// Gate holds sentences about the gate's state, such as whether the champion is unproven and why the newest
	// candidate is undecided.
	Gate     []string  `json:"gate,omitempty"`
	Bad      BadStatus `json:"bad"`
	BadRows  int64     `json:"bad_rows"` // number of bad rows skipped so far
	Progress Report    `json:"progress"`
	Recent   Report    `json:"recent"`           // metrics over roughly the last 5000 examples
	Behind   []int64   `json:"behind,omitempty"` // untrained rows per partition; set only while the job runs
	// Lag is each partition's lag in rows and seconds, measured within the last few seconds.
	Lag []Lag `json:"lag"`
	// Partitions names the worker of each partition. If the job is divided into Lanes instead, entry p is entry p of
	// Lanes, modulo the length of Lanes.
	Partitions []string `json:"partitions,omitempty"`
	// Lanes names the worker of each lane. A lane is a part of the job that one worker trains, and takes rows from all
	// partitions. The list is empty if each partition is trained separately.
	Lanes []string `json:"lanes,omitempty"`
	// SnapshotAt and ChampionAt are when the newest snapshot was taken, and when the champion began to serve.
	SnapshotAt time.Time `json:"snapshot_at,omitzero"`
	ChampionAt time.Time `json:"champion_at,omitzero"`
	// Origins gives the topic and partition that each of the job's partitions reads. It is empty if these are simply
	// the partitions of the job's topic.
	Origins []tidemill.Origin `json:"origins,omitempty"`
	Shards  map[string]int    `json:"shards,omitempty"` // number of shards on each parameter server
	// PSLoads and ShardLoads are the latest load measurements of an active job, per parameter server and per shard.
	// They are empty until the first measurement.
	PSLoads    []PSLoad    `json:"ps_loads,omitempty"`
	ShardLoads []ShardRate `json:"shard_loads,omitempty"`
	// Trouble describes job data that is damaged or unreadable. The fields that depend on that data are then unset.
	Trouble string `json:"trouble,omitempty"`
	// Choice describes how each column is used, if the job's features were inferred.
	Choice *tidemill.Choice `json:"choice,omitempty"`
	// Gradients describes whether gradients are computed on CPUs or GPUs. It is set if the job names a device or uses TensorFlow.
	Gradients string `json:"gradients,omitempty"`
	// Notices are warnings that the newest rows differ from the job's expectations, or that the model is not learning.
	Notices []Notice `json:"notices,omitempty"`
	// Windows compares the windowed aggregates of training with those of requests. It is nil until there are enough rows.
	Windows *WindowParityCheck `json:"windows,omitempty"`
	// Blocked lists the nodes that cannot reach each other, and therefore do not share the job's work.
	Blocked []Blocked `json:"blocked,omitempty"`
	// Waits describes why the job cannot proceed: a role has no node, or a response is several seconds overdue.
	Waits string `json:"waits,omitempty"`
	// Bounds describes what limits the rate of a running job.
	Bounds []Bottleneck `json:"bounds,omitempty"`
	// WorkerLag is the number of untrained rows if one more worker would make the job faster, and otherwise 0. It is set only
	// in the leading trainer's process.
	WorkerLag int64 `json:"-"`
	// Problems lists what keeps the job from training, or its model from being judged or updated, the most severe first.
	// It covers the fields Trouble, Notices, Blocked and Waits.
	Problems []Problem `json:"problems,omitempty"`
	// Regression is true if the progressive losses are half the squared error.
	Regression bool `json:"regression,omitempty"`
	// Pipe is set if the job is a pipe, which has no model and fills a topic. Examples is then the number of rows read.
	Pipe *PipeStatus `json:"pipe,omitempty"`
	// LabelJoins lists the pipes that add the labels to the job's rows, directly or through further pipes.
	LabelJoins []LabelJoinStatus `json:"label_joins,omitempty"`
	// Zone is the job's time.zone, in which its event times are shown. It is empty for UTC.
	Zone string `json:"zone,omitempty"`
	// Joined lists the topics that the job looks rows up in, besides those that its pipes join.
	Joined []string `json:"joined,omitempty"`
}

// ReadTopics returns the topics that a job or pipe reads: that of its rows, that of their labels, and the joined ones.
func (st *Status) ReadTopics() []string {
	all := append([]string{st.Topic}, st.Joined...)
	if p := st.Pipe; p != nil {
		all = append(all, p.Labels)
		for _, j := range p.Joins {
			all = append(all, j.Topic)
		}
	}
	return slices.DeleteFunc(all, func(topic string) bool { return topic == "" })
}

// PSLoad sums the load of all shards on one parameter server.
type PSLoad struct {
	PS            string   `json:"ps"`
	Shards        int      `json:"shards"`
	Rows          int64    `json:"rows"`
	RowsPerSecond *float64 `json:"rows_per_second"` // nil if the rate of some shard is not yet known
}

// BadStatus describes a job's bad rows and dead letters.
type BadStatus struct {
	Counts map[string]int64   `json:"counts,omitempty"` // number of bad rows, by cause
	Max    tidemill.BadBudget `json:"max"`              // bad-row budget, from the spec or set by an operator on resume
	// Accepted is the number of bad rows that do not count against the budget, because an operator resumed the job
	// after they occurred.
	Accepted int64 `json:"accepted,omitempty"`
	// Topic is the dead-letter topic, or "" if it does not exist yet. Letters is the number of its rows, from all
	// lineages of the job.
	Topic   string `json:"topic,omitempty"`
	Letters int64  `json:"letters"`
	// Waiting is the number of bad rows that are listed in a manifest but not yet written to the topic. Trouble
	// describes the error that prevents writing them, if any.
	Waiting int    `json:"waiting,omitempty"`
	Trouble string `json:"trouble,omitempty"`
}

// ProgressiveUnit returns the unit of Progress and Recent.
func (st *Status) ProgressiveUnit() numtext.LossUnit {
	if st.Served != nil && !st.Regression {
		return st.Served.Unit()
	}
	return numtext.LossUnit{Regression: st.Regression}
}

// Lag measures how far the reader of a partition is behind the end of its log.
type Lag struct {
	Rows    int64   `json:"rows"`
	Seconds float64 `json:"seconds"` // approximate age of the oldest unread row
}

// Kinds of Bottleneck. The first four follow from the job and the cluster. The others are measured.
const (
	BoundOneNode = "one_node" // architecture auto stays on one node
	BoundLanes   = "lanes"    // some workers have no lane or partition
	BoundCores   = "cores"    // the workers have many more cores than the job has lanes
	BoundYoung   = "young"    // the job's rounds are still too small for its lanes
	BoundWorkers = "workers"
	BoundServers = "servers"
	BoundStream  = "stream"
)

// Bottleneck names something that limits the rate at which a job trains.
type Bottleneck struct {
	Kind string `json:"kind"`
	What string `json:"what"` // the cause, and the setting to change
}

// ShardRate is the latest measurement of one shard's size and traffic.
type ShardRate struct {
	Shard int    `json:"shard"`
	Owner string `json:"owner"`
	Rows  int64  `json:"rows"` // number of parameter rows in the shard
	// Pulled and Pushed count rows since the owner restored the shard or took it over.
	Pulled int64 `json:"pulled"`
	Pushed int64 `json:"pushed"`
	// RowsPerSecond is the combined rate of pulled and pushed rows, or nil if it is not known yet.
	RowsPerSecond *float64 `json:"rows_per_second"`
}
