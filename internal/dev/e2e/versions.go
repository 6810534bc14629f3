package e2e

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"net/http"
	"testing"

	"github.com/tidemill/tidemill/internal/node/rebuild"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/trainer/judge"
)

// Judge returns the judge of the node's current session. Like Jobs, it waits for one.
func (s *System) Judge() (j *judge.Judge) {
	s.T.Helper()
	s.Until("the node has a judge", func() bool { j = s.Node.Judge(); return j != nil })
	return j
}

// Versions returns the versions of a model, oldest first.
func (s *System) Versions(model string) []judge.VersionStatus {
	s.T.Helper()
	all, err := s.Judge().Versions(s.Ctx, model, false)
	s.check(all, err)
	return all
}

// Promote makes a version the champion. Version 0 means the newest, and returns control to the gate.
func (s *System) Promote(model string, version int64, why string) {
	s.T.Helper()
	s.check(s.Judge().ByHand(s.Ctx, judge.Order{Kind: judge.VerbPromote, Model: model, Version: version, By: user, Why: why}))
}

// Rebuild rebuilds a version in a scratch bucket.
func (s *System) Rebuild(model string, version, since int64) *rebuild.Result {
	s.T.Helper()
	scratch, err := snapshot.OpenBucket(s.Ctx, "mem://")
	if err != nil {
		s.T.Fatal(err)
	}
	defer scratch.Close()
	r, err := rebuild.Run(s.Ctx, rebuild.Config{
		Store: s.Bucket(), Source: s.Stream(), Scratch: scratch, Model: model, Version: version, Since: since, Slots: 2,
		Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		s.T.Fatalf("rebuild %s@%d: %v", model, version, err)
	}
	return r
}

// CheckRebuild checks that a model's newest version can be rebuilt both from the first row and from the nearest snapshot.
// The job must keep all its snapshots, including those that a restart adds.
func (s *System) CheckRebuild(model string) {
	s.T.Helper()
	var version int64
	s.Until("a version of the newest snapshot", func() bool {
		numbers, err := registry.ListVersions(s.Ctx, s.Bucket(), model)
		if err != nil || len(numbers) == 0 {
			return false
		}
		version = numbers[len(numbers)-1]
		v, err := registry.ReadVersionMetadata(s.Ctx, s.Bucket(), model, version)
		return err == nil && v.Snapshot == s.Manifest(model).Number
	})
	for _, since := range []int64{0, rebuild.Nearest} {
		if r := s.Rebuild(model, version, since); r.Outcome != rebuild.Same {
			s.T.Errorf("rebuild of %s@%d since %d: %s: %s", model, version, since, r.Outcome, r.Why)
		}
	}
}

// Predictions requests predictions from a model over HTTP.
func Predictions(t *testing.T, addr, model string, ask any) []float64 {
	t.Helper()
	body, err := json.Marshal(ask)
	if err != nil {
		t.Fatal(err)
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+addr+"/v1/models/"+model+":predict", bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var answer struct {
		Predictions []float64 `json:"predictions"`
		Error       string    `json:"error"`
	}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s %v", resp.Status, answer.Error, err)
	}
	return answer.Predictions
}
