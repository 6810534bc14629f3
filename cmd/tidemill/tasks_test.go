package main

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/model/engines/tensorflow"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// An entrance is a way to train a model, or to use one.
type entrance struct {
	name     string
	commands []string // the program's commands that the entrance covers
	// check runs the entrance for one task. It compares the result with the served answers, or with the refusal of the
	// table of tasks.
	check func(*taskCell)
}

func allEntrances() []entrance {
	return []entrance{
		{"YAML", []string{"submit", "job"}, checkYAML},
		{"SQL", []string{"submit", "job"}, checkSQL},
		{"learn", []string{"learn"}, checkLearn},
		{"warm start", []string{"submit"}, checkWarmStart},
		{"rival", []string{"submit", "rivals"}, checkRival},
		{"rebuild", []string{"rebuild"}, checkRebuild},
		{"features", []string{"features"}, checkFeatures},
		{"evaluate", []string{"evaluate"}, checkEvaluate},
		{"report", []string{"report"}, checkReport},
		{"figures at the label delay", []string{"job", "report", "backtest"}, checkFiguresAtLabelDelay},
		{"explain", []string{"explain"}, checkExplain},
		{"backtest of a job", []string{"backtest"}, checkJobBacktest},
		{"backtest of an export", []string{"backtest"}, checkExportBacktest},
		{"predict", []string{"predict"}, checkPredict},
		{"awkward files", []string{"features", "evaluate", "backtest", "predict"}, checkAwkwardFiles},
		{"predict --next", []string{"predict"}, checkPredictNext},
		{"omitted inputs", []string{"predict"}, checkOmittedInputs},
		{"page of series", nil, checkPageOfSeries},
		{"PREDICT", []string{"submit"}, checkPipe},
		{"PREDICT from Kafka", []string{"submit"}, checkKafkaPipe},
		{"PREDICT with Kafka timestamps", []string{"submit"}, checkKafkaTimestamps},
		{"Open Inference Protocol over HTTP", nil, checkInferenceHTTP},
		{"Open Inference Protocol over gRPC", nil, checkInferenceGRPC},
		{"TensorFlow Serving over HTTP", nil, checkTensorFlowHTTP},
		{"TensorFlow Serving over gRPC", nil, checkTensorFlowGRPC},
		{"export", []string{"export"}, checkExport},
		{"serve", []string{"serve"}, checkServe},
		{"import of an export", []string{"import"}, checkExportImport},
		{"import from LightGBM", []string{"import"}, checkForeignImport},
		{"rollback", []string{"rollback", "promote", "versions"}, checkRollback},
		{"restore", []string{"backup", "restore"}, checkRestore},
	}
}

// taskIndependentCommands lists the commands that do the same for every task.
var taskIndependentCommands = []string{
	"backups", "bench", "certs", "delete", "demo", "doctor", "events", "inspect", "jobs", "label", "nodes", "produce",
	"recover", "repair", "start", "token", "topic", "topics", "version",
}

// Every task has a fixture, and every command is an entrance or does not depend on the task.
func TestTasksAndEntrancesAreComplete(t *testing.T) {
	for _, tk := range task.All() {
		if taskFixtures()[tk] == nil && graphFixtures()[tk].file == "" {
			t.Errorf("task %s has no fixture: add one to taskFixtures", tk.Name)
		}
	}
	listed := slices.Clone(taskIndependentCommands)
	for _, e := range allEntrances() {
		if e.check == nil {
			t.Errorf("entrance %s has no check", e.name)
		}
		listed = append(listed, e.commands...)
	}
	var commands []string
	for _, c := range newRootCommand(&app{}).Commands() {
		if c.IsAvailableCommand() {
			commands = append(commands, c.Name())
		}
	}
	for _, name := range commands {
		if !slices.Contains(listed, name) {
			t.Errorf("command %s is in neither allEntrances nor taskIndependentCommands", name)
		}
	}
	for _, name := range listed {
		if !slices.Contains(commands, name) {
			t.Errorf("%s is listed, and is not a command", name)
		}
	}
}

// Every task gives the served answers at every entrance, or the refusal of the table of tasks. So does a model with a joined
// table: a classifier, and in the long tier one of each task. So does a model with an expression over a window, and so do Keras models
// if the program has their engine.
func TestEveryTaskAtEveryEntrance(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it trains about ten jobs for each task")
	cluster := startTaskCluster(t, t.TempDir())
	var models []*taskModel
	for _, tk := range task.BuiltIn() {
		models = append(models, submitTaskModel(t, cluster, tk, false))
		if tk == task.Classify || testrun.IsLongTier() {
			models = append(models, submitTaskModel(t, cluster, tk, true))
		}
		if tk == task.Classify || (tk == task.Regress && testrun.IsLongTier()) {
			models = append(models, submitModelWithRatio(t, cluster, tk))
		}
	}
	if tensorflow.Built {
		for tk := range graphFixtures() {
			models = append(models, newGraphModel(t, cluster, tk).submit(t))
		}
	}
	for _, m := range models {
		m.recordAnswers(t)
	}
	cluster.backup = filepath.Join(t.TempDir(), "backup")
	cluster.mustRun(t, "backup", cluster.backup)

	for _, m := range models {
		for _, e := range allEntrances() {
			if (m.graphFile != "" || m.hasRatio()) && e.name == "learn" { // learn chooses its own model
				continue
			}
			t.Run(m.name+"/"+e.name, func(t *testing.T) {
				t.Parallel()
				c := &taskCell{T: t, taskModel: m}
				e.check(c)
				if c.answered+c.refused == 0 {
					t.Error("the cell has checked neither an answer nor a refusal")
				}
				t.Logf("checked %d answers and %d refusals", c.answered, c.refused)
			})
		}
	}
}
