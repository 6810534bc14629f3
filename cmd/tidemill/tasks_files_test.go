package main

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill/internal/rules/task"
)

// export writes the task's model to a file, and returns its path.
func (c *taskCell) export() string {
	c.Helper()
	path := filepath.Join(c.TempDir(), "model.tidemill")
	c.cluster.mustRun(c.T, "export", c.name, path)
	return path
}

func checkExport(c *taskCell) {
	path := c.export()
	c.wantReplayed(c.predict(path, c.replayFile, append(c.joinFlags(), "--replay")...))
	c.refuses(task.Quantiles, append([]string{"predict", path, "--file", c.requestsFile, "--quantiles", quantileLevels}, c.joinFlags()...)...)
}

// A served file has no topic, so the requests bring their windowed aggregates.
func checkServe(c *taskCell) {
	table := c.featureTable(c.completeJob("--yaml", c.name))
	var text strings.Builder
	if err := csv.NewWriter(&text).WriteAll(append(table[:1], table[1+historyRows:]...)); err != nil {
		c.Fatal(err)
	}
	requests := strings.Replace(text.String(), "shops.size", "unused", 1) // the server must look the size up
	args := append([]string{"serve", c.export(), "--listen", ":0", "--serve-grace", "1ms", "--log-level", "error", "--json"}, c.joinFlags()...)
	server := exec.CommandContext(c.Context(), "tidemill", args...) // a process of its own, because it starts a child for a graph
	server.Stderr = c.Output()
	printed, err := server.StdoutPipe()
	if err == nil {
		err = server.Start()
	}
	if err != nil {
		c.Fatal(err)
	}
	defer func() {
		_ = server.Process.Signal(os.Interrupt)
		_ = server.Wait()
	}()
	var addresses struct{ GRPC string }
	if err := json.NewDecoder(printed).Decode(&addresses); err != nil || addresses.GRPC == "" {
		c.Fatalf("serve printed no address: %v", err)
	}
	c.wantServed(c.predict(c.name, tempTextFile(c.T, "requests.csv", requests), "--serving", addresses.GRPC))
}

func checkExportImport(c *taskCell) {
	model := c.name + "_imported"
	result := c.cluster.results(c.T, "import", model, c.export())[0]
	c.wantServed(c.predict(fmt.Sprint(model, "@", result["version"]), c.requestsFile))
}

// priceTree is a LightGBM model with one split. Its leaf is 1 for a price up to 5, and otherwise 2.
const priceTree = `tree
version=v4
num_class=1
num_tree_per_iteration=1
label_index=0
max_feature_idx=0
objective=%s
feature_names=price
feature_infos=[0:10]

Tree=0
num_leaves=2
num_cat=0
split_feature=0
threshold=5
decision_type=2
left_child=-1
right_child=-2
leaf_value=1 2
is_linear=0
shrinkage=1

end of trees
`

// The file becomes a version of the task's model. No rows arrive by which it could take over, so requests and pipes
// still get the answers of the champion. The file reads a column of the table of features, and requests have only the raw columns.
func checkForeignImport(c *taskCell) {
	column, threshold := "price", 5.0
	if c.hasRatio() {
		column, threshold = ratioColumn, 1
	}
	tree := strings.NewReplacer("=price", "="+column, "threshold=5", fmt.Sprint("threshold=", threshold)).Replace(priceTree)
	args := []string{"import", c.name, tempTextFile(c.T, "model.txt", fmt.Sprintf(tree, c.objective))}
	if c.refuses(task.Imports, args...) {
		return
	}
	version := fmt.Sprint(c.name, "@", c.cluster.results(c.T, args...)[0]["version"])
	got := c.cluster.results(c.T, "predict", version, "--file", c.requestsFile, "--stale")
	table := c.featureTable(c.completeJob("--yaml", c.name))
	for i, row := range table[1+historyRows:] {
		value, err := strconv.ParseFloat(row[slices.Index(table[0], column)], 64)
		if err != nil {
			c.Fatal(err)
		}
		leaf := 1.0
		if value > threshold {
			leaf = 2
		}
		c.wantNumber("the file's prediction", got[i]["prediction"], c.inverseLink(leaf))
	}
	c.wantServed(c.predict(c.name, c.requestsFile))

	topic := c.name + "_after_import"
	c.cluster.mustRun(c.T, "produce", topic, c.replayFile)
	c.wantServed(c.scoreTopic(c.name, topic, ""))
}

func checkRestore(c *taskCell) {
	dir := filepath.Join(c.TempDir(), "restored")
	(&taskCluster{dataDir: dir}).mustRun(c.T, "restore", c.cluster.backup)
	c.wantServed(c.awaitAnswers(startTaskCluster(c.T, dir), c.name, c.requestsFile, c.served[0]["version"]))
}
