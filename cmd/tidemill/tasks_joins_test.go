package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/rules/task"
)

// A task is also tested with a joined table. Its job then reads the topic of a pipe that gives each row the size of its shop, and its
// requests stay the same.

// shopsCSV returns the table of shops. Each has its true size from a day before the first row, and other sizes long before and after.
func shopsCSV() string {
	text := "shop,since,size\n"
	for shop := range shopCount {
		for _, row := range []struct{ days, size int }{{-400, 90 - shop}, {-1, 10 + shop}, {400, 50 - shop}} {
			text += fmt.Sprintf("s%d,%s,%d.5\n", shop, firstRowTime().AddDate(0, 0, row.days).Format("2006-01-02T15:04:05Z"), row.size)
		}
	}
	return text
}

// joinShops makes a model's jobs read the joined table. If its task has no key, the size takes the place of the shop.
func (m *taskModel) joinShops(t *testing.T) {
	t.Helper()
	m.name += "_joined"
	m.shopsFile = tempTextFile(t, "shops.csv", shopsCSV())
	m.cluster.mustRun(t, "produce", "shops", m.shopsFile)
	if m.task == task.Classify || m.task == task.Regress {
		m.ignore = "shop," + m.ignore
	}
}

// joinFlags returns the flags of a command that reads the tables from files.
func (m *taskModel) joinFlags() []string {
	if m.shopsFile == "" {
		return nil
	}
	return []string{"--join", m.shopsFile}
}

// job returns a job file for the rows of a topic, which leaves the features to inference.
func (m *taskModel) job(model, topic string) string {
	if m.shopsFile != "" {
		topic += ".rows"
	}
	return m.taskFixture.job(model, topic)
}

// produce appends rows to a topic, and waits until a job can read them.
func (m *taskModel) produce(t *testing.T, topic string, rows []shopRow) {
	t.Helper()
	m.cluster.produce(t, topic, rows)
	m.awaitJoinPipe(t, topic, "", "ts", rows[len(rows)-1].id+1)
}

// awaitJoinPipe starts the pipe that joins a topic with the shops, unless it runs, and waits until it has read n rows. with is its WITH
// clause. It does nothing for a model without the table.
func (m *taskModel) awaitJoinPipe(t *testing.T, topic, with, time string, n int) {
	t.Helper()
	if m.shopsFile == "" {
		return
	}
	text := fmt.Sprintf("INSERT INTO %[1]s.rows %[2]s SELECT * FROM %[1]s p ASOF LEFT JOIN shops ON shops.shop = p.shop AND p.%[3]s >= shops.since", topic, with, time)
	if _, err := m.cluster.run(t, "submit", tempTextFile(t, "pipe.sql", text)); err != nil && !strings.Contains(err.Error(), "is running") {
		t.Fatal(err)
	}
	m.cluster.mustRun(t, "job", topic+".rows", "wait", "--examples", fmt.Sprint(n))
}
