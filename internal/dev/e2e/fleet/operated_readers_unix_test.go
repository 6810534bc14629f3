//go:build unix

package fleet

import (
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
)

// These parts of TestAllTasksAsOperated check that pipes, replicas and the judge pass over no rows in silence.

// checkPipesAccountForRecords copies Kafka topics in which every fifth record cannot be read.
func (c *operatedCluster) checkPipesAccountForRecords() {
	kafka, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "json", "csv", "avro", "protobuf"))
	c.must(err)
	defer kafka.Close()
	producer, err := kgo.NewClient(kgo.SeedBrokers(kafka.ListenAddrs()...))
	c.must(err)
	defer producer.Close()
	const columns = "schema = '[{name: n, type: int64}]'"
	for format, f := range map[string]struct {
		schema string
		encode func(n byte) []byte
	}{
		"json":     {columns, func(n byte) []byte { return fmt.Appendf(nil, `{"n":%d}`, n) }},
		"csv":      {columns, func(n byte) []byte { return fmt.Append(nil, n) }},
		"avro":     {`avro = '{"type":"record","name":"r","fields":[{"name":"n","type":"long"}]}'`, func(n byte) []byte { return []byte{2 * n} }},
		"protobuf": {`proto = 'syntax = "proto3"; message R { int64 n = 1; }'`, func(n byte) []byte { return []byte{8, n} }},
	} {
		var records []*kgo.Record
		for n := range byte(50) {
			records = append(records, &kgo.Record{Topic: format, Value: f.encode(n)})
			if n%5 == 0 {
				records[n].Value = []byte("\xff\xff")
			}
		}
		c.must(producer.ProduceSync(c.t.Context(), records...).FirstErr())
		const form = `WITH (stream.kafka.brokers = '["%s"]', stream.kafka.format = '%s', stream.kafka.%s) SELECT n FROM %[2]s WHERE n >= 10`
		c.checkPipeCounts("from_"+format, fmt.Sprintf(form, kafka.ListenAddrs()[0], format, f.schema), 50, 10)
	}
}

const scoredOrders = "SELECT *, PREDICT(classify) AS p FROM orders QUALIFY amount > 50"

// checkIncompleteJoinIsRefused submits a pipe whose model needs the logins that only the model's checkpoints still hold.
func (c *operatedCluster) checkIncompleteJoinIsRefused() {
	out, err := c.bin.Run(c.t.Context(), c.asAdmin("submit", writeText(c.t, "pipe.sql", "INSERT INTO again "+scoredOrders))...)
	if err == nil || !strings.Contains(err.Error(), "the join would be incomplete") {
		c.t.Errorf("a pipe that lacks the old logins prints %s: %v", out, err)
	}
}

// checkPipeCounts runs a pipe to the end. Each record must be in its target, be filtered out, or have a dead letter.
func (c *operatedCluster) checkPipeCounts(name, query string, records, bad int64) {
	c.command("submit", writeText(c.t, "pipe.sql", "INSERT INTO "+name+" "+query), "--until-end")
	st := c.finished(name)
	var written, letters struct{ Next tidemill.Cut }
	c.must(c.runJSON(&written, c.asAdmin("topic", name)...))
	if st.Bad.Topic != "" {
		c.must(c.runJSON(&letters, c.asAdmin("topic", st.Bad.Topic)...))
	}
	if st.BadRows != bad || letters.Next.Rows() != bad || written.Next.Rows()+st.Bad.Counts[tidemill.Excluded]+bad != records {
		c.t.Errorf("of %d records, pipe %s has written %v, has %v dead letters and counts %v", records, name, written.Next, letters.Next, st.Bad.Counts)
	}
}

// signModel is a LightGBM model that predicts whether x is positive.
const signModel = `tree
version=v4
num_class=1
num_tree_per_iteration=1
label_index=0
max_feature_idx=0
objective=binary sigmoid:1
feature_names=x
feature_infos=[-5:5]

Tree=0
num_leaves=2
num_cat=0
split_feature=0
threshold=0
decision_type=2
left_child=-1
right_child=-2
leaf_value=-1.4 1.4
is_linear=0
shrinkage=1

end of trees
`

// checkEndOfBurstIsJudged sends more rows than the judge scores. Only the last 200 turn against the model, and it must be withdrawn.
func (c *operatedCluster) checkEndOfBurstIsJudged() {
	r := rand.New(rand.NewPCG(1, 0))
	produce := func(usual, inverted int) {
		rows := []byte("x,y\n")
		for i := range usual + inverted {
			x := r.NormFloat64()
			agrees := (r.IntN(5) > 0) == (i < usual)
			rows = fmt.Appendf(rows, "%.3f,%t\n", x, (x > 0) == agrees)
		}
		c.command("produce", "burst", writeText(c.t, "burst.csv", string(rows)))
	}
	awaitVersion := func(version string) {
		c.eventually(func() error {
			text, _, err := c.askReplica("/v2/models/sign/infer", `{"inputs": [{"name": "x", "datatype": "FP64", "shape": [1], "data": [1]}]}`)
			if !strings.Contains(text, `"model_version":"`+version+`"`) {
				return fmt.Errorf("version %s does not serve: %s: %v", version, text, err)
			}
			return nil
		})
	}
	produce(500, 0)
	c.command("import", "sign", writeText(c.t, "model.txt", signModel), "--topic", "burst", "--label", "y")
	produce(1500, 0)
	awaitVersion("1")
	produce(500_000, 200)
	awaitVersion("0")
}

// checkCutOffReplicaIsReported starts a second replica, which takes part in gossip and gets no answer from the stream.
func (c *operatedCluster) checkCutOffReplicaIsReported() {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	c.must(err)
	defer silent.Close()
	c.flags["far"] = []string{"--stream", "nats://" + silent.Addr().String()}
	defer c.launch("far", "serving").Kill()
	c.eventually(func() error {
		for k := range operatedJobs {
			if st, err := c.job(k.Name); !slices.ContainsFunc(st.Problems, isMissingRows) {
				return fmt.Errorf("job %s has the problems %v: %v", k.Name, st.Problems, err)
			}
		}
		return nil
	})
}
