// Package trial chooses among variants of a job by training models on a sample of its rows, in this process.
//
// Other packages generate the candidates: autospec those for counts, earlier labels, late labels and the trend, and autojoin those for
// joins. A [Search] takes each through up to three steps, and stops at the first that it fails. A [Model] may lack the first two:
//
//	screen.go        its new columns must explain some of the present model's errors, which needs no training
//	search.go        it must look promising on a part of the sample
//	significance.go  it must lower the loss significantly on the whole sample
//
// samples.go has the ways to score a sample, and learner.go trains the models. Trials are limited by rows and never by time, so the same
// rows always give the same choice.
package trial

// # One search chooses derived columns
//
// In the fraud example, windowed counts lower the progressive log loss from 0.0116 to 0.0074. A useless count costs state and accuracy,
// though. Counts, earlier labels, features for late labels, the trend and joins are therefore only candidates, which one search tries on a
// sample.
