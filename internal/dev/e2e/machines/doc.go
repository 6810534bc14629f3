// Package machines tests Keras jobs on machines other than the one that runs the tests: hosts with many cores, and GPUs. It has
// only tests. Libraries in testdata stand in for the hardware, and a C compiler builds them.
//
// TIDEMILL_TEST_TENSORFLOW names a program with the engine tensorflow. The tests of GPUs also need TensorFlow's GPU build with
// its compiler, and TIDEMILL_TEST_GPU: the value standin uses the stand-in, and real uses this machine's GPU. The steps cores and
// gpu of .ci/run, and make cuda-check, set these variables.
package machines
