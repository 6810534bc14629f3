// Package line feeds a gate.Line, the default gate (gate.prove: line). It scores each row with the version that was newest when the row
// arrived, with the anchor, and with any challengers.
//
//	gate_driver.go           the policy, and how a version joins the line
//	stored_gate_state.go     restores the gate's state from stored decisions
//	score_new_rows.go        scores rows
//	recent_rows.go           keeps the newest rows, and compares a version with its predecessor on them
//	backlog_scoring.go       scores a backlog by the versions that the job makes within it
//	score_at_label_delay.go  scores rows at the label delay
//	contest.go               scores imports, rivals and an outside anchor as clients would meet them
//	group_offsets.go         discounts the columns that only training has
//	corrected_joins.go       finds out whether the job has corrected a join of the anchor
//	ageing.go                finds out whether a model loses its lead within its table
//	series_errors.go         measures each series of a forecast on those rows
//	task_metrics.go          measures the served answers by the metrics of the job's task, and a graph's further outputs
//	rival.go                 scores rival jobs and copies their versions; scoring_inputs.go gives them their windowed columns
//	contender_quality.go     measures imports, labelled versions and rivals on the newest rows
package line
