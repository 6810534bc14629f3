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

// # Reasons
//
// Learning an arbitrary table in one pass without tuning takes more than gradients. auto also uses label averages per value, a Newton
// solver, and bucket edges and column pairs chosen during training.
//
//   - Counts are table rows (values, pairs) with an additive update rule (optim.Tally), so batches from several partitions add up.
//   - The home shard owns the solver. A batch sends it sums and one representative row. This costs 0.2 % in loss against solving row by
//     row, and takes a hundredth of the bytes. The shard merges in partition order, so exactly-once, snapshots and reproducibility hold
//     unchanged.
//   - There are two ensembles. Progressive predictions include fast weights that track sudden change. A thousand rows later, those weights
//     can be worse than the baseline, so versions and the gate use an ensemble without them. A progressive loss far below the versions'
//     loss is therefore normal.
//   - Rare values expire after 1,048,576 to twice as many examples, unless the job configures the tables. Otherwise ids that never recur
//     would fill a table up to its limit of four million rows.
//
// Rejected:
//
//   - Solving in the worker and pushing weight differences. Differences from two partitions do not add up, and decay would be applied
//     twice.
//   - Sending the batch's Gram matrix. It takes 17 kB per batch and gained nothing.
//   - Bucket edges that track recent values. Each move costs 0.5 % in loss. Edges move only when most values lie outside them.
//   - A smaller row limit in place of expiry. Recurring ids would share a row with the one-off ids.

// # Trees
//
// Single columns and pairs miss deeper interactions: offline boosted trees did better on half of 22 public tables. The home shard keeps the
// last 32,768 rows (at most 8 MiB) and grows trees of depth 6 from them. The trees' score is one more member of both ensembles.
//
//   - Growing runs in the background. New trees take effect when the row count has grown by another eighth, and training waits if they are
//     not ready, so timing does not affect results. A restored process regrows them from the kept rows.
//
// Rejected:
//
//   - A second pass over the kept rows for the other members. Label averages would leak each row's label.

// # Late labels
//
// From the second payment with a stolen card on, the card's label average gives the label away, but a client whose labels come days later
// never has that input. A job with a label.delay therefore has an embargo:
//
//   - The home shard cuts the stream into epochs of at most one delay, which have nothing to do with the fencing tokens of that name. Their
//     times are the rows' own, so a rebuild gets the same epochs.
//   - Training and versions read a table row's sums as they were when the current epoch began, so the trained model is the served one.
//   - There are no fast weights. The progressive loss can still be lower than a client's, because the solvers and the network follow runs
//     of similar labels.
//
// Rejected:
//
//   - Leaving columns of ids out. Some ids have a lasting worth, such as the addresses that attacks keep coming from.
//   - A second cursor over the log, one delay behind. It reads every row twice, and must retain a delay's worth of rows.

// # Earlier labels
//
// Windows over the label are columns, so replicas compute them from the topic. A stored version therefore has the newest labels too, and
// the gate can judge it or roll back to it. State in the model would be current only under live updates.

// # Renewal
//
// Without renewal an old job adapts slowly: its trees are regrown at ever longer intervals, its solvers are sure of their weights, and its
// pairs are fixed. These schedules therefore follow the job's age, and a rise of the loss sets the age back to 8,192 rows
// (job_age_reset.go).
//
// A renewal grows the trees anew from recent rows, raises the solvers' variances, and chooses the pairs again. A job earns one per 524,288
// rows, and saves up to four.
