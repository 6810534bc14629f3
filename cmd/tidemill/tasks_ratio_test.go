package main

import (
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/rules/task"
)

// A task is also tested with an expression that reads a window: the price divided by the shop's mean price. Its requests stay the same.

// ratioColumn is the name of that expression. The window has the name that a statement gives it.
const ratioColumn, ratioKeys = "ratio", `
time: {column: ts}
columns:
  - {name: ratio_window_1, mean: price, by: [shop], within: 30d}
  - {name: ratio, expr: price / ratio_window_1}`

func submitModelWithRatio(t *testing.T, cluster *taskCluster, tk *task.Task) *taskModel {
	t.Helper()
	m := &taskModel{taskFixture: taskFixtures()[tk], task: tk, cluster: cluster, name: tk.Name + "_ratio"}
	m.keys += ratioKeys
	return m.submit(t)
}

func (m *taskModel) hasRatio() bool { return strings.HasSuffix(m.keys, ratioKeys) }
