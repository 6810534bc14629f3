// Package learnbench measures what a user waits for: the whole command `tidemill learn` on a file. It implements
// `tidemill bench learn`, and generates the tables.
//
// Each run is a separate process. LightGBM, CatBoost and Vowpal Wabbit read the same file, through
// bench/peers/whole_file.py. Each model is then scored on rows that follow those of the file; that is not timed.
package learnbench
