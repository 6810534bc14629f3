// Package auto implements the learner that needs no hyperparameters. It takes columns as they are and learns in one
// pass, predicting each row before training on it.
//
// The table values has a row for every bucket of a number and for every category. The row holds the total example
// weight, the label sum and a fast weight. The first two give a label average (a target encoding). The label averages,
// the standardized numbers and their ranks form the input vector x. There are up to six base learners, called parts in
// the code:
//
//	slow     θ·x, fitted by recursive Newton steps
//	pairs    slow, corrected by its residuals per pair of the most useful columns (table pairs)
//	fast     the sum of the fast weights, which track sudden change
//	network  32 ReLU units over x and the pairs
//	boosted  small gradient-boosted trees, grown from the most recent rows
//	worded   the sum of the weights of a text's words, learned online
//
// Two linear ensembles, called mixes in the code, combine the base learners. The online ensemble predicts the next row,
// and makes the progressive predictions. The served ensemble, which Predict and Evaluate use, omits the fast weights,
// because a version answers for rows that arrive much later. Each ensemble is blended with the constant baseline
// according to their past losses (baseline_blend.go).
//
// Counts are stored in tables, and the network in tensors. The solvers' weights and the bucket edges are an
// engine.Learned in the job's home shard, to which every batch sends a delta. A Stepper uses the public part of that
// state. The home shard also keeps the most recent rows (recent_row_buffer.go), periodically grows trees from them (tree_schedule.go,
// tree_budget.go, forest_builder.go, gradient_boosting.go), and identifies the active trees by a fingerprint (active_forests.go). A job that ends grows its
// trees once more (final_version_trees.go), and a long job drops pairs that do not help (prune_column_pairs.go).
//
// A rise of the loss makes a job adapt as quickly as a young one (job_age_reset.go, column_reset.go), and the
// ensembles also take earlier labels as inputs (earlier_labels.go). A job with a label delay has no fast weights and only the
// served ensemble, and its table rows hold back their newest labels (label_delay.go, label_delay_epochs.go).
//
// A regression keeps histograms of its errors (error_quantiles.go), and its quantiles follow the noise of groups (group_noise.go).
// A job with series learns the difference from a blend of simple forecasts (forecast.go). Each series has its own unit
// (series_scale.go, new_series.go) and baseline (series_baseline.go). A forecast is corrected by the labels that are newer than the
// horizon (near_steps.go), and its quantiles allow for labels of 0 (zero_shares.go). In a job without series, categories have a second
// label average (second_averages.go), and weeks and months resemble their neighbours (nearby_weeks.go).
//
// A long job leaves out the parts that gain nothing (sleeping_parts.go, sleeping_copies.go), and gives most rare values no row if they
// predict nothing (thinned_counts.go).
//
// A stored model may lack some of these parts; tidemill.Former says which.
//
// param_layout.go lays out a model. state_for_steppers.go defines the public part of the state, and learned_state.go the whole state. learner_inputs.go
// builds x, stepper.go computes a batch, and state_update.go defines the update that a batch sends. numeric_kernels.go holds the
// inner loops that have an assembly version.
package auto
