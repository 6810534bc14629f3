package bench

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/node"
)

func TestProjectionNamesItsBound(t *testing.T) {
	const microsecond = 1e-6
	for _, c := range []struct {
		spent cpuAndBytesPerRow
		cores int
		want  float64
		bound string
	}{
		// The network takes 1 µs for 1,250 bytes, and 0.5 µs for a round trip per 1,000 rows.
		{cpuAndBytesPerRow{workerCPU: 2 * microsecond, serverCPU: 3 * microsecond, serverBytes: 1250}, 1, 6.5, "the servers"},
		{cpuAndBytesPerRow{nodeCPU: 2 * microsecond, nodeBytes: 1250, trainerCPU: 8 * microsecond}, 4, 3.5, "the nodes"},
		{cpuAndBytesPerRow{nodeCPU: 2 * microsecond, nodeBytes: 1250, trainerCPU: 8 * microsecond}, 2, 4, "the trainer"},
		{cpuAndBytesPerRow{nodeCPU: 2 * microsecond, streamCPU: 5 * microsecond}, 1, 5, "the stream's node"},
		{cpuAndBytesPerRow{nodeCPU: 2 * microsecond, trainerOut: 5000}, 4, 4, "the link of the trainer"},
	} {
		seconds, bound := c.spent.projectRowTime(1.0/1000, c.cores)
		if math.Abs(seconds/microsecond-c.want) > 1e-9 || bound != c.bound {
			t.Errorf("%+v with %d cores: %g µs, bound by %s; want %g and %s", c.spent, c.cores, seconds/microsecond, bound, c.want, c.bound)
		}
	}
}

func TestProjectionOfCores(t *testing.T) {
	for _, c := range []struct {
		serial, trainer float64
		cores           int
		want            float64
		bound           string
	}{
		{1, 4, 1, 17, "the cores"},
		{1, 4, 8, 3, "the cores"},
		{1, 4, 32, 1.5, "the server's serial work"},
		{1, 14, 32, 1.75, "the trainer"},
	} {
		pass := measuredPass{serialCPU: c.serial, cpuAndBytesPerRow: cpuAndBytesPerRow{trainerCPU: c.trainer, totalCPU: 17}}
		if seconds, bound := pass.rowTimeOnCores(c.cores, 8); seconds != c.want || bound != c.bound {
			t.Errorf("%+v: %g s, bound by %s", c, seconds, bound)
		}
	}
}

func TestCostsPerRowOmitTheStartAndIdleTime(t *testing.T) {
	nodes := []*fleetNode{{role: node.RoleTrainer}, {role: node.RoleWorker}, {role: node.RoleWorker}, {role: node.RolePS}, {role: node.RolePS}}
	idle := make([]processCounters, len(nodes))
	for i := range idle {
		idle[i].cpu = 1
	}
	at := func(second, trained int64, busy ...float64) fleetCounters {
		c := fleetCounters{at: time.Unix(second, 0), trained: trained}
		for _, cpu := range busy {
			c.nodes = append(c.nodes, processCounters{cpu: cpu + float64(second)})
		}
		return c
	}
	pass := passCounters{
		first:     at(0, 0, 0, 0, 0, 0, 0),
		submitted: at(1, 0, 7, 0, 0, 0, 0),
		warm:      at(5, 16, 7+150, 500, 500, 500, 500), // the trainer has read most rows already
		end:       at(9, 80, 7+160, 500+64, 500+192, 500+256, 500+64),
	}
	want := cpuAndBytesPerRow{trainerCPU: 2, workerCPU: 2, serverCPU: 4, totalCPU: 11}
	if got := pass.perRow(nodes, idle); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestShapesToProject(t *testing.T) {
	for want, cfg := range map[string]ScaleConfig{
		"[1 node 8 nodes 8 workers, 4 ps]":                 {Shapes: []string{"8", "1", "8+4", "8"}},
		"[1 node 4 nodes 1 workers, 1 ps 4 workers, 2 ps]": {Workers: []int{4}},
	} {
		if got, err := shapesToProject(&cfg); err != nil || fmt.Sprint(got) != want {
			t.Errorf("got %v, want %s: %v", got, want, err)
		}
	}
	for _, text := range []string{"", "0", "33", "8+", "8+0", "+4", "8+4+2", "eight"} {
		if got, err := parseClusterShape(text); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%q is the shape %v: %v", text, got, err)
		}
	}
}

func TestProjectionComparesDigestsOfEqualLanes(t *testing.T) {
	p, err := newScaleProjection(&ScaleConfig{TrainerCores: 1})
	if err != nil {
		t.Fatal(err)
	}
	p.report = report.New("scale", "")
	add := func(shape clusterShape, digest string) error {
		return p.addResult(&projectedJobs[0], shape, &measuredPass{digest: digest})
	}
	if err := errors.Join(add(oneNode, "a"), add(clusterShape{8, 4}, "a"), add(clusterShape{32, 0}, "b")); err != nil {
		t.Fatal(err)
	}
	if r := p.report.Results[1]; r.Name != "scale/projected/job=plain/workers=8/ps=4" || r.Digest != "a" || r.Metrics["machines"] != 14 {
		t.Errorf("the result is %+v", r)
	}
	if err := add(clusterShape{8, 0}, "b"); !errors.Is(err, tidemill.ErrCorrupt) {
		t.Errorf("another digest gives %v", err)
	}
}
