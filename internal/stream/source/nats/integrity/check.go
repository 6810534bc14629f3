package integrity

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker/storefile"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
)

// quickBytes is how much of the partitions is read before a start that follows a clean stop. It takes a few milliseconds.
const quickBytes = 16 << 20

// findings is the result of checking a store.
type findings struct {
	plans      []plan
	unread     []*survey // partitions whose blocks were not read
	partitions []natsource.StoredPartition
}

// check reads a store, and plans its repair. It changes nothing. If thorough is false, it leaves out large partitions that were closed
// cleanly and have not changed since.
func check(dir string, buckets []jetstream.StreamConfig, w *witness, thorough bool) (f findings, err error) {
	streamsDir := storefile.StreamsDir(dir)
	streams, unread, err := surveyStore(streamsDir, thorough)
	if err != nil {
		return f, fmt.Errorf("a file of the stream cannot be read (check its permissions and the disk): %w: %w", err, tidemill.ErrCorrupt)
	}
	isEmpty, hasPartitions := len(streams) == 0, false
	for _, s := range streams {
		hasPartitions = hasPartitions || natsource.IsPartitionStream(&s.config.StreamConfig)
	}
	// take removes a stream from streams. For a missing folder it returns an empty survey.
	take := func(name string) *survey {
		defer delete(streams, name)
		return cmp.Or(streams[name], &survey{stream: storefile.Stream(filepath.Join(streamsDir, name))})
	}

	topics := natsource.TopicsBucketCopy{}
	for _, template := range buckets {
		prefix, holdsTopics := strings.TrimSuffix(template.Subjects[0], ">"), template.Name == bucketPrefix+natsource.TopicsBucket
		copies := w.records(prefix)
		s := take(template.Name)
		if len(s.blocks) == 0 && len(copies) == 0 && !(holdsTopics && hasPartitions) {
			if s.hasConfig || !exists(string(s.stream)) { // the bucket has not been created yet
				continue
			}
			f.plans = append(f.plans, plan{survey: s})
			continue
		}
		p, records := planBucket(s, template, copies, w.intact)
		if isEmpty {
			p.undecided = "its folder is missing or empty (is the right volume mounted?)"
		}
		f.plans = append(f.plans, p)
		for subject, m := range records {
			if holdsTopics {
				topics[strings.TrimPrefix(subject, prefix)] = m.Data
			}
		}
	}

	now := time.Now().UnixNano()
	f.partitions = topics.Partitions()
	for _, part := range f.partitions {
		s := streams[part.Config.Name]
		if (s == nil && !part.Ready) || (s != nil && s.hasConfig && !topics.IsTopicStream(&s.config.StreamConfig)) {
			continue
		}
		if s = take(part.Config.Name); slices.Contains(unread, s) {
			continue
		}
		e := partitionEvidence{StoredPartition: part, witnessed: w.intact, purgedBelow: w.purgedBelow(part.Config.Name)}
		if end := w.end(part.Subject); end.Seq > e.End.Seq {
			e.End = end
		}
		f.plans = append(f.plans, planPartition(s, e, now))
	}
	for _, name := range slices.Sorted(maps.Keys(streams)) { // these belong to no topic, so no reader misses their rows
		f.plans = append(f.plans, plan{survey: streams[name]})
	}
	f.unread = unread
	return f, nil
}

// surveyStore returns the surveys of all streams by name, and those of them whose blocks it has not read.
func surveyStore(streamsDir string, thorough bool) (all map[string]*survey, unread []*survey, err error) {
	streams, err := storefile.List(streamsDir)
	if err != nil {
		return nil, nil, err
	}
	all = make(map[string]*survey, len(streams))
	var read []*survey
	for _, stream := range streams {
		s, blocks, err := listStream(stream)
		if err != nil {
			return nil, nil, err
		}
		all[stream.Name()] = s
		if thorough || s.isBucket() || !s.hasConfig || !stream.IsIndexed(blocks) {
			read = append(read, s)
		} else {
			unread = append(unread, s)
		}
	}
	slices.SortFunc(unread, func(a, b *survey) int { return cmp.Compare(a.bytes(), b.bytes()) })
	for left := int64(quickBytes); len(unread) > 0 && unread[0].bytes() <= left; unread = unread[1:] {
		left, read = left-unread[0].bytes(), append(read, unread[0])
	}
	return all, unread, readBlocks(read)
}

// undecided returns an error if more may be lost than the plans know.
func (f findings) undecided() error {
	for _, p := range f.plans {
		if p.undecided != "" {
			return fmt.Errorf("%s of the stream is damaged: %s: %w", p.stream.Name(), p.undecided, tidemill.ErrCorrupt)
		}
	}
	return nil
}
