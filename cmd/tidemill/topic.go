package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/source"
	natsource "github.com/tidemill/tidemill/internal/source/nats"
	"github.com/tidemill/tidemill/internal/topics"
)

// topicInfo is what topic prints.
type topicInfo struct {
	Topic      string       `json:"topic"`
	Partitions int          `json:"partitions"`
	Former     []int        `json:"former,omitempty"` // numbers of partitions before it grew
	Identity   string       `json:"identity"`
	First      tidemill.Cut `json:"first"`
	Next       tidemill.Cut `json:"next"`
	Schema     []column     `json:"schema"`
	Keep       *keep        `json:"keep,omitempty"`
}

// keep is source.Keep as topic prints it.
type keep struct {
	Age   string `json:"age,omitempty"`
	Bytes int64  `json:"bytes,omitempty"`
	Room  bool   `json:"room,omitempty"`
}

func showKeep(k source.Keep) *keep {
	if k == (source.Keep{}) {
		return nil
	}
	out := &keep{Bytes: k.Bytes, Room: k.Room}
	if k.Age > 0 {
		out.Age = k.Age.String()
	}
	return out
}

// parseKeep reads what --keep says: an age, a size, room, or several with commas between them, or all.
func parseKeep(s string) (source.Keep, error) {
	var k source.Keep
	if s == "all" {
		return k, nil
	}
	for part := range strings.SplitSeq(s, ",") {
		part = strings.TrimSpace(part)
		age, ageErr := parseAge(part)
		bytes, sizeErr := parseBytes(part)
		switch {
		case part == "room" && !k.Room:
			k.Room = true
		case ageErr == nil && age > 0 && k.Age == 0:
			k.Age = age
		case ageErr != nil && sizeErr == nil && k.Bytes == 0 && strings.Trim(part, "0123456789") != "":
			k.Bytes = bytes
		default:
			return k, tidemill.Invalid("--keep %q", "give an age such as 7d or 12h, a size such as 10GiB, both as 7d,10GiB, room, or all", s)
		}
	}
	return k, nil
}

// parseAge reads a duration that may be in days or weeks.
func parseAge(s string) (time.Duration, error) {
	for unit, hours := range map[string]int{"d": 24, "w": 7 * 24} {
		if n, err := strconv.Atoi(strings.TrimSuffix(s, unit)); err == nil && strings.HasSuffix(s, unit) && n > 0 && n < 1e5 {
			return time.Duration(n*hours) * time.Hour, nil
		}
	}
	return time.ParseDuration(s)
}

func newTopic(a *app) *cobra.Command {
	var (
		p          peer
		url        string
		partitions int
		head       int
		kept       string
		inKafka    kafkaTopicFlags
	)
	cmd := &cobra.Command{
		Use:   "topic NAME",
		Short: "Show a topic or its first rows, add partitions, or set its retention",
		Long: `Show a topic's partitions, offsets and columns. --head N prints its first N rows as stored, taken
from the partitions in turn; with --json each row is one object.

A topic in Kafka is found if a job of the cluster reads it. Otherwise name its brokers with --kafka,
or a job file with --job. Its partitions and retention are changed with Kafka's own tools.

Use --partitions N to raise the number of partitions; it cannot be lowered. Running unbounded jobs
read the new partitions from their beginning. An input that produce has already begun stays on its
original partitions, even if it is interrupted and resumed. Later inputs are spread over all
partitions, so a --key value may map to a different partition than before. The rows of one key are
then ordered before the change and after it, but not across it.

Use --keep to set the retention. Rows that an active job has yet to train on are always kept.

  7d        delete rows older than this
  10GiB     delete the oldest rows beyond this size
  7d,10GiB  apply both limits
  room      delete the oldest rows when the stream needs space, even if no job has read them;
            otherwise unread rows are kept, and a full stream refuses new rows
  all       remove these settings`,
		Example: `  tidemill topic clicks
  tidemill topic clicks --head 3 --json
  tidemill topic shop.orders --kafka broker:9092 --registry http://registry:8081 --head 3
  tidemill topic clicks --partitions 8
  tidemill topic clicks --keep 7d,10GiB
  tidemill topic clicks --keep room`,
		Args: args(1, 1, "NAME"),
		RunE: func(cmd *cobra.Command, given []string) error {
			if cmd.Flags().Changed("partitions") && partitions < 1 {
				return tidemill.Invalid("--partitions %d", "give the number that the topic is to have", partitions)
			}
			if cmd.Flags().Changed("head") && (head < 1 || partitions > 0) {
				return tidemill.Invalid("--head %d", "give how many rows to show, at least 1, and no --partitions beside it", head)
			}
			var keep *source.Keep
			if cmd.Flags().Changed("keep") {
				k, err := parseKeep(kept)
				if err != nil {
					return err
				}
				keep = &k
			}
			ctx, changes := cmd.Context(), partitions > 0 || keep != nil
			job, err := inKafka.reader(ctx, a, &p, given[0])
			if job == nil && err == nil {
				err = a.topic(ctx, &p, url, given[0], partitions, head, keep)
				if errors.Is(err, tidemill.ErrNotFound) && url == "" {
					job, err = a.kafkaReader(ctx, &p, given[0], err)
				}
			}
			if job == nil {
				return err
			}
			if changes {
				return tidemill.Invalid("topic %q is in Kafka", "change its partitions and retention with Kafka's own tools", given[0])
			}
			job.Stream.From = "latest" // so that a topic without a usable row is shown too, with notes that say why
			t, hangUp, err := a.openKafkaTopic(ctx, &p, job)
			if err != nil {
				return err
			}
			defer hangUp()
			return a.describeTopic(ctx, t, head, source.Keep{})
		},
	}
	fl := cmd.Flags()
	p.streamFlags(cmd, &url)
	dataDirFlag(cmd, &p.dataDir, "data directory of a local node, from which its stream's address is read")
	securityFlags(cmd, &p.security)
	inKafka.add(cmd)
	fl.IntVar(&partitions, "partitions", 0, "raise the number of partitions to this")
	fl.IntVar(&head, "head", 0, "show this many of the first rows")
	fl.StringVar(&kept, "keep", "", "retention: an age (7d), a size (10GiB), both (7d,10GiB), room (delete old rows when space is needed), or all")
	return cmd
}

// topic shows a topic, after growing it when partitions is above 0 and telling it what to keep unless
// that is nil, or its first rows when head is above 0.
func (a *app) topic(ctx context.Context, p *peer, url, name string, partitions, head int, keep *source.Keep) error {
	stream, hangUp, err := p.openStream(ctx, url)
	if err != nil {
		return err
	}
	defer hangUp()
	t, err := stream.Open(ctx, name)
	if err != nil {
		return err
	}
	defer t.Close()
	if partitions > 0 || keep != nil {
		if err := p.configureTopic(ctx, stream, t, topics.Settings{Partitions: partitions, Keep: keep}); err != nil {
			return err
		}
	}
	var kept source.Keep
	if k, ok := stream.(source.Keeper); ok {
		if kept, err = k.Keep(ctx, name); err != nil {
			return err
		}
	}
	return a.describeTopic(ctx, t, head, kept)
}

// describeTopic shows a topic, or its first rows when head is above 0.
func (a *app) describeTopic(ctx context.Context, t source.Topic, head int, kept source.Keep) error {
	info, err := t.Info(ctx)
	if err != nil {
		return err
	}
	if head > 0 {
		return a.head(ctx, t, info, head)
	}
	return a.result(topicInfo{
		Topic: info.Name, Partitions: info.Partitions, Former: info.Former, Identity: info.Identity,
		First: info.First, Next: info.Next, Schema: columns(info.Schema), Keep: showKeep(kept),
	}, func(w io.Writer) { showTopic(w, info, kept) })
}

func showTopic(w io.Writer, info source.Info, kept source.Keep) {
	fmt.Fprintf(w, "topic %s, partitions: %d", info.Name, info.Partitions)
	if len(info.Former) > 0 {
		fmt.Fprintf(w, " (before: %s)", strings.Trim(fmt.Sprint(info.Former), "[]"))
	}
	fmt.Fprintln(w)
	for i := range info.Next {
		fmt.Fprintf(w, "  partition %-4d offsets %d to %d\n", i, info.First[i], info.Next[i])
	}
	if kept.Age > 0 {
		fmt.Fprintf(w, "  keeps rows for %v\n", kept.Age)
	}
	if kept.Bytes > 0 {
		fmt.Fprintf(w, "  keeps the newest %s bytes\n", count(kept.Bytes))
	}
	if kept.Room {
		fmt.Fprintln(w, "  its oldest rows go when others need room")
	}
	for _, c := range columns(info.Schema) {
		fmt.Fprintf(w, "  column %s: %s\n", cell(c.Name), cell(c.Type))
	}
}

// fullWait is how long rows wait for room in a full stream while a job has yet to train what is there: a
// few snapshots.
const fullWait = 30 * time.Second

// openStream connects to the stream at url, or that of the node in the data directory. hangUp ends the connection.
func (p *peer) openStream(ctx context.Context, url string) (stream source.Stream, hangUp func(), err error) {
	nc, err := p.dialStream(ctx, url)
	if err != nil {
		return nil, nil, err
	}
	if stream, err = natsource.New(nc, natsource.Config{FullWait: fullWait}); err != nil {
		nc.Close()
		return nil, nil, err
	}
	return stream, func() { _ = stream.Close(); nc.Close() }, nil
}
