package nats_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
)

// readRange reports that a holder has started at one offset of the only partition, and has reached another.
func readRange(t *testing.T, top source.Topic, holder string, from, to int64) error {
	return errors.Join(top.Retain(t.Context(), holder, tidemill.Cut{from}), top.Retain(t.Context(), holder, tidemill.Cut{to}))
}

// The rows before a reader's start stay until another reader has passed them, or a policy lets them go.
func TestRowsBeforeALateReaderStay(t *testing.T) {
	const block = 8000 // the rows of each append of fill
	ctx := t.Context()
	s := stream(t, connect(t, start(t, broker.Config{MaxStore: 4 << 20})), nats.Config{})
	fill(t, s, "t")
	top, err := s.Open(ctx, "t")
	if err != nil {
		t.Fatal(err)
	}
	after := func(step string, want int64, errs ...error) {
		t.Helper()
		_, dropErr := s.DropRowsToFreeSpace(ctx, 1<<30, false)
		info, err := top.Info(ctx)
		if err = errors.Join(append(errs, dropErr, err)...); err != nil || info.First[0] != want*block {
			t.Fatalf("%s: the topic begins at %v, want %d: %v", step, info.First, want*block, err)
		}
	}
	after("a live late reader", 0, readRange(t, top, "late", 4*block, 6*block))
	if _, err := top.Append(ctx, 0, ids(make([]int64, block)...), ""); err == nil || !strings.Contains(err.Error(), "no job has read them") {
		t.Fatalf("the full stream gives the wrong reason: %v", err)
	}
	after("an ended late reader", 0, top.Retain(ctx, "late", nil))
	after("a release that is repeated", 0, source.Release(ctx, top, "late", "", tidemill.Cut{6 * block}))
	after("a reader of the beginning", 2, readRange(t, top, "early", 0, 2*block), top.Retain(ctx, "early", nil))
	after("its name is used for a later start", 2, readRange(t, top, "early", 8*block, 10*block))
	after("a reader of the first gap", 6, readRange(t, top, "late", 2*block, 4*block), top.Retain(ctx, "late", nil))
	after("a policy, while a reader is live", 10, s.SetKeep(ctx, "t", source.Keep{Room: true}))
	after("without the policy, read rows still go", 12, s.SetKeep(ctx, "t", source.Keep{}), top.Retain(ctx, "early", tidemill.Cut{12 * block}))
}

// The first format of the record of former holders is a list of offsets.
func TestFirstFormatOfReadHistory(t *testing.T) {
	ctx := t.Context()
	nc := connect(t, start(t, broker.Config{MaxStore: 4 << 20}))
	s := stream(t, nc, nats.Config{})
	fill(t, s, "t")
	top, err := s.Open(ctx, "t")
	if err != nil {
		t.Fatal(err)
	}
	info, err := top.Info(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := nc.RequestWithContext(ctx, "$KV."+nats.TopicsBucket+".d.t."+info.Identity, []byte("[16000]")); err != nil {
		t.Fatal(err)
	}
	if err := readRange(t, top, "next", 16000, 24000); err != nil {
		t.Fatal(err)
	}
	_, dropErr := s.DropRowsToFreeSpace(ctx, 1<<30, false)
	if info, err = top.Info(ctx); err != nil || dropErr != nil || info.First[0] != 24000 {
		t.Fatalf("the topic begins at %v, want 24000: %v, %v", info.First, dropErr, err)
	}
}
