package main

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
)

// learn takes its alerts from the job. They are those of the further pass that --output needs, also if it has sorted the rows.
func TestAlertsOfTheJobAreThoseOfAScan(t *testing.T) {
	r, dir := rand.New(rand.NewPCG(1, 2)), t.TempDir()
	var lines []string
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for i := range 3000 {
		user, result, gap := r.IntN(10), "accepted", time.Duration(1+r.IntN(1200))*time.Second
		if i >= 2000 && i < 2100 {
			user, result, gap = 3, "failed", time.Second
		}
		at = at.Add(gap)
		lines = append(lines, fmt.Sprintf("%s,u%d,%s,%d\n", at.Format(time.RFC3339), user, result, 40+r.IntN(20)))
	}
	table := filepath.Join(dir, "logins.csv")
	if err := os.WriteFile(table, []byte("ts,user,result,size\n"+strings.Join(append(lines[1500:], lines[:1500]...), "")), 0o644); err != nil {
		t.Fatal(err)
	}
	type found struct {
		Alerts             any
		Incidents, Unusual []any
	}
	learn := func(more ...string) (f found) {
		var out, errs strings.Builder
		args := append([]string{"learn", table, "--anomalies", "--by", "user", "--exit", "--no-job-file", "--json", "--data-dir", t.TempDir()}, more...)
		if code := run(t.Context(), args, nil, &out, &errs); code != exitOK {
			t.Fatalf("exit code %d: %s", code, &errs)
		}
		if err := json.Unmarshal([]byte(out.String()), &f); err != nil {
			t.Fatal(err)
		}
		return f
	}
	if ofJob, ofScan := learn(), learn("--output", filepath.Join(dir, "scored.csv")); len(ofJob.Incidents) == 0 || !reflect.DeepEqual(ofJob, ofScan) {
		t.Errorf("the job has found %v, and the scan %v", ofJob, ofScan)
	}
}
