// Package backtest replays a history of labelled rows in event time, and measures the predictions that clients would have got from jobs
// and from model files. It runs in one process and writes only a temporary file and Config.Output.
//
// Invariant: a row is predicted with the labels that had arrived by its time, and with no others. Its own label is never among them.
//
// Each job is treated as if it had been submitted at Config.From. The labels known by then are its backlog. From there on each row is
// predicted by the gate's champion, and its label reaches the gate and the trainer one delay later. The package has no learning code of
// its own: it drives worker.Inline, ps.Inline, rowset, predict and gate.Line.
//
//	row_source.go           reads a file or a topic
//	past_rows.go            the sorted rows, their time column, and positions in them
//	label_join.go           describes the join with another topic's labels
//	contender.go            completes jobs and model files as submit and import do
//	backtest.go             the replay
//	contender_run.go        replays one contender; row_queue.go holds its rows until their labels arrive
//	served_predictions.go   its answers
//	learner.go              its worker and parameter server
//	judge.go                its gate; version_schedule.go decides when it makes versions
//	update_batch_size.go    how often its served model is updated
//	loss_sums_by_period.go  sums the losses of all contenders; baseline.go adds the baselines
//	alert_metrics.go        measures how well the answers for a binary label rank the rows
//	write_predictions.go    writes the answers to a table
//	distances.go            measures a forecast at each distance from the newest label
//	result.go               the result; render_result.go draws it
//
// Memory holds the models, their windows, the rows of one delay, and the labels of a label join.
package backtest
