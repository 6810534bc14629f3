package progress

import (
	"fmt"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/jobs"
)

// # Detecting divergence
//
// At every snapshot and status request, the trainer compares the loss on the newest 5,000 rows with the baseline's. It raises a notice if
// the loss is more than 2 % higher, or if most dead letters have non-finite gradients.
//
// Rejected:
//   - Restarting automatically from an earlier snapshot at a lower rate. The snapshot chain only moves forward. Going back would need a new
//     format, and would have to undo publications, dead letters and stream retention. The default architecture auto has no rate to set too
//     high.

// RecentExamples is the minimum number of examples that a job's recent metrics cover, once it has trained on that many.
const RecentExamples = 5000

const (
	// minWarningRows is the number of recent rows needed to warn that a model is worse than the constant baseline.
	minWarningRows = 2000
	// A model counts as worse than the constant baseline if its loss exceeds worseRatio times the baseline's loss. It
	// counts as diverging if its loss is at least divergedRatio times the baseline's loss.
	worseRatio, divergedRatio = 1.02, 3
)

// ModelQualityWarning returns a warning, with a remedy, if a job's model has diverged or is worse than the constant baseline. recent
// holds its metrics on the newest rows, and bad its counts of bad rows by cause. It returns "" if the model is fine or
// there are too few rows to judge.
func ModelQualityWarning(s *tidemill.Spec, recent jobs.Report, bad map[string]int64) string {
	what, u := "", LossUnit(s)
	share := recent.Loss / recent.BaselineLoss
	// The RMSE says little about a model that is trained for another loss. A median at most doubles the squared error of the mean.
	aimsElsewhere := u.Regression && !engine.ShowsRMSE(s)
	if aimsElsewhere && (share < divergedRatio || engine.Loss(s) != engine.LossHuber) {
		share = 1
	}
	switch {
	case BadRowsSuggestDivergence(bad) && s.Architecture.Kind == tidemill.Graph && share < 1 && 10*bad[tidemill.BadGradient] < recent.Examples:
		return fmt.Sprintf("the graph's loss or gradient was not finite on %s rows, although it learns the others. Look in these bad rows for a division by 0 "+
			"or the logarithm of 0, and exclude them with where, or change the model", numtext.Count(bad[tidemill.BadGradient]))
	case BadRowsSuggestDivergence(bad):
		what = fmt.Sprintf("the model has diverged: on %s rows its loss or gradient was not finite", numtext.Count(bad[tidemill.BadGradient]))
	case recent.Examples < minWarningRows || recent.PriorLoss == 0: // all rows have one label
		return ""
	case s.Architecture.UnknownLoss != "" && s.Gate.Mode == tidemill.GateOff: // its loss by another formula says nothing
		return ""
	case share > worseRatio && objectiveAdvice(s, recent) != "":
		return fmt.Sprintf("on the last %s rows the model's %s is %s, and that of the constant baseline %s. %s", numtext.Count(recent.Examples), u.Name(),
			numtext.Short(u.LossForDisplay(recent.Loss)), numtext.Short(u.LossForDisplay(recent.BaselineLoss)), objectiveAdvice(s, recent))
	case !(share < divergedRatio):
		what = fmt.Sprintf("the model diverges: on the last %s rows its %s is %s, and that of the %s %s", numtext.Count(recent.Examples), u.Name(), numtext.Rounded(u.LossForDisplay(recent.Loss), 3), task.BaselineName(s), numtext.Rounded(u.LossForDisplay(recent.BaselineLoss), 3))
	case share > worseRatio:
		what = fmt.Sprintf("the model is worse than %s: on the last %s rows its %s is %s, against %s", baselineWithArticle(s), numtext.Count(recent.Examples), u.Name(), numtext.Short(u.LossForDisplay(recent.Loss)), numtext.Short(u.LossForDisplay(recent.BaselineLoss)))
	default:
		return ""
	}
	return what + ". " + tuningAdvice(s, !(share < divergedRatio) || BadRowsSuggestDivergence(bad))
}

// objectiveAdvice returns the cause and a remedy if a graph may be trained for another loss than the job judges it by, and otherwise "".
func objectiveAdvice(s *tidemill.Spec, recent jobs.Report) string {
	const ranksWell, offBy = 0.6, 1.25
	a := &s.Architecture
	isOff := recent.Calibration > offBy || recent.Calibration < 1/offBy
	switch {
	case a.UnknownLoss != "":
		return UnknownLossAdvice(s)
	case a.Kind == tidemill.Graph && engine.OtherLossName(s) == "" && recent.AUC > ranksWell && isOff:
		return fmt.Sprintf("It ranks rows with an AUC of %s, but it is not calibrated: its probabilities are %s times the rate of positive labels. "+
			"If it was trained with class weights or on resampled rows, export it again with these weights as class_weight. "+
			"If it has a focal loss or a loss of its own, export it again with this release",
			numtext.Rounded(recent.AUC, 2), numtext.Rounded(recent.Calibration, 2))
	}
	return ""
}

// UnknownLossAdvice explains that the gate cannot compute the loss of a job's graph, and gives a remedy.
func UnknownLossAdvice(s *tidemill.Spec) string {
	return fmt.Sprintf("The gate has no formula for the model's own loss %q, and judges by the loss %s instead. If that keeps a good model from serving, "+
		"export it again with this release, whose files compute their own loss", s.Architecture.UnknownLoss, engine.Loss(s))
}

// baselineWithArticle names a job's baseline.
func baselineWithArticle(s *tidemill.Spec) string {
	if task.HasOwnBaseline(s) {
		return "the " + task.BaselineName(s)
	}
	return "a " + task.BaselineName(s)
}

// BadRowsSuggestDivergence reports whether most bad rows were rejected for a non-finite loss or gradient, which points to the model
// instead of the data.
func BadRowsSuggestDivergence(bad map[string]int64) bool {
	all := int64(0)
	for cause, n := range bad {
		if !tidemill.PassedOver(cause) {
			all += n
		}
	}
	return bad[tidemill.BadGradient] >= 10 && 2*bad[tidemill.BadGradient] > all
}

// tuningAdvice returns advice on what to change in a spec whose model learns badly. diverging is true if the loss is running
// away.
func tuningAdvice(s *tidemill.Spec, diverging bool) string {
	if !task.Gradients.In(s) { // such a job has no features and no optimizer
		return "Earlier rows say little about later ones: check the job's key and time column. A model that is worse than the baseline is not served"
	}
	if s.Architecture.Kind == tidemill.Auto {
		return "Its columns say little about the label, or their relation to it changes faster than it can be learned: add other columns to the rows. A model that is worse than the baseline is not served"
	}
	var ways []string
	for _, f := range s.Features {
		if f.Raw {
			ways = append(ways, fmt.Sprintf("let the number %q be standardized (leave out standardize: false)", f.Column))
			break
		}
	}
	rate := func(path string, c tidemill.OptimizerChoice) {
		if c.LR > 0 {
			ways = append(ways, fmt.Sprintf("lower %s.%s.lr from %s to %s", path, c.Kind, numtext.Exact(c.LR), numtext.Rounded(c.LR/10, 2)))
		} else if c.Alpha > 0 {
			ways = append(ways, fmt.Sprintf("lower %s.%s.alpha from %s to %s", path, c.Kind, numtext.Exact(c.Alpha), numtext.Rounded(c.Alpha/10, 2)))
		}
	}
	rate("optimizer.dense", s.Optimizer.Dense)
	if len(s.Features) > 0 && s.Optimizer.Sparse != s.Optimizer.Dense {
		rate("optimizer.sparse", s.Optimizer.Sparse)
	}
	if s.Architecture.Kind == tidemill.Graph && !diverging { // its default rate is that of compile, which can also be too low
		ways = append(ways, "raise the dense rate, or train on more rows, if the loss is still falling")
	} else if s.Architecture.Kind != tidemill.Graph {
		ways = append(ways, "leave `optimizer` out, for rates that suit most tables")
	}
	if !diverging {
		ways = append(ways, "leave `architecture` and `features` out, for a model that needs no settings")
	}
	return fmt.Sprintf("Change one of these and submit the job again, once it has finished or been cancelled: %s", strings.Join(ways, "; "))
}
