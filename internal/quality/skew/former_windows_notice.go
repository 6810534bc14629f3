package skew

import (
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/store/upgrade"
	"github.com/tidemill/tidemill/internal/text/errtext"
	"github.com/tidemill/tidemill/jobs"
)

// mayHaveFormerWindows reports whether the conversion of a job with windows has left former meanings that it usually clears.
func mayHaveFormerWindows(a *tidemill.Assignment) bool {
	return !a.Unconverted && a.Spec.Remembers() && a.Spec.Former != upgrade.ForTraining(&a.Spec)
}

// formerWindowsNotice returns a notice if the job computes a window otherwise than a new job would. schema is that of its topic.
func formerWindowsNotice(a *tidemill.Assignment, schema *arrow.Schema) []jobs.Notice {
	if !mayHaveFormerWindows(a) {
		return nil
	}
	was, err := windowed.Compile(&a.Spec, schema, nil)
	if err != nil {
		return nil // the job cannot train, and reports that itself
	}
	const keeps = "the job computes %s as an earlier release did, so training may see values that no request has. %s"
	today := a.Spec
	today.Former = upgrade.ForTraining(&a.Spec)
	plan, err := windowed.Compile(&today, schema, nil)
	if err != nil {
		remedy := "Correct the job's file, and submit it again: " + errtext.StripErrorKinds(err.Error())
		return []jobs.Notice{{Kind: jobs.NoticeOldWindows, What: fmt.Sprintf(keeps, "its windows", remedy)}}
	}
	names, _ := plan.Lacks(was)
	names = slices.DeleteFunc(names, func(name string) bool { return name == feature.CopiesColumn })
	if len(names) == 0 {
		return nil
	}
	remedy := fmt.Sprintf("The topic no longer had the rows for a correction. Train the job again, or submit it --from a savepoint once the topic holds the last %s", plan.Reach())
	return []jobs.Notice{{Kind: jobs.NoticeOldWindows, Column: names[0], What: fmt.Sprintf(keeps, strings.Join(names, ", "), remedy)}}
}
