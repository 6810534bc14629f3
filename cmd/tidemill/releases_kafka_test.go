package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// A pipe that a release has created goes on reading Kafka's records as that release read them.
func TestKafkaPipesOfEarlierReleases(t *testing.T) {
	for _, commit := range releasesWith("kafka.txt") {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			// Kafka 2.7 gives topics no ids, so a pipe takes this broker's topics for those that it has read before.
			broker, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.MaxVersions(kversion.V2_7_0()),
				kfake.AllowAutoTopicCreation(), kfake.DefaultNumPartitions(1))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(broker.Close)
			files := unpackRelease(t, commit, "kafka")
			r := &transcriptReplayer{t: t, commit: commit, unpacked: files, dataDir: filepath.Join(files, "restored"), broker: broker.ListenAddrs()[0]}
			backup := filepath.Join(files, "backup")
			replaceBrokers(t, filepath.Join(backup, "cut", "000000001.json"), r.broker)
			r.mustRun("restore", backup, "--data-dir", r.dataDir)
			r.replay("kafka.txt")
			r.stopNode()
		})
	}
}

// replaceBrokers gives the records in the cut of a backup another broker. It changes nothing else in them.
func replaceBrokers(t *testing.T, cutFile, broker string) {
	stored, err := os.ReadFile(cutFile)
	if err != nil {
		t.Fatal(err)
	}
	var cut map[string]json.RawMessage
	if err := snapshot.DecodeChecksummed(stored, &cut); err != nil {
		t.Fatal(err)
	}
	var records map[string][]byte
	if err := json.Unmarshal(cut["records"], &records); err != nil {
		t.Fatal(err)
	}
	address := regexp.MustCompile(`127\.0\.0\.1:\d+`)
	for key, record := range records {
		records[key] = address.ReplaceAll(record, []byte(broker))
	}
	if cut["records"], err = json.Marshal(records); err != nil {
		t.Fatal(err)
	}
	if stored, err = snapshot.EncodeChecksummed(cut); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(cutFile, stored, 0o644); err != nil {
		t.Fatal(err)
	}
}

// produceToKafka appends the records of a file to a topic of the replayer's broker. A record without a value is a tombstone.
func (r *transcriptReplayer) produceToKafka(topic, name string) {
	client, err := kgo.NewClient(kgo.SeedBrokers(r.broker), kgo.AllowAutoTopicCreation())
	if err != nil {
		r.t.Fatal(err)
	}
	defer client.Close()
	file, err := os.Open(filepath.Join(r.unpacked, name))
	if err != nil {
		r.t.Fatal(err)
	}
	defer file.Close()
	for d := json.NewDecoder(file); d.More(); {
		var line struct {
			Key   string
			Value json.RawMessage
			Bytes []byte // a value that is not JSON
			Time  time.Time
		}
		if err := d.Decode(&line); err != nil {
			r.t.Fatalf("%s: %v", name, err)
		}
		record := &kgo.Record{Topic: topic, Key: []byte(line.Key), Value: append(line.Value, line.Bytes...), Timestamp: line.Time}
		if err := client.ProduceSync(r.t.Context(), record).FirstErr(); err != nil {
			r.t.Fatal(err)
		}
	}
}
