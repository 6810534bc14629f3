package bench

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/node"
)

// maxScaleNodes is the largest number of workers, and of servers, in a cluster that Scale starts.
const maxScaleNodes = 32

// clusterShape describes the machines that train a job. If servers is 0, each worker is also a parameter server.
type clusterShape struct{ workers, servers int }

// oneNode is the shape with which all others are compared.
var oneNode = clusterShape{workers: 1}

// parseClusterShape parses a shape such as "8" or "8+4".
func parseClusterShape(text string) (clusterShape, error) {
	parts := strings.SplitN(text, "+", 2)
	var counts [2]int
	for i, part := range parts {
		n, err := strconv.Atoi(part)
		if err != nil || n < 1 || n > maxScaleNodes {
			return clusterShape{}, tidemill.Invalid("%q is not the shape of a cluster", "write 8 for nodes with both roles, or 8+4 for workers and servers; give 1 to 32 of each", text)
		}
		counts[i] = n
	}
	return clusterShape{workers: counts[0], servers: counts[1]}, nil
}

// shapesToProject returns oneNode, followed by the other shapes that cfg asks for.
func shapesToProject(cfg *ScaleConfig) ([]clusterShape, error) {
	if len(cfg.Shapes) > 0 && len(cfg.Workers) > 0 {
		return nil, tidemill.Invalid("shapes and numbers of workers cannot be combined", "give one or the other")
	}
	shapes := []clusterShape{oneNode}
	add := func(s clusterShape) {
		if !slices.Contains(shapes, s) {
			shapes = append(shapes, s)
		}
	}
	for _, text := range cfg.Shapes {
		s, err := parseClusterShape(text)
		if err != nil {
			return nil, err
		}
		add(s)
	}
	if len(cfg.Shapes) > 0 {
		return shapes, nil
	}
	counts := []int{1, 2, 4, 8, 16, 32}
	if len(cfg.Workers) > 0 {
		counts = slices.Sorted(slices.Values(append([]int{1}, cfg.Workers...)))
	}
	for _, n := range counts {
		add(clusterShape{workers: n})
	}
	for _, n := range counts {
		add(clusterShape{workers: n, servers: max(1, n/2)})
	}
	return shapes, nil
}

func (s clusterShape) hasBothRoles() bool { return s.servers == 0 }

// machines returns the number of machines, including one for the trainer and one for the stream.
func (s clusterShape) machines() int { return s.workers + s.servers + 2 }

// lanes returns the default number of lanes, or one for each worker if that is more.
func (s clusterShape) lanes() int { return max(s.workers, projectedPartitions) }

// nodesByRole returns the number of nodes of each role, for newFleet.
func (s clusterShape) nodesByRole() map[string]int {
	if s.hasBothRoles() {
		return map[string]int{node.RoleStream: 1, node.RoleTrainer: 1, roleWorkerAndPS: s.workers}
	}
	return map[string]int{node.RoleStream: 1, node.RoleTrainer: 1, node.RolePS: s.servers, node.RoleWorker: s.workers}
}

func (s clusterShape) resultName(job string) string {
	if s.hasBothRoles() {
		return fmt.Sprintf("projected/job=%s/nodes=%d", job, s.workers)
	}
	return fmt.Sprintf("projected/job=%s/workers=%d/ps=%d", job, s.workers, s.servers)
}

func (s clusterShape) String() string {
	switch {
	case s == oneNode:
		return "1 node"
	case s.hasBothRoles():
		return fmt.Sprintf("%d nodes", s.workers)
	}
	return fmt.Sprintf("%d workers, %d ps", s.workers, s.servers)
}
