package nats_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
)

func always(context.Context) bool { return true }

var compact = nats.Config{AllReadCompact: always}

// request appends a JSON body to topic t, as the HTTP route does.
func request(ctx context.Context, s source.Stream, cfg produce.Config, key, body string) (produce.RequestResult, error) {
	cfg.Topic, cfg.Read = "t", file.Options{Format: file.JSONL, Encoding: "utf-8"}
	return produce.Append(ctx, s, cfg, produce.Request{Body: []byte(body), Key: key})
}

// sendEvents sends the ids [from, to) from many callers, each id through all streams at once. It returns the rows that were counted as new.
func sendEvents(t *testing.T, cfg produce.Config, from, to int, streams ...source.Stream) int64 {
	t.Helper()
	var added atomic.Int64
	g, ctx := errgroup.WithContext(within(t, time.Minute))
	g.SetLimit(32)
	for id := from; id < to; id++ {
		for _, s := range streams {
			g.Go(func() error {
				res, err := request(ctx, s, cfg, fmt.Sprint(id), fmt.Sprintf(`{"id":%d}`, id))
				added.Add(res.Rows)
				if err == nil && res.Rows+res.Skipped != 1 {
					err = fmt.Errorf("event %d: %+v", id, res)
				}
				return err
			})
		}
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	return added.Load()
}

// checkEachIDOnce checks that topic t has exactly the ids below n.
func checkEachIDOnce(t *testing.T, s source.Stream, n int) {
	t.Helper()
	top, err := s.Open(t.Context(), "t")
	if err != nil {
		t.Fatal(err)
	}
	info, err := top.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var got []int64
	for p, next := range info.Next {
		for b, err := range source.Scan(t.Context(), top, p, tidemill.Range{Next: next}, 100) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, idsOf(b.Rows)...)
		}
	}
	slices.Sort(got)
	if len(got) != n || len(slices.Compact(got)) != n || got[n-1] != int64(n-1) {
		t.Fatalf("the topic has %d rows, and should have each id below %d once", info.Next.Rows(), n)
	}
}

func messagesAndBytes(t *testing.T, s *nats.Stream) (messages, bytes int64) {
	t.Helper()
	parts, err := s.PartitionUsage(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range parts {
		messages, bytes = messages+p.Messages, bytes+p.Bytes
	}
	return messages, bytes
}

// Each event is stored once: through two processes, a change of format, a restart, and growth.
func TestEventsAreStoredOnce(t *testing.T) {
	for _, cfg := range []produce.Config{{}, {Partitions: 4}, {Partitions: 4, KeyColumn: "id"}} {
		t.Run(fmt.Sprint(cfg.Partitions, cfg.KeyColumn), func(t *testing.T) {
			t.Parallel()
			dir := broker.Config{Dir: t.TempDir()}
			b := start(t, dir)
			var upgraded atomic.Bool
			policy := nats.Config{AllReadCompact: func(context.Context) bool { return upgraded.Load() }}
			one, other := stream(t, connect(t, b), policy), stream(t, connect(t, b), policy)
			sendEvents(t, cfg, 0, 40, one, other)
			if messages, _ := messagesAndBytes(t, one); messages != 40 {
				t.Fatalf("%d messages before the change of format", messages)
			}
			upgraded.Store(true)
			sendEvents(t, cfg, 20, 300, one, other)
			if added := sendEvents(t, cfg, 300, 1500, one); added != 1200 {
				t.Errorf("%d new events were counted", added)
			}
			if added := sendEvents(t, cfg, 1400, 1500, other); added != 0 {
				t.Errorf("%d repeated events were counted as new", added)
			}
			if err := errors.Join(one.Close(), other.Close(), b.Close()); err != nil {
				t.Fatal(err)
			}

			b = start(t, dir)
			one, other = stream(t, connect(t, b), policy), stream(t, connect(t, b), policy)
			if added := sendEvents(t, cfg, 0, 400, one); added != 0 {
				t.Errorf("%d events were stored again after a restart", added)
			}
			top, err := other.Open(t.Context(), "t")
			if err == nil {
				err = top.Grow(t.Context(), 6)
			}
			if err != nil {
				t.Fatal(err)
			}
			cfg.Partitions = 0
			sendEvents(t, cfg, 1450, 1550, other, one)
			checkEachIDOnce(t, one, 1550)
		})
	}
}

// A process whose record and keys are cached answers as one that reads them.
func TestCachedTopicGivesTheSameAnswers(t *testing.T) {
	for _, cfg := range []produce.Config{{}, {Partitions: 8, KeyColumn: "id"}} {
		b := start(t, broker.Config{Unsynced: true})
		one, other := stream(t, connect(t, b), compact), stream(t, connect(t, b), compact)
		send := func(s source.Stream, key, body string, rows, skipped int64, want error) {
			t.Helper()
			if res, err := request(within(t, 20*time.Second), s, cfg, key, body); !errors.Is(err, want) || res.Rows != rows || res.Skipped != skipped {
				t.Fatalf("%d partitions, %s: %+v, %v", cfg.Partitions, body, res, err)
			}
		}
		sendEvents(t, cfg, 0, 4, one, other)
		send(one, "a", `{"id":4}`, 1, 0, nil)
		send(other, "a", `{"id":4}`, 0, 1, nil)
		send(one, "b", `{"id":5}`, 1, 0, nil)
		send(other, "b", `{"id":77}`, 0, 0, tidemill.ErrExists)
		send(one, "c", `[{"id":6},{"id":7}]`, 2, 0, nil)
		send(other, "c", `{"id":6}`, 0, 0, tidemill.ErrExists)
		send(one, "d", `{"id":8,"x":0.5}`, 1, 0, nil)
		send(other, "e", `{"id":9,"x":2}`, 1, 0, nil)
		send(other, "f", `{"id":"text"}`, 0, 0, tidemill.ErrInvalid)
		checkEachIDOnce(t, one, 10)
		if err := one.Delete(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		send(other, "0", `{"id":0}`, 1, 0, nil)
		checkEachIDOnce(t, one, 1)
	}
}

// Groups of appends without keys are stored once although replies are lost, and each call learns its own offsets.
func TestLostAnswersOfGroups(t *testing.T) {
	t.Parallel()
	b := start(t, broker.Config{Listen: ":0", Unsynced: true})
	direct := make1(t, stream(t, connect(t, b), compact))
	if _, err := direct.Append(t.Context(), 0, ids(0), ""); err != nil {
		t.Fatal(err)
	}
	cut := newCutter(t, strings.TrimPrefix(b.URL(), "nats://"))
	top := make1(t, stream(t, dial(t, "nats://"+cut.l.Addr().String()), nats.Config{AttemptTimeout: 200 * time.Millisecond, AllReadCompact: always}))
	cut.cutEvery(9)
	const n = 80
	want := make([]int64, n)
	g, ctx := errgroup.WithContext(within(t, time.Minute))
	g.SetLimit(16)
	for id := int64(1); id < n; id++ {
		g.Go(func() error {
			r, err := top.Append(ctx, 0, ids(id), "")
			if err == nil {
				want[r.First] = id
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	cut.cutEvery(0)
	if info, err := direct.Info(t.Context()); err != nil || info.Next[0] != n || !slices.Equal(readIDs(t, direct, n), want) {
		t.Errorf("%+v, %v", info, err)
	}
}

// The requests in a shared message keep the order in which they were written across partitions.
func TestStampsOfGroups(t *testing.T) {
	s := stream(t, connect(t, start(t, broker.Config{})), compact)
	top := make1(t, s)
	const n = 60
	var g errgroup.Group
	for i := range int64(n) {
		g.Go(func() error {
			_, err := source.AppendWithWriteHeader(t.Context(), top, 0, ids(10*i+1, 10*i+4), "", source.Write{Time: i + 1, Of: 5, Index: []int32{1, 4}})
			return err
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	r, err := top.Reader(t.Context(), 0, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for r.Position() < 2*n {
		got := idsOf(nextBatch(t, r, 7).Rows)
		stamps := r.(source.WriteStampReader).AppendStamps(nil)
		for i, id := range got {
			if want := (source.WriteStamp{Time: id/10 + 1, Index: int32(id % 10), Of: 5}); len(stamps) != len(got) || stamps[i] != want {
				t.Fatalf("ids %v have stamps %v", got, stamps)
			}
		}
	}
}

// A payment that comes alone takes less than 200 bytes. Its topic's record makes earlier releases refuse the topic.
func TestSpaceOfAnEvent(t *testing.T) {
	nc := connect(t, start(t, broker.Config{Unsynced: true}))
	s := stream(t, nc, compact)
	const n = 50
	for i := range n {
		body := fmt.Sprintf(`{"ts":"2025-05-10T09:00:%02dZ","card":"c1234","shop":"s17","country":"home","amount":31.45,"id":%d}`, i, 130_000+i)
		if _, err := request(t.Context(), s, produce.Config{}, fmt.Sprint("pay-", i), body); err != nil {
			t.Fatal(err)
		}
	}
	if messages, bytes := messagesAndBytes(t, s); messages != n || bytes > 200*n {
		t.Errorf("%d messages take %d bytes", messages, bytes)
	}
	js, _ := log(t, nc)
	bucket, err := js.KeyValue(t.Context(), nats.TopicsBucket)
	if err != nil {
		t.Fatal(err)
	}
	e, err := bucket.Get(t.Context(), "t.t")
	if err != nil {
		t.Fatal(err)
	}
	var record struct {
		Schemas []struct{ Fingerprint string }
	}
	if err := json.Unmarshal(e.Value(), &record); err != nil || len(record.Schemas) != 2 || !strings.Contains(record.Schemas[0].Fingerprint, "newer release") {
		t.Errorf("%s, %v", e.Value(), err)
	}
}

// Of the events that share a message in a copy of the stream, only those are copied back that the original lacks. Their keys stay valid.
func TestMissingEventsAreCopiedOnce(t *testing.T) {
	dir, copied := t.TempDir(), t.TempDir()
	b := start(t, broker.Config{Dir: dir, Unsynced: true})
	sendEvents(t, produce.Config{}, 0, 10, stream(t, connect(t, b), compact))
	if err := errors.Join(b.Close(), os.CopyFS(copied, os.DirFS(dir))); err != nil {
		t.Fatal(err)
	}
	live := stream(t, connect(t, start(t, broker.Config{Dir: dir, Unsynced: true})), compact)
	other := stream(t, connect(t, start(t, broker.Config{Dir: copied, Unsynced: true})), compact)
	sendEvents(t, produce.Config{}, 10, 100, other)
	sendEvents(t, produce.Config{}, 40, 70, live)
	for _, want := range []int64{60, 0} {
		if n, err := other.CopyMissingRows(t.Context(), live); err != nil || n != want {
			t.Fatalf("%d rows were copied, want %d: %v", n, want, err)
		}
	}
	sendEvents(t, produce.Config{}, 0, 100, live)
	checkEachIDOnce(t, live, 100)
}
